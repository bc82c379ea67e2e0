"""The launcher, Patroni and the guard in real containers. The nodes and the servers are a stand-in."""

import contextlib
import os
import shutil
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

import psycopg
import pytest

from daemon.model.storage.database import LEASE_S, Activity
from daemon.postgres import roles, runtime
from daemon.postgres.volume import has_unlogged_rows
from tests.support import engine, images
from tests.support.engine import docker_engine
from tests.support.postgres_images import UID, ensure_official
from tests.support.postgres_members import PASSWORD, Group, Instance, Ledger

__all__ = ["docker_engine"]
pytestmark = [pytest.mark.root, pytest.mark.xdist_group("postgres-instances")]
FIRST_START = "CREATE TABLE ledger (n int PRIMARY KEY); CREATE TABLE starts AS SELECT 1 AS n;"


@pytest.fixture(scope="module")
def mounted(tmp_path_factory):
    return runtime.prepare(tmp_path_factory.mktemp("runtime"))


@pytest.fixture(scope="module")
def docker(docker_engine):
    with contextlib.closing(engine.api(docker_engine)) as client:
        yield client


@pytest.fixture(scope="module")
def image(docker):
    return ensure_official(docker)


@contextlib.contextmanager
def new_group(docker, tmp_path_factory, mounted, image):
    # a short path: a unix socket's name has a limit
    with Group(docker, tmp_path_factory.mktemp("pg"), mounted, image) as group:
        (group.scripts / "first.sql").write_text(FIRST_START)
        yield group
        assert PASSWORD not in group.logs()


@pytest.fixture
def group(docker, tmp_path_factory, mounted, image):
    with new_group(docker, tmp_path_factory, mounted, image) as group:
        yield group


def pair(group: Group, *arguments: str, **options) -> tuple[Instance, Instance]:
    """A primary and its recorded standby, which start at the same time."""
    a, b = (group.add(name).start(*arguments, **options) for name in "ab")
    b.becomes_safe()
    return a, b


def acknowledges(group: Group, ledger: Ledger, instance: Instance) -> float:
    """Wait for a commit from now on, and return its time."""
    since = time.monotonic()
    found = group.wait(
        f"a commit on {instance.name}", lambda: [at for at in ledger.times(instance) if at > since]
    )
    return found[0]


def assert_complete(ledger: Ledger, instance: Instance) -> None:
    assert set(ledger.rows) <= set(instance.sql("SELECT n FROM ledger"))


def test_a_database_survives_a_stop_and_a_kill_and_then_runs_without_encamp(group):
    began = time.monotonic()
    a, b = pair(group, "-c", "max_connections=150", "-c", "work_mem=7MB")
    print(f"a pair after {time.monotonic() - began:.1f} s")
    for each in (a, b):
        assert each.sql("SELECT n FROM starts") == [1]
        assert each.sql("SHOW max_connections") + each.sql("SHOW work_mem") == ["150", "7MB"]
        assert "accepting connections" in each.run("pg_isready")
        assert each.run("psql", "-U", "postgres", "-Atc", "SELECT 1") == "1"
        assert PASSWORD not in each.run("sh", "-c", "cat /proc/[0-9]*/cmdline")
    assert "CREATE TABLE" not in b.log()
    with pytest.raises(psycopg.OperationalError, match="rejects connection"):
        a.connect(roles.ADMIN, PASSWORD)
    with pytest.raises(urllib.error.HTTPError, match="401") as refusal:
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        direct.open(f"http://{a.address}:8008/restart", b"{}", timeout=10)
    refusal.value.close()
    print(
        a.run("sh", "-c", "for p in /proc/[0-9]*; do grep -qa ld.so $p/cmdline && grep VmRSS $p/status; done")
    )

    with Ledger(a, b) as ledger:
        acknowledges(group, ledger, a)
        a.stop()
        acknowledges(group, ledger, b)
        print(f"a clean stop costs {ledger.times(b)[0] - ledger.times(a)[-1]:.1f} s")
        assert a.exit_code() == 0
        assert "a" not in group.servers.store.members

        a.start("-c", "max_connections=150").becomes_safe()
        assert "copying" not in a.log()
        acknowledges(group, ledger, b)
        b.signal("SIGKILL")
        print(f"a kill costs {acknowledges(group, ledger, a) - ledger.times(b)[-1]:.1f} s")
    assert_complete(ledger, a)

    a.signal("SIGTERM")
    assert a.exit_code() == 0
    assert not [path for path in a.volume.iterdir() if "patroni" in path.name or path.suffix == ".backup"]
    a.start(is_plain=True).becomes_primary()
    a.sql("INSERT INTO ledger VALUES (0)")
    assert_complete(ledger, a)
    assert not a.sql("SELECT slot_name FROM pg_replication_slots")


