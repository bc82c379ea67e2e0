"""The artifacts of one task without an agent: the hook, the processes that download, and a folder of an allocation."""

import io
import stat
import tarfile
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from daemon.config.settings import ArtifactSettings, ClientSettings
from daemon.model.alloc import Allocation
from daemon.model.artifact import Artifact
from daemon.node.artifacts.fetcher import Fetcher
from daemon.node.config import NodeConfig
from daemon.node.disk.layout import AllocLayout
from daemon.node.disk.prepare import TaskDirs, prepare
from daemon.node.env.interpolate import NodeFacts
from daemon.node.runner.delivered import Delivered
from daemon.node.runner.hooks.artifacts import ArtifactHook
from daemon.node.runner.hooks.base import TaskContext
from daemon.node.runner.taskconfig import NodeView, Placed, Start
from plugins.driver import Capabilities
from plugins.mounts import unmount_below
from tests.support.nodekit import make_job, make_task
from tests.support.webkit import Web, serving

EXEC = Capabilities(fs_isolation="chroot")


class Place:
    """A task whose artifacts can be fetched again and again. `events`: what the task's events say."""

    def __init__(self, data_dir: Path, fetcher: Fetcher, alloc_id: str, user: str) -> None:
        self.layout = AllocLayout(data_dir / "alloc", alloc_id)
        self.task = self.layout.task("web")
        self.events: list[str] = []
        self._alloc_id, self._user, self._fetcher = alloc_id, user, fetcher

    async def fetch(self, *artifacts: Artifact, capabilities: Capabilities = EXEC, **secrets: str) -> None:
        job = make_job(make_task(artifacts=artifacts, user=self._user), job_id="shop")
        alloc = Allocation(
            id=self._alloc_id, name="shop.group[0]", job_id="shop", task_group="group", node_id="n"
        )
        deps: Any = SimpleNamespace(
            fetcher=self._fetcher,
            view=lambda: NodeView(facts=NodeFacts(id="n", name="n", attributes={"cpu.arch": "amd64"})),
            now_ns=lambda: 1,
        )
        context = TaskContext("web", lambda: Placed.of(alloc, job), self.layout, deps, self._record)
        await ArtifactHook(context).prestart(Start(capabilities, Delivered(secrets=secrets)))

    def _record(self, posted: Any) -> None:
        self.events.append(posted.input.event.display_message)

    def read(self, name: str) -> str:
        return (self.task / name).read_text()

    def names(self, name: str = "local") -> list[str]:
        folder = self.task / name
        return sorted(str(path.relative_to(folder)) for path in folder.rglob("*") if ".git" not in path.parts)


class Node:
    """Makes places that share one cache."""

    def __init__(self, data_dir: Path, **limits: Any) -> None:
        self.data_dir = data_dir
        (data_dir / "alloc").mkdir(exist_ok=True)
        config = NodeConfig(
            data_dir=data_dir,
            name="n",
            client=ClientSettings(artifact=ArtifactSettings(**{"allow_loopback": True, **limits})),
        )
        self.fetcher = Fetcher(config)

    def place(self, alloc_id: str = "a", user: str = "") -> Place:
        place = Place(self.data_dir, self.fetcher, alloc_id, user)
        prepare(place.layout, (TaskDirs(name="web", user=user),))
        return place


@contextmanager
def a_node(data_dir: Path, **limits: Any) -> Any:
    """Whatever is mounted for it is gone at the end."""
    try:
        yield Node(data_dir, **limits)
    finally:
        unmount_below(data_dir)


def tarball(*members: tuple[str, Any], kind: str = "gz", **facts: Any) -> bytes:
    """An archive. A member is (name, content), (name, "-> target") for a link, or (name, a type of tarfile)."""
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode=f"w:{kind}") as archive:
        for name, content in members:
            member = tarfile.TarInfo(name)
            member.mode = 0o644
            if isinstance(content, str) and content.startswith("-> "):
                member.type, member.linkname = tarfile.SYMTYPE, content[3:]
            elif isinstance(content, str) and content.startswith("= "):
                member.type, member.linkname = tarfile.LNKTYPE, content[2:]
            elif content in (tarfile.CHRTYPE, tarfile.FIFOTYPE, tarfile.DIRTYPE):
                member.type = content
                member.mode = 0o755
            for key, value in facts.items():
                setattr(member, key, value)
            body = content if isinstance(content, bytes) and member.isreg() else b""
            member.size = len(body)
            archive.addfile(member, io.BytesIO(body))
    return data.getvalue()


def mode_of(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


@pytest.fixture
def web():
    with serving(
        Web({"/app.txt": b"hello", "/app.tgz": tarball(("bin/run", b"run"), ("etc/conf", b"x"))})
    ) as web:
        yield web


@pytest.fixture
def node(tmp_path):
    with a_node(tmp_path) as node:
        yield node
