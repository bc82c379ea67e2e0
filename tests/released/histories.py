"""Writes the data of clusters that have lived through several releases. Needs root and dockerd.

`python -m tests.released.histories compose` makes compose.tar.xz anew: a server and a node that 0.3, 0.4 and 0.6 have
run, with the PROJECTS. Each has two versions, a password from `.env`, and a row in each of its mounts.

`python -m tests.released.histories servers` makes servers.tar.xz: three servers that 0.1, 0.4 and 0.5 have run. Each
has its snapshot from another of these releases, so each must replay another part of the log.
"""

import json
import shutil
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from contrib.cluster.local import LocalCluster, Member, mounts
from tests.released.archives import directory_of, feature_level, pack, said, stop_agents
from tests.released.make import CLOCK, backup_target
from tests.released.sources import unpack
from tests.support.engine import Dockerd, new_engine
from tests.support.harness import wait_for
from tests.support.images import BUSYBOX
from tests.support.loopback import logs
from tests.support.own_network import HERE, run

#: the log has the addresses of the servers.
SUBNET = "127.0.243"
NAMED, ANONYMOUS, FOLDER, FILE = "data:/named", "/anonymous", "./folder:/folder", "./app.db:/app.db"
#: the file to which a service writes, in each mount.
ROWS = {NAMED: "/named/row", ANONYMOUS: "/anonymous/row", FOLDER: "/folder/row", FILE: "/app.db"}
#: the mounts of each project. `copied` is stopped, and its node keeps the copy of its file.
PROJECTS = {
    "first": [NAMED],
    "copied": [NAMED, FILE],
    "second": [NAMED, ANONYMOUS, FOLDER],
    "spread": [NAMED],
    "third": [NAMED, ANONYMOUS, FILE],
}
#: 0.1 read the first of six fields as the second.
NIGHTLY = "0 30 2 * * *"


def _folder_of(cluster: LocalCluster, project: str) -> Path:
    """Only `second` is in a folder that the node allows, and so is mounted in place."""
    return cluster.directory / ("stacks" if project == "second" else "checkouts") / project


def write_project(cluster: LocalCluster, project: str, version: int, **settings: Any) -> str:
    """Write a version of the project, and return the path of its Compose file. `settings`: those of `x-encamp`."""
    folder = _folder_of(cluster, project)
    if not folder.exists():
        (folder / "folder").mkdir(parents=True)
        (folder / "app.db").write_text("sent")
        (folder / ".env").write_text(f"PASSWORD=password-of-{project}\n")
    app = {
        "image": BUSYBOX,
        "command": "sleep 9999",
        "stop_signal": "SIGKILL",
        "restart": "always",
        "environment": {"VERSION": str(version), "PASSWORD": "${PASSWORD}"},
        "volumes": PROJECTS[project],
    }
    whole = {"name": project, "x-encamp": settings, "services": {"app": app}, "volumes": {"data": {}}}
    (folder / "compose.yaml").write_text(json.dumps(whole, indent=2))
    return str(folder / "compose.yaml")


def shell(cluster: LocalCluster, project: str, script: str) -> str:
    """Run a script in the project's container, as soon as there is one."""
    words = ("alloc", "exec", "-job", project, "sh", "-c", script)
    version = cluster.servers["server1"].environment
    done = wait_for(
        f"a container of {project}",
        lambda: (done := cluster.run(*words, environment=version)).returncode == 0 and done,
        60,
        lambda: said(cluster, "job", "status", project) + logs(cluster),
    )
    return done.stdout


@contextmanager
def beside_engine(directory: Path, engine: Dockerd, *, servers: int) -> Iterator[LocalCluster]:
    """A cluster with one node, configured but not started, in the network of an engine that has its own."""
    there = ("nsenter", f"--net=/proc/{engine._pid('dockerd')}/ns/net")
    links = ("set lo up", "add eth0 type veth", "set eth0 up", "set veth0 up")
    for words in (*(f"link {each}" for each in links), f"address add {HERE}/24 dev eth0"):
        run(*there, "ip", *words.split())
    cluster = LocalCluster(directory, servers=servers, nodes=1, subnet=SUBNET)
    for member in cluster.members.values():
        member.prefix = there
    cluster.write()
    with (cluster.nodes["node1"].place / "agent.hcl").open("a") as config:
        config.write(f'plugin "docker" {{\n  config {{\n    endpoint = "{engine.endpoint}"\n  }}\n}}\n')
    try:
        yield cluster
    finally:
        cluster.stop()


def allow_stacks(cluster: LocalCluster) -> None:
    """Let the node mount the folder of the project `second`, from its next start on."""
    (cluster.directory / "stacks").mkdir(exist_ok=True)
    config = cluster.nodes["node1"].place / "agent.hcl"
    allowed = f'volumes {{ allowed_paths = ["{cluster.directory}/stacks"] }}\n    endpoint ='
    config.write_text(config.read_text().replace("endpoint =", allowed))


