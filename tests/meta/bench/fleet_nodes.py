"""Many nodes in one process, for the workload `fleet`: everything that an agent tells the servers, and no tasks.

`python -m tests.meta.bench.fleet_nodes CROWD` (a `Crowd` as JSON) makes the nodes and prints `made`. A line on its
standard input lets all of them connect. `registered SECONDS` follows, by the monotonic clock, when the servers have
taken a heartbeat of each. A further line, with addresses, gives the nodes other servers. `told` confirms that, and
`reconnected SECONDS` follows when each has made a new connection. The process ends with its standard input, so it
cannot outlive whoever has started it.

Theory: the connection, the heartbeats, the reports and the query for work are the production code. Only the runners are
missing: a node says at once that its work runs. All nodes share one ZeroMQ context, because each context has threads of
its own.
"""

import asyncio
import gc
import os
import secrets
import sys
import time
import traceback
from collections.abc import Collection
from contextlib import suppress
from functools import cache
from pathlib import Path

import msgspec
import zmq

from daemon.agent.keys import AgentKeys, enroller
from daemon.agent.run import allow_files
from daemon.aio.scope import Scope
from daemon.api.nodes import NodeHeartbeatResponse
from daemon.api.usage import NODE_REPORT_LOAD, ReportLoadRequest
from daemon.model.alloc import Allocation, AllocHealth
from daemon.model.enums import ClientStatus
from daemon.model.errors import EncampError
from daemon.model.job import Job
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.networking.service import Health, ServiceInstance
from daemon.model.resources import AllocatedResources
from daemon.model.scheduling.scaling import LOAD_INTERVAL_S, AllocLoad
from daemon.node.heartbeat import Heartbeat
from daemon.node.identity import Identity
from daemon.node.report import Reporter, Services
from daemon.node.watch import Watch
from daemon.rpc.address import Address, parse_address
from daemon.rpc.client import Client
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.keys import Keys, read_keys
from daemon.rpc.transport.curve import Credentials, public_key
from daemon.rpc.transport.link import Link
from tests.meta.bench.cluster import make_node
from tests.meta.bench.list import ready_condition, task_state

#: nodes of one process that come at the same time. If all came at once, calls would time out on a small machine, and
#: what is measured would be their repetitions.
AT_ONCE = 25


class Crowd(msgspec.Struct, frozen=True):
    """The nodes `first` to `first + count`, and where they find the servers."""

    first: int
    count: int
    key_file: str
    addresses: tuple[str, ...]
    datacenters: int = 1


class SharedContext(zmq.Context[zmq.Socket[bytes]]):
    """Belongs to the process: a client that closes leaves it to the others."""

    def term(self) -> None:
        """The end of the process ends it."""


@cache
def shared_context() -> SharedContext:
    """The context of all nodes."""
    context = SharedContext(io_threads=1)
    # three sockets for a node, and as many again while it goes from one server to another
    context.set(zmq.MAX_SOCKETS, 60_000)
    return context


class SharedLink(Link):
    """A connection in the common context."""

    @staticmethod
    def context() -> zmq.Context[zmq.Socket[bytes]]:
        """The same one for every node."""
        return shared_context()


