"""Backups with real restic: rehearsals, disasters, missing disks and restored states, as the manual describes them."""

import json
import mmap
import os
import re
import shutil
import subprocess
import tempfile
import threading
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path

import pytest

from daemon.model.storage.volume import Step
from tests.support.disks import disk
from tests.support.loopback import reserve_subnet
from tests.system.agents.test_database import running

pytestmark = [
    pytest.mark.root,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not shutil.which("restic"), reason="needs restic"),
]
#: each start appends a line to both volumes.
JOB = """
job "db" {
  group "db" {
    volume "pg" { source = "pg" }
    volume "wal" {
      source = "wal"
      mount_options { mount_flags = ["noexec"] }
    }
    update { min_healthy_time = "0s" }
    task "db" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args = ["-c", "date +%N | tee -a pg/starts wal/starts; exec sleep 9999"]
      }
      volume_mount {
        volume = "pg"
        destination = "/pg"
      }
      volume_mount {
        volume = "wal"
        destination = "/wal"
      }
    }
  }
}
"""
BLOCK = 'backup {\ntarget = "nas"\ncron = "never"\nstop_tasks = true\nkeep = { last = 1 }\n}'


@pytest.fixture
def place():
    with tempfile.TemporaryDirectory() as name:
        Path(name, "backups").mkdir()
        yield Path(name)


def status(site, name):
    return json.loads(site.type("volume", "status", "-json", name))


def folder(site, name):
    return Path(status(site, name)["HostPath"])


def create(site, name, *options, more=BLOCK, fails=""):
    return site.type("volume", "create", *options, text=f'name = "{name}"\n{more}', fails=fails)


def stderr_of(site, *words):
    done = site.cluster.run(*words, timeout_s=180)
    assert done.returncode == 0, done.stderr
    return done.stderr


def stored(site, name="pg"):
    """The ids of the snapshots, by plain restic."""
    access = json.loads(site.type("volume", "backups", "-password", "-json", name))[-1]
    words = ["restic", "--no-cache", "--no-lock", "--json", "-r", access["Repository"], "snapshots"]
    listed = subprocess.check_output(words, env=os.environ | {"RESTIC_PASSWORD": access["Password"]})
    return {each["short_id"] for each in json.loads(listed)}


def await_starts(site, count):
    files = [folder(site, name) / "starts" for name in ("pg", "wal")]
    site.wait(
        "the start", lambda: all(each.exists() and len(each.read_text().split()) >= count for each in files)
    )
    assert files[0].read_text() == files[1].read_text()
    assert len(files[0].read_text().split()) == count


def deploy(site, target=""):
    site.target(site.backups, target)
    create(site, "pg")
    create(site, "wal", more=f'node_id = "{status(site, "pg")["NodeID"]}"\n{BLOCK}')
    site.type("job", "run", text=JOB)
    await_starts(site, 1)
    (folder(site, "pg") / "rows").write_text("real")
    site.type("volume", "backup", "-job", "db")
    await_starts(site, 2)


def test_the_volumes_of_a_job_are_backed_up_in_one_pause_and_restored_in_one_switch(place):
    with running(place / "c", nodes=1) as site:
        deploy(site)
        assert len(stored(site)) == 1
        assert re.search(r"14 B +2 +\w{8} \(this one\) +offline", site.type("volume", "backups", "pg"))
        (folder(site, "pg") / "rows").write_text("wrong")
        site.type("volume", "restore", "-job", "db")
        await_starts(site, 2)
        assert (folder(site, "pg") / "rows").read_text() == "real"
        assert len(json.loads(site.type("job", "allocs", "-json", "db"))) == 1