def signal_patroni(instance: Instance, name: str) -> None:
    instance.run(
        "sh", "-c", f'kill -{name} $(grep -la "patroni_proces[s]" /proc/[0-9]*/cmdline | cut -d/ -f3)'
    )


def is_quiet(group: Group) -> bool:
    index = group.servers.index
    time.sleep(4)  # sleep: several rounds of Patroni
    return group.servers.index == index


def plain_database(group: Group, **variables: str) -> Instance:
    """The original volume, after the plain image has made a database there."""
    a = group.add("a").start(is_plain=True, **variables)
    a.becomes_primary()
    a.sql("INSERT INTO ledger VALUES (0)")
    return a


def test_the_files_of_a_running_server_show_whether_it_has_unlogged_rows(group):
    a = plain_database(group)
    for statement, has_rows in (
        ("CREATE UNLOGGED TABLE holds (id serial PRIMARY KEY, note text)", False),
        ("INSERT INTO holds DEFAULT VALUES", True),
        ("TRUNCATE holds", False),
        ("INSERT INTO holds DEFAULT VALUES", True),
        ("ALTER TABLE holds SET LOGGED", False),
    ):
        a.sql(statement)
        assert has_unlogged_rows(a.volume.parent) == has_rows, statement


@pytest.mark.long
def test_a_database_is_adopted_with_its_settings_and_slots_and_can_be_handed_over(group):
    a = plain_database(group, POSTGRES_INITDB_ARGS="--encoding=SQL_ASCII --locale=C")
    for setting in ("max_connections = 222", "work_mem = '5MB'", "wal_level = logical"):
        a.sql(f"ALTER SYSTEM SET {setting}")
    a.sql("SELECT pg_create_physical_replication_slot('barman')")
    (a.volume / "own.conf").write_text("include 'postgresql.conf'\nmax_locks_per_transaction = 99\n")
    rules = a.volume / "pg_hba.conf"
    rules.write_text(f"host all stranger all reject\n{rules.read_text()}")
    before = {path: path.read_bytes() for path in a.volume.glob("*.conf")}
    arguments = ("-c", f"config_file={group.volume_path}/own.conf", "--work-mem=9MB")

    a.start(*arguments)
    b = group.add("b").start(*arguments)
    b.becomes_safe()
    for each in (a, b):
        assert each.sql("SELECT n FROM ledger") == [0]
        names = ("max_connections", "work_mem", "wal_level", "max_locks_per_transaction")
        assert [each.sql(f"SHOW {name}")[0] for name in names] == ["222", "9MB", "logical", "99"]
        with pytest.raises(psycopg.OperationalError, match="rejects connection"):
            each.connect("stranger")
    assert "barman" in a.sql("SELECT slot_name FROM pg_replication_slots")
    assert {path: path.read_bytes() for path in a.volume.glob("*.conf")} == before

    with Ledger(a, b) as ledger:
        acknowledges(group, ledger, a)
        group.servers.hand_over("a", "b")
        print(f"a handover costs {acknowledges(group, ledger, b) - ledger.times(a)[-1]:.1f} s")
        a.becomes_safe()
        group.wait("the end of the handover", lambda: not group.servers.store.handover.candidate)
        group.wait("commits that cost the servers no log entry", lambda: is_quiet(group))
    assert_complete(ledger, b)
    assert "copying" not in a.log()


@pytest.mark.long
def test_a_primary_with_commits_of_its_own_returns_as_diverged_and_keeps_them(group):
    a, b = pair(group)
    b.signal("SIGKILL")
    group.wait("a to go on alone", lambda: not group.servers.store.sync.standbys)
    a.sql("INSERT INTO ledger VALUES (1)")
    a.signal("SIGKILL")
    b.start().reaches(Activity.WAITING)
    group.wait("the end of the lock", lambda: not group.servers.store.leader)
    time.sleep(3)  # sleep: it must not take the lock meanwhile
    assert not b.is_writable()

    group.servers.hand_over("", "b")
    b.becomes_primary()
    a.start().reaches(Activity.DIVERGED)
    assert "no response" in a.run("pg_isready")
    a.stop()
    assert a.exit_code() == 0
    a.start().reaches(Activity.DIVERGED)
    a.stop()
    assert a.exit_code() == 0
    a.start(is_plain=True).becomes_primary()
    assert a.sql("SELECT n FROM ledger") == [1]


