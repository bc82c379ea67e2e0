"""The archives of this folder: how a cluster's directory gets into one, and out of it."""

import fcntl
import shutil
import tarfile
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from contrib.cluster.local import LocalCluster


def archive_of(name: str) -> Path:
    return Path(__file__).with_name(f"{name}.tar.xz")


@contextmanager
def directory_of(name: str) -> Iterator[Path]:
    """Where the data is written, and opened again: the record of a volume has its absolute path."""
    place = Path(f"/tmp/encamp-released-{name.removeprefix('level')}")
    # the tests of another checkout may be using it
    with place.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if place.exists():
            # left by a run that was killed, perhaps with mounts in it
            place.rename(tempfile.mkdtemp(dir=place.parent))
        place.mkdir()
        try:
            yield place
        finally:
            shutil.rmtree(place, ignore_errors=True)


@contextmanager
def opened(name: str) -> Iterator[Path]:
    """The directory of the archive's cluster."""
    with directory_of(name) as place:
        with tarfile.open(archive_of(name)) as archive:
            archive.extractall(place, filter="tar")
        yield place / "cluster"


def stop_agents(cluster: LocalCluster) -> None:
    """Stop the agents, nodes first. Their tasks keep running."""
    for member in reversed(cluster.members.values()):
        member.stop()
        if member.process is not None:
            member.process.wait(40)


def pack(cluster: LocalCluster, name: str) -> None:
    """Stop the agents, and write the archive."""
    stop_agents(cluster)
    with tarfile.open(archive_of(name), "w:xz", preset=9) as archive:
        archive.add(cluster.directory, "cluster", filter=_kept)


def _kept(info: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """Without what is alive: sockets and FIFOs. And without the agents' logs."""
    is_data = info.isfile() or info.isdir() or info.issym() or info.islnk()
    return info if is_data and not info.name.endswith(".log") else None


def said(cluster: LocalCluster, *arguments: str, server: str = "server1") -> str:
    """The output of a command that must succeed. It has the version of the server."""
    version = cluster.servers[server].environment
    done = cluster.run(*arguments, server=server, environment=version, timeout_s=120)
    assert done.returncode == 0, f"encamp {' '.join(arguments)}\n{done.stdout}\n{done.stderr}"
    return done.stdout


def feature_level(cluster: LocalCluster, server: str = "server1") -> int:
    """The level of the state that this server holds; 0 while it does not answer."""
    file = str(cluster.directory.with_name("level.snap"))
    version = cluster.servers[server].environment
    if cluster.run(
        "operator", "snapshot", "save", "-stale", file, server=server, environment=version
    ).returncode:
        return 0
    facts = cluster.read("operator", "snapshot", "inspect", "-json", file)
    Path(file).unlink()
    return facts["Schema"]
