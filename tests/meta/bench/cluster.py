"""A real server in a process of its own, with made-up nodes, for the placement benchmarks.

`python -m tests.meta.bench.cluster SEAT` (a `Seat` as JSON) serves until it is told to stop (SIGTERM).
"""

import asyncio
import gc
import os
import signal
import sys
import time
from collections import deque
from pathlib import Path

import msgspec
import psutil

from daemon.agent.http_listener import HttpListener
from daemon.api import catalog as api
from daemon.api.access import Caller, Principal, Role
from daemon.config.settings import AclSettings, AgentConfig, Ports, ServerSettings
from daemon.consensus.sockets import RaftSockets
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.node import DriverInfo, Node, NodeNetwork, NodeResources
from daemon.rpc.address import parse_address
from daemon.rpc.client import Client
from daemon.rpc.cluster_key import derive
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.transport.listener import Listener
from daemon.server.config import ClusterConfig, ServerConfig
from daemon.server.ports import ServerPorts
from daemon.server.server import Server


def node_id(number: int) -> str:
    """Id of node `number`."""
    return f"{number:08x}-0000-4000-8000-{number:012x}"


def make_node(number: int, *, classes: int, cpu: int, memory_mb: int, disk_mb: int) -> Node:
    """Node `number` of the made-up fleet."""
    name = f"node-{number:05d}"
    return Node(
        id=node_id(number),
        secret_id=f"secret-{number}",
        name=name,
        datacenter="dc1",
        node_class=f"class-{number % classes}",
        attributes={
            "kernel.name": "linux",
            "cpu.arch": "amd64",
            "unique.hostname": name,
            ATTRIBUTE: str(LEVEL),
        },
        meta={"rack": f"r{number % 50}"},
        drivers={"mock_driver": DriverInfo(detected=True, healthy=True)},
        node_resources=NodeResources(
            cpu_shares=cpu,
            total_cores=cpu // 2500,
            memory_mb=memory_mb,
            disk_mb=disk_mb,
            networks=(
                NodeNetwork(device="eth0", ip=f"10.{number >> 16}.{number >> 8 & 255}.{number & 255}"),
            ),
        ),
    )


def _cpu_s(pid: int) -> float:
    """Processor time that a process has used, by the kernel's ticks."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def _children_cpu_s(known: list[int]) -> float:
    """Processor time of the worker processes. `known`: they are looked for anew only when one has gone."""
    try:
        if known:
            return sum(map(_cpu_s, known))
    except FileNotFoundError:
        known.clear()
    known.extend(child.pid for child in psutil.Process().children())
    return sum(map(_cpu_s, known))


class Stalls:
    """How long the loop kept others waiting: looked at every few milliseconds, the worst of each kept second."""

    EVERY_S = 0.005
    KEPT = 900

    def __init__(self) -> None:
        #: (whole second of the monotonic clock, longest stall in it in ms).
        self.seconds: deque[tuple[int, float]] = deque(maxlen=self.KEPT)

    async def watch(self) -> None:
        """Measure until cancelled."""
        while True:
            before = time.monotonic()
            await asyncio.sleep(self.EVERY_S)
            now = time.monotonic()
            late_ms = (now - before - self.EVERY_S) * 1000
            if self.seconds and self.seconds[-1][0] == int(now):
                self.seconds[-1] = (int(now), max(late_ms, self.seconds[-1][1]))
            else:
                self.seconds.append((int(now), late_ms))


class Pauses:
    """The longest pause of the garbage collector, in ms, and how many there were."""

    def __init__(self) -> None:
        self.longest_ms = 0.0
        self.count = 0
        self._since = 0.0
        gc.callbacks.append(self._note)

    def _note(self, phase: str, info: dict[str, int]) -> None:
        if phase == "start":
            self._since = time.perf_counter()
        else:
            self.count += 1
            self.longest_ms = max(self.longest_ms, (time.perf_counter() - self._since) * 1000)


class TimedServer(Server):
    #: the CPU time of this process when it became the leader.
    elected_cpu_s = 0.0

    async def _lead(self, log_):
        self.elected_cpu_s = time.process_time()
        await super()._lead(log_)


class Seat(msgspec.Struct, frozen=True):
    """Where a server process lives, and with whom."""

    directory: str
    workers: int
    port: int = 0
    #: of several servers: the cluster key, the port of the consensus, and the RPC ports of all.
    key: bytes = b""
    raft_port: int = 0
    join: tuple[int, ...] = ()
    has_acls: bool = False
    #: serve the HTTP API there, with open access; 0: do not.
    http_port: int = 0


async def serve(seat: Seat) -> None:
    """Serve the server role on loopback. Heartbeats are not judged: nobody beats for these nodes."""
    stop = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    config = ServerConfig(
        data_dir=Path(seat.directory),
        hang_s=120.0,
        server=ServerSettings(num_schedulers=seat.workers, heartbeat_grace_s=1e9),
        acl=AclSettings(enabled=seat.has_acls),
        name="server" if seat.http_port else "",
        is_http_open=bool(seat.http_port),
    )
    ports, sockets, credentials = ServerPorts(), None, None
    if seat.join:
        credentials = derive((seat.key,)).credentials
        sockets = RaftSockets(credentials)
        await sockets.start(parse_address(f"127.0.0.1:{seat.raft_port}"))
        config = msgspec.structs.replace(config, cluster=_cluster(seat))
        ports = ServerPorts(
            wire=sockets,
            connect=lambda address, back: Client(parse_address(address), back, credentials=credentials),
        )
    server = TimedServer(config, ports)
    dispatcher = Dispatcher()
    await server.start(dispatcher)

    children: list[int] = []

    async def describe(request: api.Query, caller: Caller) -> api.AgentSelfResponse:
        stats = server.stats()
        workers = _children_cpu_s(children)
        stats["process"] = {"cpu_s": time.process_time(), "workers_cpu_s": workers}
        stats["elected"] = {"cpu_s": server.elected_cpu_s}
        stats["stalls"] = {"seconds": list(stalls.seconds)}
        stats["gc"] = {"longest_ms": pauses.longest_ms, "count": pauses.count}
        return api.AgentSelfResponse(stats=msgspec.to_builtins(stats))

    dispatcher.serve(api.AGENT_SELF, describe)

    def judge(key: str) -> Principal:
        """The loader may do what nodes and operators may."""
        is_server = credentials is not None and key in credentials.servers
        return Principal(Role.SERVER if is_server else Role.LOCAL)

    listener = Listener(dispatcher, credentials=credentials, identify=judge)
    server.address = await listener.start(parse_address(f"127.0.0.1:{seat.port}"))
    http = HttpListener(AgentConfig(ports=Ports(http=seat.http_port)))
    if seat.http_port:
        http.open(dispatcher, Path(seat.directory))
    # as an agent does (daemon/agent/run.py).
    gc.freeze()
    print(f"listening {server.address}", flush=True)
    stalls, pauses = Stalls(), Pauses()
    watching = asyncio.create_task(stalls.watch())
    await stop.wait()
    watching.cancel()
    await http.close()
    await listener.close()
    await server.close()
    if sockets is not None:
        await sockets.close()


def _cluster(seat: Seat) -> ClusterConfig:
    return ClusterConfig(
        name=f"port {seat.port}",
        rpc_address=f"127.0.0.1:{seat.port}",
        raft_address=f"127.0.0.1:{seat.raft_port}",
        retry_join=tuple(f"127.0.0.1:{port}" for port in seat.join),
        bootstrap_expect=len(seat.join),
    )


if __name__ == "__main__":
    asyncio.run(serve(msgspec.json.decode(sys.argv[1], type=Seat)))