@pytest.mark.long
def test_a_hung_or_dead_patroni_ends_its_container(group):
    a, b = pair(group)
    with Ledger(a, b) as ledger:
        acknowledges(group, ledger, a)
        signal_patroni(a, "STOP")
        hung_at = time.monotonic()
        assert a.exit_code() == 1
        assert "has not renewed" in a.log()
        acknowledges(group, ledger, b)
        assert ledger.times(a)[-1] < min(hung_at + LEASE_S, ledger.times(b)[0])
    assert_complete(ledger, b)

    c = group.add("c").start()
    c.becomes_safe()
    signal_patroni(c, "STOP")
    assert c.exit_code() == 1
    signal_patroni(b, "KILL")
    assert b.exit_code() == 1


@pytest.mark.long
def test_a_primary_without_its_node_writes_as_long_as_it_reaches_its_standby(group):
    a, b = pair(group)
    with Ledger(a, b) as ledger:
        a.node.thawed.clear()
        group.wait("the end of the lock", lambda: not group.servers.store.leader)
        time.sleep(LEASE_S)  # sleep: neither the guard nor the standby may act meanwhile
        acknowledges(group, ledger, a)
        a.node.thawed.set()
        group.wait("the lock", lambda: group.servers.store.leader == "a")
        assert not ledger.times(b)
        assert a.log().count("received promote request") == 1

        b.becomes_safe()
        a.node.thawed.clear()
        b.signal("SIGKILL")
        group.wait("a to stop writing", lambda: not a.is_writable())
        a.node.thawed.set()
        group.wait("a to write again or to end", lambda: a.is_writable() or "killing PostgreSQL" in a.log())


@pytest.mark.long
def test_commits_go_on_without_a_standby_that_is_silent_or_stops_and_it_is_given_up_with_its_log(group):
    a, b = pair(group, "-c", "max_slot_wal_keep_size=32MB", "-c", "min_wal_size=32MB")
    receiver = b.sql("SELECT pid FROM pg_stat_wal_receiver")[0]
    b.run("kill", "-STOP", str(receiver))
    began = time.monotonic()
    a.sql("INSERT INTO ledger VALUES (1)")
    print(f"a silent standby costs {time.monotonic() - began:.1f} s")
    assert not group.servers.store.sync.standbys
    b.run("kill", "-CONT", str(receiver))
    b.becomes_safe()

    b.stop()
    assert b.exit_code() == 0
    assert not group.servers.store.sync.standbys
    for number in range(2, 14):
        a.sql(f"INSERT INTO ledger SELECT {number} FROM pg_switch_wal()")
    a.sql("CHECKPOINT")
    b.start().reaches(Activity.DIVERGED)


@pytest.mark.parametrize("crashes", [True, pytest.param(False, marks=pytest.mark.long)])
def test_a_primary_with_a_full_disk_leaves_the_writes_to_its_standby(group, crashes):
    a, b = group.add("a"), group.add("b")
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=300M", "tmpfs", a.volume], check=True)
    try:
        a.start()
        b.start().becomes_safe()
        with Ledger(a, b) as ledger:
            acknowledges(group, ledger, a)
            with (a.volume / "ballast").open("wb") as ballast:
                os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(a.volume).free)
            with contextlib.suppress(psycopg.Error):
                for _ in range(3 * crashes):
                    a.sql("CREATE TEMPORARY TABLE t (); SELECT pg_switch_wal()")
            acknowledges(group, ledger, b)
        assert_complete(ledger, b)
    finally:
        subprocess.run(["umount", "--lazy", a.volume], check=True)


@pytest.mark.long
def test_a_lowered_limit_holds_after_an_update(group):
    a, b = pair(group, "-c", "max_connections=150")
    with Ledger(a, b) as ledger:
        for each in (b, a):
            each.stop()
            assert each.exit_code() == 0
            each.start("-c", "max_connections=40").becomes_safe()
        acknowledges(group, ledger, b)
    assert b.sql("SHOW max_connections") == ["40"]
    assert_complete(ledger, b)


