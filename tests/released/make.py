"""Writes what a release leaves on disk: `python -m tests.released.make 2` makes level2.tar.xz anew.

One server, one node, and the keys of both. There are jobs of several kinds, versions, a rollout, enough entries for a
snapshot beside the log, a backup, task logs, and a task that was running when its agent was stopped. From level 2
on there are also a variable, a dynamic volume, and a job with a service, a template and an identity. From level 3 on
there are a namespace with a quota, an intention, and a job with the record that `apply` keeps of it. From level 4
on there are a notifier, a silence, a join token, a route, and a volume with a file and a backup of it. From level 5 on
there are a sticky route, a mount of a volume's subfolder, and a silence of one job. From level 6 on there is a job with
an uploaded folder and a value of `env set`.
"""

import json
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from contrib.cluster.local import LocalCluster
from tests.released.sources import unpack
from tests.support.harness import wait_for
from tests.support.jobs import service

#: a snapshot is taken after 8,192 entries.
MANY_ENTRIES = """
try:
    from daemon.api import catalog as m, catalog as methods
    from daemon.rpc.sync_client import Connection
except ImportError:  # where the first two releases have them
    from daemon.rpc import messages as m, methods
    from daemon.rpc.blocking import Connection
with Connection.open() as connection:
    for number in range(8300):
        connection.call(methods.JOB_STABLE, m.JobStableRequest(job_id="web", job_version=0, stable=number % 2 == 0))
"""
CLOCK = """
job "clock" {
  type = "batch"
  periodic {
    crons = ["0 3 1 1 *"]
  }
  group "g" {
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/true"
      }
    }
  }
}
"""
#: its task prints its variable.
READER = service(
    "reader",
    args='["-c", "cat secrets/word; exec sleep 300"]',
    group='service {\n name = "reader"\n port = "8080"\n}',
    task="""
      identity {
        file = true
      }
      template {
        destination = "secrets/word"
        data        = "{{ with nomadVar \\"app/word\\" }}{{ .word }}{{ end }}"
        change_mode = "noop"
      }
    """,
)
QUOTA = """
name = "small"
limit {
  region = "global"
  region_limit {
    memory = 500
  }
}
"""
DECLARED = service("declared").replace("{", '{\n  namespace = "team"', 1)
ROUTED = service(
    "routed",
    count=0,
    group="""
    network {
      port "http" {}
    }
    service {
      name = "routed"
      port = "http"
      route {
        host = "shop.example.com"
        tls  = "cluster"
      }
    }
    """,
)
STICKY = ROUTED.replace("routed", "sticky").replace(
    '"shop.example.com"', '"chat.example.com"\nsticky = "cookie"'
)
MOUNTING = service(
    "mounting",
    count=0,
    driver="docker",
    group='volume "data" {\n type = "host"\n source = "data"\n}',
    task='volume_mount {\n volume = "data"\n destination = "/data"\n subpath = "uploads"\n}',
).replace("config {", 'config {\nimage = "shop"')
SHIPPED = service(
    "shipped",
    args='["-c", "echo $(cat local/page) $GREETING; exec sleep 300"]',
    task='artifact {\n source = "./site"\n}',
)
#: the test of the data listens there.
WEBHOOK = ("127.4.242.99", 18080)


def backup_target(cluster: LocalCluster) -> str:
    """Write the file of a target in the cluster's own directory, and return its path."""
    path = cluster.directory / "target.hcl"
    path.write_text(f'name = "offsite"\nrepository = "{cluster.directory}/backups"')
    return str(path)


def archive_of(level: int) -> Path:
    """The data of the release with this feature level."""
    return Path(__file__).with_name(f"level{level}.tar.xz")


@contextmanager
def directory_of(level: int) -> Iterator[Path]:
    """Where the data is written, and opened again: the record of a volume has its absolute path."""
    place = Path(f"/tmp/encamp-released-{level}")
    if place.exists():
        # left by a run that was killed, perhaps with mounts in it
        place.rename(tempfile.mkdtemp(dir=place.parent))
    place.mkdir()
    try:
        yield place
    finally:
        shutil.rmtree(place, ignore_errors=True)