def test_no_backup_goes_to_other_storage_or_replaces_a_vanished_repository(place):
    def apply(repository, more="local = true", fails=""):
        text = f'name = "nas"\nrepository = "{repository}"\n{more}'
        site.type("backup-target", "apply", text=text, fails=fails)

    with running(place / "c", nodes=1) as site, disk(place / "share", 32) as share:
        for own_disk in (site.backups, share.place):
            apply(own_disk, more="", fails="local = true")
        for server in (site.cluster.nodes["node1"].address, "localhost"):
            apply(f"rest:http://{server}:8000", more="", fails="own machine")
        apply(f"rest:http+unix://{place}/rest.socket:/backups", more="", fails="own machine")
        apply(share.place)
        create(site, "pg", more='backup { target = "nas" }')
        site.type("volume", "backup", "pg")

        share.unmount()
        site.type("volume", "backup", "pg", fails="Mount the same share")
        assert "Mount the same share" in site.cluster.run("cluster", "status").stdout
        assert not any(share.place.iterdir())
        share.mount()

        shutil.rmtree(next(share.place.glob("default.pg.*")))
        site.type("volume", "backup", "pg", fails="has vanished")
        apply(share.place)
        assert "missing" not in stderr_of(site, "volume", "backup", "pg")


@pytest.mark.long
def test_rehearsals_harm_no_backup_and_the_real_data_returns_after_a_disaster(place):
    state = str(place / "state.snap")

    def files():
        return {path: path.stat().st_mtime_ns for path in place.glob("backups/default.*/**/*")}

    with running(place / "production", nodes=1) as production:
        keys = production.cluster.keys
        fetch = ("operator", "snapshot", "fetch", "-cluster-key", str(keys / "cluster.key"))
        deploy(production)
        real = stored(production)
        (cluster_id,) = re.findall(r"(\w+) \(this one\)", production.type("volume", "backups", "pg"))

        def has_job():
            production.type(*fetch, str(place / "backups"), state)
            return "jobs" in production.type("operator", "snapshot", "inspect", state)

        production.wait("a stored state with the job", has_job)
        production.type("operator", "snapshot", "restore", "-yes", "-rehearsal", state, fails="spare machine")
        before = files()
        with running(place / "rehearsal", nodes=1, keys=keys) as copy:
            copy.type("operator", "snapshot", "restore", "-yes", "-rehearsal", state)
            # no message may advise switching off a machine of the real cluster
            copy.type("volume", "restore", "-lost", fails="does not affect the real cluster")
            restore = ("volume", "restore", "-lost", "-force")
            restored = copy.cluster.run(*restore, server=copy.leader(), timeout_s=180)
            assert restored.returncode == 0 and "switch it off" not in restored.stderr, restored.stderr
            copy.type("volume", "backup", "pg", fails="rehearsal")
            copy.type("backup-target", "take-over", "nas", fails="rehearsal")
            await_starts(copy, 1)
            copy.type("job", "start", "db")
            await_starts(copy, 2)
        assert files() == before
        # it would ask for a choice if the rehearsal had stored its state
        assert has_job()
        with running(place / "careless", nodes=1, keys=keys) as copy:
            copy.type("operator", "snapshot", "restore", "-yes", state)
            copy.type("volume", "restore", "-lost", "-force")
            (folder(copy, "pg") / "rows").write_text("test")
            copy.type("volume", "backup", "pg")
        foreign = stored(production) - real
        assert len(foreign) == 1 and real < stored(production)
        production.type("volume", "restore", "pg", fails="-cluster")
    with running(place / "new", nodes=1, keys=keys) as new:
        new.type(*fetch, str(place / "backups"), state, fails=cluster_id)
        new.type(*fetch, "-cluster", cluster_id, str(place / "backups"), state)
        new.type("operator", "snapshot", "restore", "-yes", state)
        new.type("backup-target", "take-over", "nas")
        new.type("volume", "restore", "-lost", "-force")
        await_starts(new, 2)
        assert (folder(new, "pg") / "rows").read_text() == "real"
        new.type("volume", "backup", "pg")
        assert foreign < stored(new) and real.isdisjoint(stored(new))
        new.type(*fetch, str(place / "backups"), state)