def start_release(cluster: LocalCluster, level: int, *, with_node: bool = True) -> None:
    """Stop all agents, and start them with the release of this level."""
    stop_agents(cluster)
    released = unpack(cluster.directory.with_name(f"released{level}"), level)
    assert released is not None, "the history of this clone does not reach back to the release"
    for member in (cluster.members if with_node else cluster.servers).values():
        member.environment = {"PYTHONPATH": str(released)}
        member.start()

    def is_ready() -> bool:
        version = {"PYTHONPATH": str(released)}
        done = cluster.run("node", "status", "-json", environment=version)
        return done.returncode == 0 and (not with_node or '"ready"' in done.stdout)

    wait_for("the cluster", is_ready, 60, lambda: logs(cluster))
    if level > 1:
        wait_for("the level", lambda: feature_level(cluster) == level, 60, lambda: logs(cluster))


def deploy(cluster: LocalCluster, project: str, **settings: Any) -> None:
    """Run two versions of a project, and write its rows."""
    for version in (0, 1):
        said(cluster, "job", "run", write_project(cluster, project, version, **settings))
    shell(cluster, project, ";".join(f"echo -n {project} >{ROWS[mount]}" for mount in PROJECTS[project]))


def _compose(cluster: LocalCluster) -> None:
    start_release(cluster, 3)
    deploy(cluster, "first")
    start_release(cluster, 4)
    deploy(cluster, "copied")
    allow_stacks(cluster)
    start_release(cluster, 6)
    deploy(cluster, "second")
    deploy(cluster, "spread", spread=True)
    deploy(cluster, "third", edition=3)
    said(cluster, "job", "stop", "copied")
    kept = cluster.nodes["node1"].place / "data/kept-copies"
    wait_for("the kept copy", lambda: list(kept.glob("*/data")), 60, lambda: logs(cluster))


def _take_snapshot(cluster: LocalCluster, server: Member) -> None:
    """Restart a server so that it takes a snapshot now, and not after 8,192 entries."""
    usual = server.environment
    eager = cluster.directory.with_name(f"eager-{server.name}")
    shutil.copytree(usual["PYTHONPATH"], eager, symlinks=True)
    options = eager / "daemon/consensus/options.py"
    options.write_text(
        options.read_text().replace("snapshot_entries: int = 8192", "snapshot_entries: int = 1")
    )
    for server.environment in ({"PYTHONPATH": str(eager)}, usual):
        server.stop()
        assert server.process is not None
        server.process.wait(40)
        server.start()
        wait_for("the snapshot", lambda: snapshot_index(server), 60, lambda: logs(cluster))
    wait_for(
        "the server",
        lambda: not cluster.run("job", "status", server=server.name, environment=usual).returncode,
    )


def snapshot_index(server: Member) -> int:
    """The last entry in the server's newest snapshot; 0: it has none."""
    files = server.place.glob("data/server/snapshot-*-*[0-9]")
    return max((int(file.name.split("-")[1]) for file in files), default=0)


def _servers(cluster: LocalCluster) -> None:
    def submit(name: str, cron: str) -> None:
        file = cluster.directory.with_name("job.hcl")
        file.write_text(CLOCK.replace("clock", name).replace("0 3 1 1 *", cron))
        said(cluster, "job", "run", str(file))

    start_release(cluster, 1, with_node=False)
    submit("clock", "0 3 1 1 *")
    _take_snapshot(cluster, cluster.servers["server1"])
    submit("nightly", NIGHTLY)

    start_release(cluster, 4)
    _take_snapshot(cluster, cluster.servers["server2"])
    (cluster.directory / "backups").mkdir()
    said(cluster, "backup-target", "apply", backup_target(cluster, level=4))

    allow_stacks(cluster)
    start_release(cluster, 5)
    deploy(cluster, "second")
    _take_snapshot(cluster, cluster.servers["server3"])
    deploy(cluster, "third")
    said(cluster, "var", "put", "app/word", "word=last")


#: by the name of each archive: its number of servers, and what happens to them.
HISTORIES: dict[str, tuple[int, Callable[[LocalCluster], None]]] = {
    "compose": (1, _compose),
    "servers": (3, _servers),
}


def main(name: str) -> None:
    servers, history = HISTORIES[name]
    with (
        directory_of(name) as place,
        new_engine(own_network=True) as engine,
        beside_engine(place / "cluster", engine, servers=servers) as cluster,
    ):
        history(cluster)
        stop_agents(cluster)
        # as after a reboot: the archive must not have a second copy of what a container has mounted
        for mount in mounts(cluster.directory):
            run("umount", "-l", mount)
        pack(cluster, name)


if __name__ == "__main__":
    main(sys.argv[1])
