"""What c1m and small share: start the server, register nodes, submit jobs, wait for the last placement."""

import asyncio
import contextlib
import os
import signal
import socket
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

import msgspec

from daemon.api import catalog as api
from daemon.model.errors import EncampError
from daemon.model.job import Job
from daemon.model.node import Node
from daemon.model.scopes import Namespace
from daemon.rpc.address import parse_address
from daemon.rpc.client import Client
from daemon.rpc.cluster_key import derive
from daemon.rpc.transport.curve import Credentials
from tests.meta.bench.cluster import Seat
from tests.support.aclkit import everything_in, token_for
from tests.support.quotakit import put_quota

#: requests that the loader keeps under way at once.
WINDOW = 64


class Cluster:
    """Server processes on directories of their own, and a connection to one of them."""

    def __init__(self, directory: Path, workers: int, servers: int = 1, *, has_acls: bool = False) -> None:
        self.directory = directory
        self.client: Client
        self.processes: list[asyncio.subprocess.Process] = []
        self.seats = [Seat(directory=str(directory), workers=workers, has_acls=has_acls)]
        #: for the jobs.
        self.token = ""
        self._key = os.urandom(32)
        if servers > 1:
            ports = free_ports(2 * servers)
            self.seats = [
                Seat(
                    directory=str(directory / str(number)),
                    workers=workers,
                    port=ports[number],
                    key=self._key,
                    raft_port=ports[servers + number],
                    join=tuple(ports[:servers]),
                )
                for number in range(servers)
            ]

    async def start(self, limit_s: float = 60) -> None:
        """Start the processes and connect; several servers have a leader when this returns."""
        self.processes = [await self.spawn(seat) for seat in self.seats]
        addresses = [await self._address(process, limit_s) for process in self.processes]
        credentials = self._operator() if len(self.seats) > 1 else None
        self.client = Client([parse_address(address) for address in addresses], credentials=credentials)
        await self.client.start()
        if len(self.seats) > 1:
            async with asyncio.timeout(limit_s):
                while not await has_leader(self.client):
                    await asyncio.sleep(0.05)

    def _operator(self) -> Credentials:
        secrets = derive((self._key,))
        ((public, secret),) = secrets.operators.items()
        return Credentials(secret=secret, public=public, servers=secrets.credentials.servers)

    async def spawn(self, seat: Seat) -> asyncio.subprocess.Process:
        """Start one server's process."""
        return await asyncio.create_subprocess_exec(
            sys.executable, "-m", "tests.meta.bench.cluster", msgspec.json.encode(seat).decode(),
            stdout=asyncio.subprocess.PIPE,
        )  # fmt: skip

    @staticmethod
    async def _address(process: asyncio.subprocess.Process, limit_s: float) -> str:
        assert process.stdout is not None
        return (await asyncio.wait_for(process.stdout.readline(), limit_s)).decode().split()[1]

    async def stop(self) -> None:
        """Stop the servers; the directories stay for a look."""
        if hasattr(self, "client"):
            await self.client.close()
        for process in self.processes:
            if process.returncode is None:
                process.send_signal(signal.SIGTERM)
        for process in self.processes:
            await asyncio.wait_for(process.wait(), 120)

    async def add_team(self) -> None:
        """Give the default namespace a token, and a quota that is never reached."""
        await put_quota(self.client, "team", cpu=10**9, memory_mb=10**9)
        spec = Namespace(name="default", quota="team")
        await self.client.call(api.NAMESPACE_PUT, api.NamespacePutRequest(spec=spec))
        self.token = (await token_for(self.client, "team", everything_in("default"))).secret_id

    async def quiet(self) -> None:
        """Wait until no evaluation is ready or handed out."""
        until = time.monotonic() + 60
        while time.monotonic() < until:
            broker = (await stats(self.client))["broker"]
            if not broker["ready"] and not broker["outstanding"]:
                return
            await asyncio.sleep(0.05)

    def memory_mb(self) -> float:
        """Resident memory of the first server's process now."""
        for line in Path(f"/proc/{self.processes[0].pid}/status").read_text().splitlines():
            if line.startswith("VmRSS:"):
                return int(line.split()[1]) / 1000
        return 0.0


def free_ports(count: int) -> list[int]:
    """Ports that nobody uses at the moment."""
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [int(each.getsockname()[1]) for each in sockets]


async def has_leader(client: Client) -> bool:
    """Whether a write would be taken now."""
    try:
        await client.call(api.JOB_LIST, api.JobListRequest(), timeout_s=2)
    except EncampError:
        return False
    return True


@asynccontextmanager
async def cluster(
    workers: int, servers: int = 1, *, has_teams: bool = False, http_port: int = 0
) -> AsyncIterator[Cluster]:
    """Start one; afterwards it is stopped and its directory removed."""
    with tempfile.TemporaryDirectory(prefix="encamp-bench-") as directory:
        running = Cluster(Path(directory), workers, servers, has_acls=has_teams)
        running.seats[0] = msgspec.structs.replace(running.seats[0], http_port=http_port)
        try:
            await running.start()
            if has_teams:
                await running.add_team()
            yield running
            await running.stop()
        finally:
            for process in running.processes:
                if process.returncode is None:
                    process.kill()
                    await process.wait()


async def windowed(calls: Sequence[object], send: object) -> None:
    """Run `send(call)` for all calls, WINDOW at a time."""
    queue = iter(calls)

    async def runner() -> None:
        for call in queue:
            await send(call)  # type: ignore[operator]

    await asyncio.gather(*(runner() for _ in range(WINDOW)))


async def register_nodes(client: Client, nodes: Sequence[Node]) -> None:
    """Register all nodes."""

    async def send(node: Node) -> None:
        await client.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node), timeout_s=120)

    await windowed(nodes, send)


async def register_jobs(client: Client, jobs: Sequence[Job], token: str = "") -> None:
    """Register all jobs."""

    async def send(job: Job) -> None:
        await client.call(api.JOB_REGISTER, api.JobRegisterRequest(job=job, token=token), timeout_s=300)

    await windowed(jobs, send)


async def stats(client: Client) -> dict[str, dict[str, object]]:
    """The server's figures."""
    return (await client.call(api.AGENT_SELF, api.Query(), timeout_s=60)).stats


async def placed(client: Client, count: int, limit_s: float) -> int:
    """Wait until `count` allocations are committed; returns how many are."""
    until = time.monotonic() + limit_s
    seen = -1
    while time.monotonic() < until:
        figures = await stats(client)
        now = int(figures["state"]["allocations"])  # type: ignore[call-overload]
        if now >= count:
            return now
        seen = now
        await asyncio.sleep(0.02)
    return seen


def default_workers() -> int:
    """As an agent has: cores - 1, at least 1."""
    return max(1, (os.cpu_count() or 2) - 1)


async def longest_stall(client: Client, since_s: float) -> float:
    """Longest wait of the server's loop since then (monotonic), in ms."""
    found = (await stats(client))["stalls"]["seconds"]
    return max((stall for second, stall in found if second >= int(since_s)), default=0.0)  # type: ignore[attr-defined]


def fleet_size(nodes: int, scale: float) -> int:
    """All nodes at scale 0.1 and above; fewer below, where their registration would take most of the run."""
    return min(nodes, max(100, round(nodes * scale * 10)))