@pytest.mark.long
def test_another_directory_needs_accepting_and_its_small_snapshot_displaces_none(place):
    with running(place / "c", nodes=1) as site:
        site.target(site.backups)
        create(site, "pg")
        path = folder(site, "pg")
        (path / "rows").write_bytes(os.urandom(100_000))
        site.type("volume", "backup", "pg")
        (good,) = stored(site)
        path.rename(place / "unmounted")
        with disk(path, 8):
            (path / "rows").write_text("new")
            site.type("volume", "backup", "pg", fails="not the directory")
            site.wait("the node's report", lambda: status(site, "pg")["State"] == "unavailable")
            site.type("volume", "accept", "pg")
            for _ in range(2):
                assert "far smaller" in stderr_of(site, "volume", "backup", "pg")
            assert good in stored(site)
            site.type("volume", "restore", "pg", fails=good)
            site.type("volume", "confirm", "pg")
            assert good in site.type("volume", "backup", "pg")
            assert len(stored(site)) == 1


@pytest.mark.long
def test_a_volume_is_ready_only_when_it_is_filled_and_fits(place):
    with running(place / "c", nodes=1) as site:
        (node,) = site.cluster.nodes.values()
        with disk(node.place / "data/host_volumes", 32):
            site.target(site.backups)
            create(site, "pg")
            (folder(site, "pg") / "rows").write_bytes(b"x" * (16 << 20))
            site.type("volume", "backup", "pg")
            (snapshot,) = stored(site)
            site.type("volume", "restore", "pg", fails="free some space")
            site.type("volume", "delete", "pg")
            create(site, "pg", "-snapshot", snapshot)
            assert (folder(site, "pg") / "rows").stat().st_size == 16 << 20

            (place / "wal.tar").write_text("no archive")
            create(site, "wal", "-archive", str(place / "wal.tar"), fails="stays unfilled")
            site.type("job", "run", "-detach", text=JOB)
            site.wait("the reason", lambda: "not ready" in site.cluster.run("job", "why", "db").stdout)
            site.type("volume", "accept", "wal")
            await_starts(site, 1)


@pytest.mark.long
def test_nodes_tell_a_new_cluster_of_the_volumes_that_its_state_lacks(place):
    state = str(place / "state.snap")
    with running(place / "c", nodes=2) as site:
        create(site, "pg", more="")
        site.type("operator", "snapshot", "save", state)
        for _ in range(3):
            site.type("volume", "move", "pg")
        create(site, "later", more="")
        paths = {name: str(folder(site, name)) for name in ("pg", "later")}
        (server,) = site.cluster.servers.values()
        server.kill()
        shutil.rmtree(server.place / "data")
        server.start()
        site.type("operator", "snapshot", "restore", "-yes", state)

        def ready():
            listed = json.loads(site.type("volume", "list", "-json"))
            return {each["Name"]: each["HostPath"] for each in listed if each["State"] == "ready"}

        site.wait("the volumes", lambda: ready() == paths)
        site.type("volume", "delete", "-force", "later")
        site.type("volume", "move", "pg")
        assert list(ready()) == ["pg"]


@pytest.mark.long
def test_the_volumes_of_a_purged_job_stay_together(place):
    with running(place / "c", nodes=2) as site:
        deploy(site)
        site.type("volume", "accept", "pg", fails="still writes")
        site.type("job", "stop", "-purge", "db")
        site.type("volume", "restore", "-job", "db", "-snapshot", *stored(site))
        await_starts(site, 1)
        site.type("volume", "move", "pg")
        assert status(site, "pg")["NodeID"] == status(site, "wal")["NodeID"]


@pytest.mark.long
def test_damage_to_a_repository_never_looks_like_success(place):
    with running(place / "c", nodes=1) as site:
        site.target(site.backups, "verify_data = false")
        create(site, "pg", more='backup { target = "nas" }')
        (folder(site, "pg") / "rows").write_bytes(os.urandom(100_000))
        site.type("volume", "backup", "pg")
        (older,) = stored(site)
        site.type("volume", "backup", "pg")
        (newer,) = stored(site) - {older}
        (repository,) = place.glob("backups/default.pg.*")
        next(repository.glob(f"snapshots/{newer}*")).unlink()
        for _ in range(2):
            site.type("volume", "restore", "pg", fails=f"-snapshot {older}")

        pack = max(repository.glob("data/*/*"), key=lambda path: path.stat().st_size)
        intact = pack.read_bytes()
        pack.write_bytes(intact[:500] + bytes(16) + intact[516:])
        site.type("volume", "restore", "-snapshot", older, "pg", fails="restic failed")
        site.type("volume", "backup", "pg", fails="may be unusable")
        pack.write_bytes(intact)
        site.type("volume", "backup", "pg")

        (repository / "config").unlink()
        site.type("volume", "backup", "pg", fails="`config`")
        assert not (repository / "config").exists()


