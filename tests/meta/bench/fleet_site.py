"""Three real servers and the processes with the nodes, for the workload `fleet`. Whatever happens, all of it ends."""

import asyncio
import logging
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import msgspec
import psutil

from contrib.cluster.local import LocalCluster, Member
from daemon.api import catalog as api
from daemon.rpc.address import SOCKET_NAME, parse_address
from daemon.rpc.client import Client
from daemon.rpc.transport.curve import operator_credentials
from tests.meta.bench.cluster import node_id
from tests.meta.bench.fleet_nodes import Crowd
from tests.meta.bench.fleet_room import room, taken
from tests.meta.bench.placing import has_leader

RPC_PORT = 4647
START_S = 60.0
#: so much of a server's log is shown when it ends by itself.
_LOG_BYTES = 2000

Loader = asyncio.subprocess.Process


class Site:
    """The servers, an operator's connection to them, and the loaders. The last loader has the nodes that will die."""

    def __init__(self, cluster: LocalCluster, client: Client, nodes: int, dying: int) -> None:
        self._cluster = cluster
        self.client = client
        self._processes: list[Loader] = []
        self._leader = ""
        self._term = 0
        self._nodes, self._dying = nodes, dying
        #: processes with nodes.
        self.loaders = 0

    @property
    def dying_ids(self) -> list[str]:
        """Nodes that `kill` ends."""
        return [node_id(number) for number in range(self._nodes - self._dying, self._nodes)]

    async def start(self, loaders: int, *, at_one_server: bool) -> None:
        """Wait until the servers have a leader, and until all nodes are made. They may know only one follower."""
        await self._lead()
        servers = [self._follower] if at_one_server else self._cluster.servers.values()
        staying = self._nodes - self._dying
        bounds = [staying * number // loaders for number in range(loaders + 1)] + [self._nodes]
        self.loaders = loaders + 1
        for first, end in zip(bounds, bounds[1:], strict=False):
            self._processes.append(await self._load(first, end - first, _addresses(servers)))
        for process in self._processes:
            await _line(process)

    async def _lead(self) -> None:
        until = time.monotonic() + START_S
        while not await has_leader(self.client):
            ended = [server for server in self._cluster.servers.values() if not server.is_running]
            if ended or time.monotonic() > until:
                raise SystemExit(
                    f"fleet: the servers have no leader:\n{_logs(ended or self._cluster.servers.values())}"
                )
            await asyncio.sleep(0.1)
        address = (await self.client.call(api.STATUS_LEADER, api.Query())).leader.partition(":")[0]
        self._leader = next(name for name, each in self._cluster.servers.items() if each.address == address)
        self._term = await self._now_term()

    @property
    def socket(self) -> str:
        """Path of the leader's socket."""
        return str(self._cluster.servers[self._leader].place / "data" / SOCKET_NAME)

    @property
    def _follower(self) -> Member:
        return next(server for name, server in self._cluster.servers.items() if name != self._leader)

    async def tell_of_all_servers(self) -> None:
        """Let the nodes know all servers, as real ones learn them from their heartbeats."""
        self._tell(" ".join(_addresses(self._cluster.servers.values())))
        for process in self._processes:
            await _line(process)

    async def lose_follower(self) -> float:
        """End a follower as `kill -9` does. Returns the seconds until every node has a new connection."""
        began = time.monotonic()
        self._follower.signal(signal.SIGKILL)
        return await self._last_time() - began

    def taken_for_down(self) -> int:
        """How often a server has marked a node as down."""
        logs = (server.place / "agent.log" for server in self._cluster.servers.values())
        return sum(log.read_text(errors="replace").count(") is down: ") for log in logs)

    async def restart(self) -> None:
        """End the servers as a power failure does, and start them again: all nodes come back at the same time."""
        for server in self._cluster.servers.values():
            await asyncio.to_thread(server.kill)
        for server in self._cluster.servers.values():
            server.start()
        await self._lead()

    async def _now_term(self) -> int:
        return int((await self.client.call(api.AGENT_SELF, api.Query())).stats["log"]["term"])

    async def leader_changes(self) -> int:
        """How many elections there were since the start. With any, the figures are of several leaders."""
        return await self._now_term() - self._term

    async def _load(self, first: int, count: int, addresses: tuple[str, ...]) -> Loader:
        crowd = Crowd(
            first=first,
            count=count,
            key_file=str(self._cluster.keys / "node.key"),
            addresses=addresses,
        )
        return await asyncio.create_subprocess_exec(
            sys.executable, "-m", "tests.meta.bench.fleet_nodes", msgspec.json.encode(crowd).decode(),
            stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE,
            stderr=await asyncio.to_thread((self._cluster.directory / f"nodes-{first}.log").open, "wb"),
        )  # fmt: skip

    async def let_in(self) -> float:
        """All nodes connect at once. Returns the seconds until the last one has registered."""
        began = time.monotonic()
        self._tell("go")
        return await self._last_time() - began

    def _tell(self, line: str) -> None:
        for process in self._processes:
            assert process.stdin is not None
            process.stdin.write(f"{line}\n".encode())

    async def _last_time(self) -> float:
        """The latest of the times that the processes print next."""
        return max([float((await _line(process)).split()[1]) for process in self._processes])

    def kill(self) -> float:
        """End the dying nodes as `kill -9` does. Returns when, by the monotonic clock."""
        self._processes[-1].kill()
        return time.monotonic()

    def processor_s(self) -> dict[str, float]:
        """Processor time used so far, by the leader, a follower, and all processes with nodes."""
        leader, follower = self._pids()
        return {
            "leader": processor_s(leader),
            "a follower": processor_s(follower),
            "all nodes": sum(processor_s(process.pid) for process in self._processes),
        }

    async def shares(self, seconds: float) -> dict[str, float]:
        """The same for a span of time, in % of a core."""
        before, began = self.processor_s(), time.monotonic()
        await asyncio.sleep(seconds)
        span_s = time.monotonic() - began
        return {name: 100 * (used - before[name]) / span_s for name, used in self.processor_s().items()}

    def memory_mb(self) -> dict[str, float]:
        """Resident memory of the leader and of a follower."""
        leader, follower = (psutil.Process(pid).memory_info().rss / 1e6 for pid in self._pids())
        return {"leader": leader, "a follower": follower}

    def leader_traffic(self) -> int:
        """Bytes that the leader has sent and received so far, over the TCP connections that it has now."""
        return traffic(self._pids()[0])

    def _pids(self) -> tuple[int, int]:
        first, second = self._cluster.servers[self._leader].process, self._follower.process
        assert first is not None and second is not None
        return first.pid, second.pid

    async def end(self) -> None:
        """End all nodes."""
        for process in self._processes:
            with suppress(ProcessLookupError):
                process.kill()
        for process in self._processes:
            await process.wait()


async def _line(process: Loader) -> str:
    assert process.stdout is not None
    line = (await process.stdout.readline()).decode()
    if not line:
        raise RuntimeError("a process with nodes has ended; its log says why")
    return line


def processor_s(pid: int) -> float:
    """Processor time of a process and its children, ended ones too; 0 when it is gone."""
    try:
        process = psutil.Process(pid)
        times = [each.cpu_times() for each in (process, *process.children(recursive=True))]
    except psutil.NoSuchProcess:
        return 0.0
    return sum(each.user + each.system + each.children_user + each.children_system for each in times)


def traffic(pid: int) -> int:
    """Bytes that a process has sent and received over the TCP connections that it has now, without their headers."""
    listed = subprocess.run(["ss", "-tinpHO"], capture_output=True, text=True, check=True).stdout
    lines = "\n".join(line for line in listed.splitlines() if f"pid={pid}," in line)
    return sum(map(int, re.findall(r"bytes_(?:sent|received):(\d+)", lines)))


def _addresses(servers: Iterable[Member]) -> tuple[str, ...]:
    return tuple(f"{server.address}:{RPC_PORT}" for server in servers)


def _logs(servers: Iterable[Member]) -> str:
    return "\n".join((each.place / "agent.log").read_text(errors="replace")[-_LOG_BYTES:] for each in servers)


@asynccontextmanager
async def site(nodes: int, dying: int, *, at_one_server: bool = False) -> AsyncIterator[Site]:
    """Start everything. Raises: SystemExit, which says what this machine lacks."""
    # until the servers listen, the client would complain several times a second
    logging.getLogger("encamp.rpc").setLevel(logging.ERROR)
    has = room()
    # other clusters on this machine have other addresses
    subnet = f"127.{100 + os.getpid() // 250 % 100}.{os.getpid() % 250}"
    with tempfile.TemporaryDirectory(prefix="encamp-fleet-") as directory:
        cluster = LocalCluster(Path(directory), nodes=0, subnet=subnet)
        lacks = has.lacks(nodes) + taken((each.address for each in cluster.servers.values()), RPC_PORT)
        if lacks:
            raise SystemExit(
                f"fleet: no room for {nodes:,} nodes here, a smaller SCALE needs less: {'; '.join(lacks)}"
            )
        here = None
        try:
            cluster.start()
            addresses = [parse_address(address) for address in _addresses(cluster.servers.values())]
            client = Client(addresses, credentials=operator_credentials(str(cluster.keys / "operator.key")))
            await client.start()
            here = Site(cluster, client, nodes, dying)
            try:
                await here.start(has.loaders(nodes), at_one_server=at_one_server)
                yield here
            finally:
                await here.end()
                await client.close()
        finally:
            cluster.stop()