class FleetNode:
    """One node. `run` is its life."""

    def __init__(self, number: int, crowd: Crowd, keys: Keys, dispatcher: Dispatcher | None) -> None:
        node = make_node(number, classes=5, cpu=10_000, memory_mb=8_192, disk_mb=50_000)
        self._node = msgspec.structs.replace(
            node,
            attributes={**node.attributes, ATTRIBUTE: str(LEVEL)},
            datacenter=f"dc{number % crowd.datacenters + 1}",
        )
        identity = Identity(node_id=node.id, secret_id=node.secret_id)
        secret = secrets.token_bytes(32)
        own = AgentKeys(
            credentials=Credentials(
                secret=secret, public=public_key(secret), servers=tuple(key.hex() for key in keys.server)
            ),
            joins=keys.join,
        )
        self.connected = asyncio.Event()
        self._client = Client(
            [parse_address(address) for address in crowd.addresses],
            dispatcher,
            credentials=own.credentials,
            greet=enroller(lambda: own, node.id, node.name),
            on_connect=self.connected.set,
            link=SharedLink,
        )
        #: the latest state of each allocation, with its services, as this node has reported it.
        self._allocs: dict[str, tuple[Allocation, Services]] = {}
        self.ready, self._has_targets = asyncio.Event(), asyncio.Event()
        self._presence = Heartbeat(
            self._client, lambda: self._node, on_answer=self._answered, ready=self.ready
        )
        self._reporter = Reporter(identity, self._client, time.time_ns)
        self._watch = Watch(
            identity,
            self._client,
            known=lambda: {id_: alloc.alloc_modify_index for id_, (alloc, _) in self._allocs.items()},
            arrived=self._arrived,
            vanished=self._vanished,
            held=_ignore,
        )

    async def run(self, scope: Scope, door: asyncio.Semaphore) -> None:
        """Connect, and begin as an agent does: the query for work comes after the first heartbeat."""
        async with door:
            await self._client.start()
            scope.spawn(self._presence.run(), "presence")
            scope.spawn(self._reporter.run(), "reports")
            await self.ready.wait()
        scope.spawn(self._watch.run(), "watch")
        scope.spawn(self._report_load(), "load")

    async def _report_load(self) -> None:
        """Every allocation uses half of its reservation."""
        await self._has_targets.wait()
        interval_s = LOAD_INTERVAL_S
        while True:
            loads = dict.fromkeys(self._allocs, AllocLoad(500, 500))
            request = ReportLoadRequest(node_id=self._node.id, secret_id=self._node.secret_id, loads=loads)
            with suppress(EncampError):
                interval_s = (await self._client.call(NODE_REPORT_LOAD, request)).interval_s
            await asyncio.sleep(interval_s)

    def use(self, addresses: list[Address]) -> None:
        """Learn of other servers, and wait for the next connection."""
        self._client.use(addresses)
        self.connected.clear()

    def _answered(self, answer: NodeHeartbeatResponse) -> None:
        if answer.report_interval_ns > 0:
            self._reporter.interval_s = answer.report_interval_ns / 1e9
        if answer.report_all:
            for state in self._allocs.values():
                self._reporter.put(*state)

    async def _arrived(self, alloc: Allocation, job: Job | None) -> None:
        if job is not None and job.has_targets:
            self._has_targets.set()
        if alloc.client_terminal:
            return
        status = ClientStatus.COMPLETE if alloc.server_terminal else ClientStatus.RUNNING
        told = msgspec.structs.replace(
            alloc,
            client_status=status,
            task_states={"task": task_state(time.time_ns())},
            condition=None if alloc.server_terminal else ready_condition(time.time_ns()),
            deployment_status=AllocHealth(healthy=True, timestamp_ns=time.time_ns())
            if alloc.deployment_id
            else None,
            metrics=None,
            reschedule_tracker=None,
            allocated_resources=AllocatedResources(),
        )
        state = self._allocs[alloc.id] = told, _offered(alloc, job)
        self._reporter.put(*state)

    async def _vanished(self, alloc_ids: list[str]) -> None:
        for alloc_id in alloc_ids:
            del self._allocs[alloc_id]


def _offered(alloc: Allocation, job: Job | None) -> Services:
    """One service that works for each allocation, with a name of its own, if the job has services."""
    if job is None or not job.task_groups[0].services:
        return None
    name = f"{alloc.job_id}-{alloc.index}"
    instance = ServiceInstance(
        id=f"{alloc.id}-{name}", service_name=name, address="10.0.0.1", port=80, status=Health.PASSING
    )
    return (instance,)


def _ignore(held: Collection[str]) -> None:
    """Nothing waits here for an end on another node."""


def _end(name: str, error: BaseException) -> None:
    """Whoever counts the nodes must not wait for one that is gone."""
    traceback.print_exception(error)
    os._exit(1)


async def _reconnect(nodes: list[FleetNode], addresses: list[Address]) -> None:
    for node in nodes:
        node.use(addresses)
    print("told", flush=True)
    for node in nodes:
        await node.connected.wait()
    print(f"reconnected {time.monotonic()}", flush=True)


async def main(crowd: Crowd, dispatcher: Dispatcher | None = None) -> None:
    """Make the nodes, wait for the word, and let them live. `dispatcher` serves the servers' calls to them."""
    allow_files()
    # a real node does not stop for a search through the objects of a thousand others
    gc.set_threshold(50_000, 20, 1000)
    keys = read_keys(Path(crowd.key_file))
    nodes = [
        FleetNode(number, crowd, keys, dispatcher) for number in range(crowd.first, crowd.first + crowd.count)
    ]
    print("made", flush=True)
    if not await asyncio.to_thread(sys.stdin.readline):
        os._exit(0)
    door = asyncio.Semaphore(AT_ONCE)
    async with Scope("fleet", on_failure=_end) as scope:
        for node in nodes:
            scope.spawn(node.run(scope, door), "node")
        for node in nodes:
            await node.ready.wait()
        print(f"registered {time.monotonic()}", flush=True)
        while line := await asyncio.to_thread(sys.stdin.readline):
            scope.spawn(_reconnect(nodes, [parse_address(address) for address in line.split()]), "reconnect")
        # thousands of connections need no farewell
        os._exit(0)


if __name__ == "__main__":
    asyncio.run(main(msgspec.json.decode(sys.argv[1], type=Crowd)))