MIGRATION = """
    task "migrate" {
      driver = "raw_exec"
      lifecycle { hook = "prestart" }
      config {
        command = "/bin/sh"
        args = ["-c", "mkdir pg/lock && until [ -e pg/go ]; do sleep 0.1; done && sleep 3 && rmdir pg/lock"]
      }
      volume_mount {
        volume = "pg"
        destination = "/pg"
      }
    }
"""


@pytest.mark.long
def test_a_pause_waits_for_a_prestart_task(place):
    with running(place / "c", nodes=1) as site:
        site.target(site.backups)
        create(site, "pg")
        create(site, "wal", more="")
        path = folder(site, "pg")
        site.type("job", "run", "-detach", text=JOB.replace('task "db"', MIGRATION + 'task "db"'))
        site.wait("the migration", (path / "lock").exists)
        site.type("volume", "backup", "-detach", "pg")
        site.wait("the pause", lambda: status(site, "pg")["Operation"]["Steps"][0] == Step.PAUSED_BACKUP)
        (path / "go").touch()
        site.wait("the main task", (path / "starts").exists)
        site.wait("the backup", lambda: not status(site, "pg")["Operation"].get("Steps"))
        assert len(stored(site)) == 1


#: a client that exits with 0 as soon as the database is gone.
CLIENT = """
  colocate = true
  group "client" {
    may_complete = true
    depends_on { group = "db" }
    update { min_healthy_time = "0s" }
    task "client" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args = ["-c", "while pgrep -fx 'sleep 9876'; do sleep 0.1; done"]
      }
    }
  }
"""


def running_groups(site):
    listed = json.loads(site.type("job", "allocs", "-json", "db"))
    return sorted(
        name
        for each in listed
        for name, task in (each["TaskStates"] or {}).items()
        if task["State"] == "running"
    )


@pytest.mark.long
def test_a_client_that_would_exit_for_good_returns_with_its_database(place):
    with running(place / "c", nodes=2) as site:
        deploy(site)
        site.type("job", "run", text=JOB.replace("9999", "9876").replace('group "db"', CLIENT + 'group "db"'))
        for verb in ("backup", "restore", "move"):
            site.type("volume", verb, "pg")
            assert "db" in running_groups(site)
            site.wait("the client", lambda: running_groups(site) == ["client", "db"])


@pytest.mark.long
def test_a_task_that_cannot_start_again_is_no_success(place):
    with running(place / "c", nodes=1) as site:
        deploy(site)
        (place / "sh").symlink_to("/bin/sh")
        site.type("job", "run", text=JOB.replace("/bin/sh", str(place / "sh")))
        (place / "sh").unlink()
        assert "Stored snapshot" in site.type("volume", "backup", "pg", fails="cannot start again")


