"""Real servers in virtual time, with real files, for the blocking client of uploads and for commands."""

import asyncio
import io
import json
import random
import shutil
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.cli.commands import images
from daemon.cli.connection import connect
from daemon.cli.connection.session import Session
from daemon.cli.connection.settings import Settings
from daemon.cli.terminal.console import Console
from daemon.cli.uploads import transfer
from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.errors import Unavailable
from daemon.model.job import Job
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.node import DriverInfo, Node
from daemon.model.releases.pins import ImagePin
from daemon.model.scopes import Namespace
from daemon.model.storage.upload import Blob, ImageVariant, Upload, UploadKind, digest_of
from daemon.node.identity import Identity
from daemon.node.uploads.reader import UploadReader
from daemon.server.controllers import unused_uploads
from daemon.server.uploads import leases
from daemon.state import uploads as upload_rules
from tests.support import begun
from tests.support.clusterkit import Host, Network, until
from tests.support.serverkit import make_job, make_node
from tests.support.virtual_time import TestLoop

#: the grace of uploads in these tests, because a day of Raft's heartbeats takes minutes.
DAY_S = 300


def noise(size: int, seed: int = 0) -> bytes:
    """Bytes that do not compress."""
    return random.Random(seed).randbytes(size)


def blob_of(content: bytes) -> Blob:
    return Blob(digest=digest_of(content), size=len(content))


def image_of(*layers: bytes, name: str = "shop:1", **fields: Any) -> tuple[Upload, dict[Blob, bytes]]:
    """A manifest, and the content of its blobs."""
    config = json.dumps({"rootfs": {"type": "layers", "diff_ids": list(map(digest_of, layers))}}).encode()
    variant = ImageVariant(
        arch="amd64", content=digest_of(config), config=blob_of(config), layers=tuple(map(blob_of, layers))
    )
    upload = Upload(kind=UploadKind.IMAGE, name=name, variants=(variant,), **fields)
    return upload, {blob_of(content): content for content in (config, *layers)}


def push(session: Session, *layers: bytes, **fields: Any) -> Upload:
    upload, contents = image_of(*layers, **fields)
    for blob in transfer.survey(session, contents).missing:
        transfer.send(session, blob, io.BytesIO(contents[blob]))
    return transfer.commit(session, upload)


def job_with(upload: Upload, job_id: str = "web", **changes: Any) -> Job:
    pin = ImagePin(image=upload.name, upload=upload.id, contents={"amd64": upload.id})
    task = {"driver": "docker", "config": {"image": upload.name}, "image_pin": pin}
    return make_job(job_id, task=task, namespace=upload.namespace, **changes)


def fill_disks(monkeypatch: pytest.MonkeyPatch, names: set[str]) -> None:
    """On the disks of these servers, only what the log keeps and 1 MiB are free."""
    real = shutil.disk_usage

    def usage(path: Path) -> Any:
        is_full = not names.isdisjoint(path.parts[-2:])
        return real(path)._replace(total=10 << 30, free=(1 << 30) + (1 << 20)) if is_full else real(path)

    monkeypatch.setattr(shutil, "disk_usage", usage)


