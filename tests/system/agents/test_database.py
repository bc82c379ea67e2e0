"""PostgreSQL under a steady writer, on nodes with their own directories: no acknowledged row is ever lost."""

import glob
import json
import os
import shutil
import signal
import subprocess
import tempfile
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from random import Random

import pytest

from contrib.cluster.local import ENCAMP, LocalCluster, end_relatives
from daemon.api import catalog as api
from daemon.model.errors import EncampError
from tests.support.disks import disk
from tests.support.harness import wait_for
from tests.support.hosts import Hosts
from tests.support.loopback import reserve_subnet
from tests.support.meanwhile import Meanwhile
from tests.support.trees import change, described

BIN = max(glob.glob("/usr/lib/postgresql/*/bin"), default="")
pytestmark = [
    pytest.mark.root,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not (BIN and shutil.which("restic")), reason="needs PostgreSQL and restic"),
]
JOB = """
job "db" {
  group "db" {
    volume "pg" { source = "pg" }
    update { min_healthy_time = "0s" }
    restart {
      delay = "1s"
      attempts = 10
    }
    task "db" {
      driver = "raw_exec"
      user = "nobody"
      kill_signal = "SIGINT"
      kill_timeout = "30s"
      env {
        PATH = "%(bin)s:/usr/bin:/bin"
        PGHOST = "%(socket)s"
        PGUSER = "app"
        REVISION = "%(revision)s"
      }
      config {
        command = "/bin/sh"
        args = ["-c", "cd pg; test -d data || initdb -N -U app data; exec postgres -D data -k $PGHOST -h ''"]
      }
      volume_mount {
        volume = "pg"
        destination = "/pg"
      }
      action "dump" {
        command = "/bin/sh"
        args = ["-c", "pg_dump postgres >pg/dump.sql"]
      }
    }
  }
}
"""


class Site(Meanwhile):
    """A cluster with the database; as a context manager, its writer."""

    pause_s = 0.05

    def __init__(self, cluster):
        super().__init__()
        self.cluster, self.hosts, self.rows = cluster, Hosts(cluster, None, {}), []
        self.socket, self.backups = cluster.directory.parent / "socket", cluster.directory.parent / "backups"

    def type(self, *words, text=None, fails=""):
        if text is not None:
            (file := self.cluster.directory / "input.hcl").write_text(text)
            words += (str(file),)
        done = self.cluster.run(*words, server=self.leader(), timeout_s=180)
        said = done.stdout + done.stderr
        assert bool(done.returncode) == bool(fails) and fails in said, f"{words}: {said}\n{self.hosts.told()}"
        return done.stdout

    def leader(self):
        return self.wait("a leader", self.hosts.leader)

    def wait(self, what, condition):
        return wait_for(what, condition, 120, self.hosts.told)

    def sql(self, text, database="postgres"):
        words = [f"{BIN}/psql", "-qtA", "-v", "ON_ERROR_STOP=1", "-h", self.socket, "-U", "app", database]
        done = subprocess.run(words, input=text, capture_output=True, text=True, timeout=60)
        return None if done.returncode else done.stdout.split()

    def step(self):
        # not a serial number, which a database without its last rows would give out again
        self.rows += self.sql("insert into rows values (gen_random_uuid()) returning id") or []

    def run(self, revision=0):
        self.type("job", "run", text=JOB % {"bin": BIN, "socket": self.socket, "revision": revision})

    def deploy(self):
        self.type("volume", "create", text='name = "pg"\nparameters { uid = "65534" }')
        self.run()
        self.wait("the database", lambda: self.sql("create table rows (id uuid)") is not None)

    def backup_block(self, said):
        self.type("volume", "create", "-id", "pg", text=f'name = "pg"\nbackup {{\ntarget = "nas"\n{said}\n}}')

    def target(self, repository, more=""):
        self.type(
            "backup-target", "apply", text=f'name = "nas"\nrepository = "{repository}"\nlocal = true\n{more}'
        )

    def volume(self):
        def read():
            with suppress(EncampError):
                return self.hosts.call(self.leader(), api.VOLUME_GET, api.IdQuery(id="pg")).volume

        return self.wait("the volume", read)

    def home(self):
        return self.cluster.nodes[Path(self.volume().host_path).relative_to(self.cluster.directory).parts[0]]

    def other(self):
        return next(
            each for each in self.cluster.nodes.values() if each is not self.home() and each.is_running
        )

    def check(self):
        """The database accepts rows again, in the volume's directory, and has all earlier ones."""
        count = len(self.rows)
        self.wait("new rows", lambda: len(self.rows) > count + 2)
        acknowledged = set(self.rows)
        assert acknowledged <= set(self.wait("the rows", lambda: self.sql("select id from rows")))
        assert self.sql("show data_directory") == [f"{self.volume().host_path}/data"]

    def power_off(self, node):
        node.kill()
        end_relatives(node.place)
        for each in self.socket.glob(".*"):
            each.unlink()