@pytest.mark.long
def test_restoring_a_job_rolls_back_no_volume_of_another_unasked(place):
    with running(place / "c", nodes=1) as site:
        shared = (
            'capability {\naccess_mode = "single-node-multi-writer"\nattachment_mode = "file-system"\n}\n'
        )
        job = JOB.replace('source = "wal"', 'source = "wal"\naccess_mode = "single-node-multi-writer"')
        site.target(site.backups)
        create(site, "wal", more=shared + BLOCK)
        for name in ("one", "two"):
            create(site, name)
            site.type(
                "job",
                "run",
                text=job.replace('job "db"', f'job "{name}"').replace('= "pg" }', f'= "{name}" }}'),
            )
        site.type("volume", "backup", "-job", "one")
        (folder(site, "two") / "new").touch()
        site.type("volume", "restore", "-job", "one", fails="also writes to two")
        assert (folder(site, "two") / "new").exists()
        site.type("volume", "restore", "-job", "one", "-with-linked")
        assert not (folder(site, "two") / "new").exists()


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("rclone"), reason="needs rclone")
@pytest.mark.parametrize("is_declared", [True, False])
def test_backups_succeed_on_a_rest_server_that_refuses_deletions(place, is_declared):
    subnet = reserve_subnet()
    options = f"serve restic --append-only --user u --pass p@ss --addr {subnet}.9:8000"
    with subprocess.Popen(["rclone", *options.split(), place / "backups"]) as server:
        try:
            with running(place / "c", nodes=1) as site:
                site.type("var", "put", "rest", "RESTIC_REST_USERNAME=u", "RESTIC_REST_PASSWORD=p@ss")
                site.backups = f"rest:http://{subnet}.9:8000"
                deploy(site, f'secrets = "rest"\nappend_only = {json.dumps(is_declared)}')
                assert ("append_only" in stderr_of(site, "volume", "backup", "pg")) != is_declared
                (folder(site, "pg") / "rows").unlink()
                site.type("volume", "restore", "-job", "db")
                assert (folder(site, "pg") / "rows").read_text() == "real"
        finally:
            server.kill()


@pytest.mark.long
def test_a_target_that_cannot_work_is_refused(place):
    with running(place / "c", nodes=1) as site:
        for more, why in (('secrets = "no/such"', "no/such"), ("", "does not exist")):
            text = f'name = "t"\nrepository = "{place}/absent/x"\n{more}'
            site.type("backup-target", "apply", text=text, fails=why)


@pytest.mark.long
def test_a_backup_has_a_write_to_a_page_that_was_dirty_during_the_one_before(place):
    with running(place / "c", nodes=1) as site:
        site.target(site.backups)
        create(site, "pg", more='backup { target = "nas" }')
        (path := folder(site, "pg") / "mapped").write_bytes(b"...")
        with path.open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:

            def has_ended():
                mapped[:] = b"old"
                return not status(site, "pg")["Operation"].get("Steps")

            mapped[:] = b"old"
            site.type("volume", "backup", "-detach", "pg")
            site.wait("the backup", has_ended)
            mapped[:] = b"new"
        site.type("volume", "backup", "pg")
        site.type("volume", "restore", "pg")
        assert (folder(site, "pg") / "mapped").read_bytes() == b"new"


@pytest.mark.long
def test_the_cache_of_a_node_hides_no_damaged_index(place):
    with running(place / "c", nodes=1) as site:
        deploy(site)
        index = next(place.glob("backups/default.pg.*/index/*"))
        index.write_bytes(index.read_bytes()[::-1])
        site.type("volume", "backup", "pg", fails="the check of the repository has failed")
        await_starts(site, 2)


@pytest.mark.long
def test_a_task_that_a_pause_must_kill_causes_a_warning(place):
    with running(place / "c", nodes=2) as site:
        deploy(site)
        assert "kill_timeout" not in site.type("volume", "backups", "pg")
        site.type("job", "run", text=JOB.replace("date +%N", "trap '' INT TERM; date +%N"))
        for verb in ("backup", "move"):
            assert "had to be killed" in stderr_of(site, "volume", verb, "pg")
        assert "kill_timeout" in site.type("volume", "backups", "pg")


