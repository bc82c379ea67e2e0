"""Writes what a release leaves on disk: `python -m tests.released.make 6` makes level6.tar.xz anew.

One server, one node, and the keys of both. There are jobs of several kinds, versions, a rollout, enough entries for a
snapshot beside the log, a backup, task logs, and a task that was running when its agent was stopped; and one of most
other things that a cluster stores. The archives of earlier levels have those that their release knew (test_data.py),
and are never made again.
"""

import json
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from contrib.cluster.local import LocalCluster
from daemon.model.levels import LEVEL
from tests.released.archives import directory_of, pack
from tests.released.sources import unpack
from tests.support.harness import wait_for
from tests.support.jobs import service

#: a snapshot is taken after 8,192 entries.
MANY_ENTRIES = """
from daemon.api import catalog
from daemon.rpc.sync_client import Connection
with Connection.open() as connection:
    for number in range(8300):
        request = catalog.JobStableRequest(job_id="web", job_version=0, stable=number % 2 == 0)
        connection.call(catalog.JOB_STABLE, request)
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


def backup_target(cluster: LocalCluster, level: int = LEVEL) -> str:
    """Write the file of a target in the cluster's own directory, and return its path."""
    path = cluster.directory / "target.hcl"
    more = "local = true" if level >= 7 else ""
    path.write_text(f'name = "offsite"\nrepository = "{cluster.directory}/backups"\n{more}')
    return str(path)


def main(level: int) -> None:
    """Run the release, let it work, and pack what is left."""
    with directory_of(f"level{level}") as place:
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
            pack(cluster, f"level{level}")
        finally:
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
    run("var", "put", "-job", "reader", "app/word", "word=kept")
    submit(READER)
    (place / "volume.hcl").write_text('name = "data"')
    run("volume", "create", str(place / "volume.hcl"))
    (place / "quota.hcl").write_text(QUOTA)
    run("quota", "apply", str(place / "quota.hcl"))
    run("namespace", "apply", "-quota", "small", "team")
    run("intention", "create", "-deny", "reader", "web")
    (cluster.directory / "applied").mkdir()
    (cluster.directory / "applied/declared.nomad.hcl").write_text(DECLARED)
    run("apply", "-yes", str(cluster.directory / "applied"))
    submit(ROUTED)
    _store_secrets(cluster, place, run, level)
    submit(STICKY)
    submit(MOUNTING)
    run("alerts", "silence", "-job", "web", "-for", "7d")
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
    is_first_run = run("job", "logs", "reader").count("kept") == 1
    assert is_first_run, "this took so long that the tasks have restarted; try again on an idle machine"


def _store_secrets(cluster: LocalCluster, place: Path, run: Callable[..., str], level: int) -> None:
    host, port = WEBHOOK
    (place / "notifier.hcl").write_text(f'name = "ops"\nurl = "http://{host}:{port}/kept"\nafter = "1h"')
    run("notifier", "apply", str(place / "notifier.hcl"))
    run("alerts", "silence", "-for", "7d", "*/staging")
    run("cluster", "token", "-address", f"ipc://{cluster.directory}/server1/data/agent.sock")
    (cluster.directory / "routes-ca.pem").write_text(run("ingress", "ca"))

    (cluster.directory / "backups").mkdir()
    run("backup-target", "apply", backup_target(cluster, level))
    (place / "volume.hcl").write_text('name = "data"\nbackup { target = "offsite" }')
    run("volume", "create", "-id", "data", str(place / "volume.hcl"))
    volume = json.loads(run("volume", "status", "-json", "data"))
    Path(volume["HostPath"], "row").write_text("backed up")
    run("volume", "backup", "data")
    Path(volume["HostPath"], "row").write_text("written after the backup")


if __name__ == "__main__":
    main(int(sys.argv[1]))