@pytest.mark.long
def test_a_new_password_is_applied_unless_the_role_has_got_another_by_hand(group):
    def logs_in(password):
        with contextlib.suppress(psycopg.OperationalError), a.connect(password=password) as connection:
            return connection.execute("SELECT pg_is_in_recovery()").fetchone() == (False,)
        return False

    def restart(password):
        a.stop()
        assert a.exit_code() == 0
        a.start(POSTGRES_PASSWORD=password).reaches(Activity.WRITING)
        group.wait("a round of Patroni as the primary", lambda: "the leader with the lock" in a.log())

    a = group.add("a").start()
    a.becomes_primary()
    group.wait("a round of Patroni as the primary", lambda: "the leader with the lock" in a.log())
    for password in ("it's the second", "größe"):
        restart(password)
        assert logs_in(password) and not a.is_writable()
    a.run("psql", "-U", "postgres", "-c", "ALTER ROLE postgres PASSWORD 'by hand'")
    restart("unused")
    assert logs_in("by hand") and "the second" not in group.logs()


@pytest.mark.long
def test_with_strict_no_commit_is_acknowledged_without_a_standby(group):
    group.strict = True
    a, b = pair(group)
    b.stop()
    assert b.exit_code() == 0
    with Ledger(a) as ledger:
        time.sleep(5)  # sleep: no commit may be acknowledged meanwhile
        assert not ledger.rows
        b.start()
        acknowledges(group, ledger, a)


@pytest.mark.long
def test_an_emptied_primary_makes_no_database_and_an_unfinished_clone_starts_again(group):
    a, b = pair(group)
    a.sql("INSERT INTO ledger VALUES (1)")
    a.remove()
    shutil.rmtree(a.volume)
    (a.volume / ".encamp-clone/base").mkdir(parents=True)
    (a.volume / "PG_VERSION").write_bytes((b.volume / "PG_VERSION").read_bytes())
    a.start().becomes_safe()
    assert a.sql("SELECT n FROM ledger") == [1]
    assert "CREATE TABLE" not in a.log()
    assert not (a.volume / ".encamp-clone").exists()


@pytest.mark.long
def test_what_cannot_work_is_refused_with_a_remedy(group, docker):
    def refusal(*arguments, **options):
        assert a.start(*arguments, **options).exit_code() == 1
        return a.log().splitlines()[-1]

    a = group.add("a")
    assert "fsync=off defeats replication; remove it" in refusal("-F")
    assert "mount the volume at /srv/data" in refusal(PGDATA="/srv/data")
    assert "give the volume to that user" in refusal(user=str(UID))
    assert "entrypoint ended with status 1" in refusal(POSTGRES_PASSWORD="")
    assert not list(a.volume.iterdir())

    a.start(is_plain=True).becomes_primary()
    a.sql("ALTER SYSTEM SET synchronous_commit = local")
    assert "synchronous_commit=local defeats replication" in refusal()
    (a.volume / "PG_VERSION").write_text("13\n")
    assert "has data of PostgreSQL 13" in refusal()
    group.image = images.BUSYBOX
    assert "not PostgreSQL" in refusal()
    assert group.servers.store.system_id is None


@pytest.mark.long
@pytest.mark.parametrize("user", ["", str(UID)])
def test_the_layout_of_version_18(docker, tmp_path_factory, mounted, user):
    """With the PostgreSQL of the conda environment ENCAMP_TEST_POSTGRES, or else Debian's."""
    home = os.environ.get("ENCAMP_TEST_POSTGRES")
    image = ensure_official(docker, Path(home) if home else None, layout_18=True)
    with new_group(docker, tmp_path_factory, mounted, image) as group:
        a, b = group.add("a"), group.add("b")
        for each in (a, b):
            os.chown(each.volume, int(user or 0), 0)
            each.volume.chmod(0o700)
            each.start(user=user)
        b.becomes_safe()
        with Ledger(a, b) as ledger:
            acknowledges(group, ledger, a)
            a.stop()
            acknowledges(group, ledger, b)
            assert a.exit_code() == 0
            a.start(user=user).becomes_safe()
        assert_complete(ledger, b)
        assert "copying" not in a.log()