@contextmanager
def running(place, *, servers=1, nodes=3, keys=None, client=""):
    cluster = LocalCluster(place, servers=servers, nodes=nodes, subnet=reserve_subnet())
    cluster.keys = keys or cluster.keys
    try:
        cluster.write()
        for each in (place, *(node.place for node in cluster.nodes.values())):
            each.chmod(0o755)
        for member in cluster.members.values():
            config = member.place / "agent.hcl"
            config.write_text(config.read_text().replace("client {", f"client {{\n{client}"))
            member.start()
        (site := Site(cluster)).wait("the nodes", site.hosts.is_whole)
        yield site
    finally:
        cluster.stop()


@pytest.fixture
def place():
    """A directory that the database's user can enter."""
    with tempfile.TemporaryDirectory() as name:
        for each in ("", "socket", "backups"):
            Path(name, each).mkdir(exist_ok=True)
            Path(name, each).chmod(0o777 if each else 0o755)
        yield Path(name)


def test_rows_survive_a_restart_an_update_a_reboot_a_move_and_a_drain(place):
    with running(place / "c") as site, site:
        site.deploy()
        site.check()
        site.type("job", "restart", "-yes", "db")
        site.check()
        site.run(revision=1)
        site.check()
        site.power_off(home := site.home())
        home.start()
        site.check()
        site.type("operator", "snapshot", "save", str(place / "before.snap"))
        assert "has moved" in site.type("volume", "move", "pg", (other := site.other()).name)
        site.check()
        assert site.home() is other
        assert "moved to node" in site.type("node", "drain", "-enable", "-move-volumes", other.name)
        site.check()
        assert site.home() is not other
        current, started = site.volume().host_path, site.sql("select pg_postmaster_start_time()")
        site.type("operator", "snapshot", "restore", "-yes", str(place / "before.snap"))
        site.wait(
            "a new allocation", lambda: site.sql("select pg_postmaster_start_time()") not in (None, started)
        )
        site.check()
        assert site.volume().host_path == current


@pytest.mark.long
@pytest.mark.parametrize("victim", ["source", "destination", "leader"])
def test_rows_survive_a_kill_at_any_step_of_a_move(place, victim):
    with running(place / "c", servers=3) as site, site:
        site.deploy()
        for step in ("copy", "stop", "sync", None):
            site.wait("the cluster", site.hosts.is_whole)
            source, destination, leader = site.home(), site.other(), site.leader()
            # holds the move in its first step, until this test is watching
            destination.signal(signal.SIGSTOP)
            site.type("volume", "move", "-detach", "pg", destination.name)
            found = site.hosts.call(leader, api.VOLUME_GET, api.IdQuery(id="pg"))
            copies = partial(glob.glob, f"{destination.place}/data/host_volumes/*/data")
            before = copies()
            destination.signal(signal.SIGCONT)
            site.wait("the first files", lambda copies=copies, before=before: copies() != before)
            while found.volume.step not in (step, None):
                found = site.hosts.call(
                    leader, api.VOLUME_GET, api.IdQuery(id="pg", min_query_index=found.index), 60
                )
            killed = {"source": source, "destination": destination, "leader": site.cluster.servers[leader]}[
                victim
            ]
            killed.kill()
            killed.start()
            site.wait("the end of the move", lambda: not site.volume().step)
            site.check()
            assert site.home() is (source if site.volume().operation.error else destination)


def test_a_backup_is_restored_after_the_loss_of_its_node_and_of_the_cluster(place):
    with running(place / "old", nodes=2) as site:
        with site:
            site.deploy()
            site.target(site.backups)
            site.backup_block("stop_tasks = true")
            site.check()
            saved = set(site.rows)
            site.type("volume", "backup", "pg")
            site.check()
        site.power_off(home := site.home())
        site.hosts.call(site.leader(), api.NODE_PURGE, api.NodeWrite(node_id=site.volume().node_id))
        site.type("volume", "restore", "pg", fails="-force")
        site.type("volume", "restore", "-force", "pg")
        assert site.home() is not home and saved <= set(
            site.wait("rows", lambda: site.sql("select id from rows"))
        )
        fetch = (
            "operator",
            "snapshot",
            "fetch",
            "-cluster-key",
            str(site.cluster.keys / "cluster.key"),
            str(site.backups),
            str(place / "state.snap"),
        )
        site.wait(
            "the state with the password",
            lambda: (
                not site.cluster.run(*fetch).returncode
                and b"default.pg." in (place / "state.snap").read_bytes()
            ),
        )
        site.power_off(site.home())
    with running(place / "new", nodes=1, keys=site.cluster.keys) as new:
        new.type("operator", "snapshot", "restore", "-yes", str(place / "state.snap"))
        new.type("volume", "restore", "-lost", "-force")
        assert saved <= set(new.wait("rows", lambda: new.sql("select id from rows")))