def main(level: int) -> None:
    """Run the release, let it work, and pack what is left."""
    with directory_of(level) as place:
        released = unpack(place / "released", level)
        assert released is not None, "the history of this clone does not reach back to the release"
        version = {"PYTHONPATH": str(released)}
        cluster = LocalCluster(place / "cluster", servers=1, nodes=1, subnet="127.0.241")
        for member in cluster.members.values():
            member.environment = version
        try:
            cluster.start()
            wait_for("the node", lambda: cluster.ready_nodes() == 1, 60)
            _work(cluster, place, version, level)
        finally:
            for member in reversed(cluster.members.values()):
                member.stop()
                assert member.process is not None
                member.process.wait(40)
        with tarfile.open(archive_of(level), "w:xz", preset=9) as archive:
            archive.add(cluster.directory, "cluster", filter=_kept)
        cluster.stop()


def _work(cluster: LocalCluster, place: Path, version: dict[str, str], level: int) -> None:
    def run(*arguments: str) -> str:
        done = cluster.run(*arguments, environment=version)
        assert done.returncode == 0, done
        return done.stdout

    def submit(text: str) -> None:
        path = place / "job.hcl"
        path.write_text(text)
        run("job", "run", str(path))

    submit(service("web", args='["-c", "echo first version; exec sleep 300"]'))
    submit(service("web", args='["-c", "echo second version; exec sleep 300"]'))
    submit(service("done", type_="batch", args='["-c", "echo done"]'))
    submit(CLOCK)
    if level >= 2:
        run("var", "put", "-job", "reader", "app/word", "word=kept")
        submit(READER)
        (place / "volume.hcl").write_text('name = "data"')
        run("volume", "create", str(place / "volume.hcl"))
    if level >= 3:
        (place / "quota.hcl").write_text(QUOTA)
        run("quota", "apply", str(place / "quota.hcl"))
        run("namespace", "apply", "-quota", "small", "team")
        run("intention", "create", "-deny", "reader", "web")
        (cluster.directory / "applied").mkdir()
        (cluster.directory / "applied/declared.nomad.hcl").write_text(DECLARED)
        run("apply", "-yes", str(cluster.directory / "applied"))
    if level >= 4:
        submit(ROUTED)
        _use_level_4(cluster, place, run)
    if level >= 5:
        submit(STICKY)
        submit(MOUNTING)
        run("alerts", "silence", "-job", "web", "-for", "7d")
    if level >= 6:
        (place / "site").mkdir()
        (place / "site/page").write_text("uploaded")
        run("env", "set", "-new", "shipped", "GREETING=encrypted")
        submit(SHIPPED)
    run("job", "tag", "apply", "-name", "good", "-version", "0", "web")
    subprocess.run(
        [sys.executable, "-c", MANY_ENTRIES],
        env={**version, **cluster.environment()},
        check=True,
    )
    wait_for("a snapshot", lambda: list(cluster.directory.glob("server1/data/server/**/*snap*")), 60)
    run("operator", "snapshot", "save", str(cluster.directory / "backup.snap"))
    # the test of the data counts its starts
    is_first_run = level < 2 or run("job", "logs", "reader").count("kept") == 1
    assert is_first_run, "this took so long that the tasks have restarted; try again on an idle machine"


def _use_level_4(cluster: LocalCluster, place: Path, run: Callable[..., str]) -> None:
    host, port = WEBHOOK
    (place / "notifier.hcl").write_text(f'name = "ops"\nurl = "http://{host}:{port}/kept"\nafter = "1h"')
    run("notifier", "apply", str(place / "notifier.hcl"))
    run("alerts", "silence", "-for", "7d", "*/staging")
    run("cluster", "token", "-address", f"ipc://{cluster.directory}/server1/data/agent.sock")
    (cluster.directory / "routes-ca.pem").write_text(run("ingress", "ca"))

    (cluster.directory / "backups").mkdir()
    run("backup-target", "apply", backup_target(cluster))
    (place / "volume.hcl").write_text('name = "data"\nbackup { target = "offsite" }')
    run("volume", "create", "-id", "data", str(place / "volume.hcl"))
    volume = json.loads(run("volume", "status", "-json", "data"))
    Path(volume["HostPath"], "row").write_text("backed up")
    run("volume", "backup", "data")
    Path(volume["HostPath"], "row").write_text("written after the backup")


def _kept(info: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """Without what is alive: sockets and FIFOs. And without the agents' logs."""
    is_data = info.isfile() or info.isdir() or info.issym() or info.islnk()
    return info if is_data and not info.name.endswith(".log") else None


if __name__ == "__main__":
    main(int(sys.argv[1]))