class Servers:
    """Also a command's connection: to the first server that is not cut off."""

    address = "a"
    others = ()

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.loop = TestLoop()
        self.network = Network()
        #: called before each request of a command.
        self.before_call: Callable[[Any, Any], None] = lambda method, request: None
        self.sent_bytes = 0
        self._tasks: list[asyncio.Task[None]] = []

    def run[T](self, work: Awaitable[T]) -> T:
        result: T = self.loop.run_until_complete(work)
        return result

    def sleep(self, seconds: float) -> None:
        # sleep: virtual time
        self.run(asyncio.sleep(seconds))

    def until[T](self, what: str, condition: Callable[[], T], limit_s: float = 60.0) -> T:
        result: T = self.run(until(what, condition, limit_s))
        return result

    def start(
        self,
        count: int = 1,
        level: int = LEVEL,
        limit_mb: int = 10240,
        result_limit_mb: int = 10240,
        **options: Any,
    ) -> Servers:
        names = tuple("abcde"[:count])
        self._limits = {"upload_limit_mb": limit_mb, "result_limit_mb": result_limit_mb}
        for name in names:
            self.add(name, retry_join=names, bootstrap_expect=count, level=level, **options)
        self.until(
            "the feature level", lambda: all(host.log.state.feature_level == level for host in self.hosts)
        )
        leader = self.leader
        self.until("voters", lambda: len(leader.log.core.config.voters) == count)
        return self

    def add(self, name: str, **cluster: Any) -> Host:
        async def start() -> Host:
            host = self.network.hosts[name] = Host(self.network, name, self.directory / name, **cluster)
            settings = replace(host.config.server, **self._limits)
            host.config = replace(host.config, server=settings)
            host.server = host._server()
            return await host.start()

        return self.run(start())

    @property
    def hosts(self) -> list[Host]:
        return list(self.network.hosts.values())

    @property
    def leader(self) -> Host:
        return self.run(self.network.leader())

    @property
    def followers(self) -> list[Host]:
        leader = self.leader
        return [host for host in self.hosts if host is not leader]

    def _reachable(self) -> Host:
        for host in self.hosts:
            if not host.is_cut:
                return host
        raise Unavailable("no server can be reached")

    begin = begun.begin

    def call(self, method: Any, request: Any, *, timeout_s: float = 15.0) -> Any:
        self.before_call(method, request)
        self.sent_bytes += sum(len(piece.data) for piece in getattr(request, "pieces", ()))
        return self.run(self._reachable().call(method, request, timeout_s=timeout_s))

    def close(self) -> None:
        pass

    def session(self, namespace: str = "", token: str = "") -> Session:
        return Session(self, Settings(namespace=namespace, token=token), Console())  # type: ignore[arg-type]

    def path(self, host: Host, blob: Blob, space: str = "default") -> Path:
        return self.directory / host.name / "uploads" / space / blob.digest.removeprefix("sha256:")

    def holders(self, blob: Blob) -> list[str]:
        """The servers that have the right content."""
        paths = {host.name: self.path(host, blob) for host in self.hosts}
        return [name for name, path in paths.items() if path.exists() and blob_of(path.read_bytes()) == blob]

    def files(self) -> list[Path]:
        return sorted(self.directory.glob("*/uploads/*/*"))

    def listed(self, namespace: str = "") -> api.UploadListResponse:
        return self.session(namespace).call(api.UPLOAD_LIST)

    def add_namespace(self, name: str) -> None:
        self.session().call(api.NAMESPACE_PUT, spec=Namespace(name=name))

    def submit(self, job: Job) -> None:
        self.session(job.namespace).call(api.JOB_REGISTER, job=job)

    def add_node(self, name: str = "n1") -> Node:
        node = make_node(name)
        drivers = node.drivers | {"docker": DriverInfo(detected=True, healthy=True)}
        node = replace(node, attributes=node.attributes | {ATTRIBUTE: str(LEVEL)}, drivers=drivers)
        self.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node))

        async def beat() -> None:
            request = api.NodeHeartbeatRequest(node_id=node.id, secret_id=node.secret_id)
            while True:
                await asyncio.gather(
                    self._reachable().call(api.NODE_HEARTBEAT, request), return_exceptions=True
                )
                # sleep: virtual time
                await asyncio.sleep(3)

        self._tasks.append(self.loop.create_task(beat()))
        return node

    def place(self, job: Job) -> Allocation:
        self.submit(job)
        state = self.leader.log.state
        return self.until("a placement", lambda: list(state.allocs_by_job(*job.key)))[0]

    def reader(self, node: Node, server: Callable[[], Host] | None = None) -> UploadReader:
        caller = Caller(Role.NODE, node_id=node.id)

        async def call(method: Any, request: Any, *, timeout_s: float) -> Any:
            return await (server or self._reachable)().call(method, request, caller, timeout_s)

        return UploadReader(Identity(node_id=node.id, secret_id=node.secret_id), SimpleNamespace(call=call))

    def read(self, reader: UploadReader, alloc: Allocation, upload: Upload, blob: Blob) -> bytes:
        async def read() -> bytes:
            return b"".join([content async for content in reader.read(alloc, upload.id, blob)])

        return self.run(read())

    async def end(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self.network.close()


@pytest.fixture
def servers(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[Servers]:
    """Call its `start`."""
    servers = Servers(tmp_path / "servers")
    monkeypatch.setattr(connect, "connect", lambda *_: servers)
    monkeypatch.setattr(transfer, "time", SimpleNamespace(sleep=servers.sleep, monotonic=servers.loop.time))
    monkeypatch.setattr(images, "time", servers.loop)
    monkeypatch.setattr(leases, "GRACE_S", DAY_S)
    monkeypatch.setattr(upload_rules, "GRACE_NS", DAY_S * NS_PER_S)
    monkeypatch.setattr(unused_uploads, "INTERVAL_S", 20.0)
    yield servers
    servers.run(servers.end())