@pytest.mark.long
def test_a_restored_cluster_puts_a_lost_volume_on_no_node_of_the_old_one(place):
    with running(place / "old", nodes=2) as site:
        with site:
            site.deploy()
            site.target(site.backups)
            site.backup_block("stop_tasks = true")
            site.check()
            saved = set(site.rows)
            site.type("volume", "backup", "pg")
        site.power_off(site.home())
        site.hosts.call(site.leader(), api.NODE_PURGE, api.NodeWrite(node_id=site.volume().node_id))
        site.type("operator", "snapshot", "save", str(place / "state.snap"))
    with running(place / "new", nodes=1, keys=site.cluster.keys) as new:
        new.type("operator", "snapshot", "restore", "-yes", str(place / "state.snap"))
        new.type("volume", "restore", "-lost", "-force")
        assert saved <= set(new.wait("rows", lambda: new.sql("select id from rows")))


@pytest.mark.long
def test_a_dump_is_read_by_plain_restic_and_failed_backups_change_nothing(place):
    with disk(place / "small", 32) as small, running(place / "c", nodes=1) as site, site:
        site.deploy()
        site.target(site.backups)
        site.backup_block('before = "dump"\nkeep = { last = 1 }\ncron = "never"')
        site.type("volume", "backup", "pg")
        saved, started = set(site.rows), site.sql("select pg_postmaster_start_time()")
        site.type("volume", "backup", "pg")
        [row] = json.loads(site.type("volume", "backups", "-json", "pg"))
        assert len(row["Snapshots"]) == 1
        [access] = json.loads(site.type("volume", "backups", "-password", "-json", "pg"))
        restic = ["restic", "--no-cache", "-r", access["Repository"]]
        given = {**os.environ, "RESTIC_PASSWORD": access["Password"]}
        subprocess.run([*restic, "restore", "latest", "-t", place / "plain"], env=given, check=True)
        site.sql("create database copy")
        site.sql(next(place.glob("plain/*/dump.sql")).read_text(), "copy")
        assert saved and saved <= set(site.sql("select id from rows", "copy"))

        site.type("volume", "restore", "-snapshot", "0123abcd", "pg", fails="0123abcd")
        for pack in Path(access["Repository"]).glob("data/*/*"):
            pack.write_bytes(bytes(pack.stat().st_size))
        site.type("volume", "restore", "pg", fails="restic failed")
        max(Path(access["Repository"]).glob("data/*/*"), key=os.path.getsize).unlink()
        site.type("volume", "backup", "pg", fails="may be unusable")
        site.backup_block('before = "missing"')
        site.type("volume", "backup", "pg", fails='the action "missing"')
        site.backup_block("")
        site.target(small.place)
        small.fill()
        site.type("volume", "backup", "pg", fails="no space left")
        site.backup_block("stop_tasks = true")
        subprocess.run([*restic, "key", "passwd"], env=given, input=b"another\n", check=True)
        site.target(site.backups)
        site.type("volume", "backup", "pg", fails="password does not open")
        assert "password does not open" in site.type("volume", "status", "pg")
        site.check()
        assert site.sql("select pg_postmaster_start_time()") == started


def test_an_archive_passes_between_two_nodes(place):
    with running(place / "c", nodes=2) as site:
        for name in ("pg", "copy"):
            site.type("volume", "create", text=f'name = "{name}"')
        change(source := site.volume().host_path, Random(1), 60)
        Path(source, "large").write_bytes(os.urandom(6 << 20))

        def piped(through):
            line = f"{ENCAMP} volume export pg | {through} | {ENCAMP} volume import copy"
            return subprocess.run(
                ["sh", "-c", line],
                env=os.environ | site.cluster.environment(),
                capture_output=True,
                text=True,
            ).stderr

        assert "damaged" in piped("head -c 5000000") and "damaged" in piped("gzip -1 | head -c -4")
        assert "Error" not in piped("gzip -1") and "not empty" in piped("cat")
        assert described(json.loads(site.type("volume", "status", "-json", "copy"))["HostPath"]) == described(
            source
        )
        Path(source, "0").write_bytes(bytes(40 << 20))
        with subprocess.Popen(
            [ENCAMP, "volume", "export", "pg"],
            env=os.environ | site.cluster.environment(),
            stdout=subprocess.PIPE,
        ) as export:
            export.stdout.read(1)
            site.type("volume", "delete", "-yes", "pg", fails="an export is in progress")
            assert len(export.stdout.read()) > 46 << 20


@pytest.mark.long
def test_a_failed_action_leaves_its_output_and_an_empty_volume_displaces_no_backup(place):
    with running(place / "c", nodes=1) as site:
        site.deploy()
        site.target(site.backups)
        folder = Path(site.volume().host_path)
        (folder / "dump.sql").mkdir()
        site.backup_block('before = "dump"')
        site.type("volume", "backup", "pg", fails="backup-action.log")
        assert "dump.sql" in next(site.home().place.rglob("backup-action.log")).read_text()
        site.type("job", "stop", json.loads(site.type("job", "status", "-json"))[0]["ID"])
        site.backup_block('keep = { last = 1 }\ncron = "never"')
        site.type("volume", "backup", "pg")
        subprocess.run(["find", folder, "-mindepth", "1", "-delete"], check=True)
        site.type("volume", "backup", "pg")
        assert len(json.loads(site.type("volume", "backups", "-json", "pg"))[0]["Snapshots"]) == 2