@pytest.mark.long
def test_a_pause_waits_for_a_task_that_saves_for_longer_than_its_kill_timeout(place):
    save = "timeout 8 yes >/dev/null; echo saved >>pg/saves; exit"
    with running(place / "c", nodes=2) as site:
        deploy(site)
        site.type("job", "run", text=JOB.replace("exec sleep 9999", f"trap '{save}' INT; sleep 9999 & wait"))
        for verb in ("backup", "move"):
            assert "had to be killed" not in stderr_of(site, "volume", verb, "pg")
        assert (folder(site, "pg") / "saves").read_text() == "saved\n" * 2


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("rclone"), reason="needs rclone")
def test_the_state_is_stored_beyond_its_retention_on_a_server_that_refuses_deletions(place):
    address = f"{reserve_subnet()}.9:8000"
    with subprocess.Popen(
        ["rclone", "serve", "restic", "--append-only", "--addr", address, place / "backups"]
    ) as server:
        try:
            with running(place / "c", nodes=1) as site:
                # each change of the target causes a snapshot
                for count in range(1, 29):
                    site.target(f"rest:http://{address}", f'snapshot_interval = "{count}h"')
                    site.wait(
                        "a snapshot",
                        lambda count=count: len(list(place.glob("backups/*/snapshots/*"))) >= count,
                    )
                site.wait(
                    "the warning", lambda: "append_only" in site.cluster.run("cluster", "status").stdout
                )
                site.target(f"rest:http://{address}", 'snapshot_interval = "1h"\nappend_only = true')
                site.wait(
                    "its end", lambda: "append_only" not in site.cluster.run("cluster", "status").stdout
                )
                site.wait("no alert", lambda: "state-backup" not in site.cluster.run("alerts").stdout)
        finally:
            server.kill()


@pytest.mark.long
def test_a_job_whose_artifact_is_gone_is_not_moved_and_its_drain_fails(place):
    (place / "file").write_text("content")
    handler = partial(SimpleHTTPRequestHandler, directory=place)
    with (
        HTTPServer(("127.0.191.9", 0), handler) as server,
        running(place / "c", nodes=2, client="artifact { allow_loopback = true }") as site,
    ):
        threading.Thread(target=server.serve_forever, daemon=True).start()
        deploy(site)
        artifact = f'artifact {{ source = "http://127.0.191.9:{server.server_port}/file" }}\n'
        site.type("job", "run", text=JOB.replace("config {", artifact + "config {"))
        site.type("volume", "move", "pg")
        (place / "file").unlink()
        site.type("volume", "move", "pg", fails="artifact is unavailable")
        await_starts(site, 4)
        drain = ("node", "drain", "-enable", "-yes", "-move-volumes", "-deadline", "20s")
        site.type(*drain, status(site, "pg")["NodeID"], fails="could not move")
        server.shutdown()


#: the client fails for good if the database is not ready, and depends on it only through a migration.
ORDERED = """
  colocate = true
  group "migration" {
    once = true
    depends_on { group = "db" }
    task "migration" {
      driver = "raw_exec"
      config { command = "/bin/true" }
    }
  }
  group "client" {
    depends_on { group = "migration" }
    update { min_healthy_time = "0s" }
    restart { attempts = 0 }
    reschedule {
      attempts = 0
      unlimited = false
    }
    task "client" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args = ["-c", "pgrep -fx 'sleep 9875' && exec sleep 9999"]
      }
    }
  }
"""
READY = """
      service {
        name = "db"
        check {
          type = "script"
          command = "/usr/bin/pgrep"
          args = ["-fx", "sleep 9875"]
          interval = "1s"
          timeout = "1s"
        }
      }
"""


@pytest.mark.long
def test_clients_wait_for_their_database_after_a_move_and_after_a_crash_during_a_pause(place):
    job = JOB.replace("exec sleep 9999", "sleep 3; exec sleep 9875").replace("config {", READY + "config {")
    with running(place / "c", nodes=2) as site:
        deploy(site)
        site.type("job", "run", text=job.replace('group "db"', ORDERED + 'group "db"'))
        site.type("volume", "move", "pg")
        site.wait("the client", lambda: running_groups(site) == ["client", "db"])
        (node,) = (
            each for each in site.cluster.nodes.values() if folder(site, "pg").is_relative_to(each.place)
        )
        site.type("volume", "backup", "-detach", "pg")
        site.wait("the pause", lambda: subprocess.call(["pgrep", "-fx", "sleep 9875"]))
        node.kill()
        node.start()
        site.wait("the database", lambda: not subprocess.call(["pgrep", "-fx", "sleep 9875"]))
        site.wait("the client", lambda: running_groups(site) == ["client", "db"])
