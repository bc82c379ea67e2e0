"""A whole server role in this process, in memory, with made-up nodes; calls go through the dispatcher's coding."""

import asyncio
import itertools
from collections.abc import Callable
from functools import cache
from typing import Any

import msgspec

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.api.operation import Operation
from daemon.model.alloc import Allocation, AllocHealth
from daemon.model.base import decode, encode
from daemon.model.enums import ClientStatus, TaskStateName
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.node import DriverInfo, Node, NodeNetwork, NodeResources
from daemon.model.policies import EphemeralDisk, LogRotation
from daemon.model.resources import Resources
from daemon.model.tasks import EventType, TaskEvent, TaskState
from daemon.rpc.dispatch import Dispatcher
from daemon.server.clock import Clock
from daemon.server.config import ServerConfig
from daemon.server.ports import ServerPorts
from daemon.server.server import Server
from daemon.server.variables.tokens import new_signing_key
from tests.support.local_workers import LocalWorkers
from tests.support.virtual_time import is_virtual, monotonic, time_ns


@cache
def _signing_key(number: int) -> tuple[bytes, str]:
    return new_signing_key()


_key_numbers = itertools.cycle(range(8))


def next_signing_key() -> tuple[bytes, str]:
    """Generating an RSA key takes longer than most tests, so a few keys are used in turn."""
    return _signing_key(next(_key_numbers))


def server_ports(**ports: Any) -> ServerPorts:
    """Ports with the clock of the running loop and workers in this process, unless others are given."""
    clock = Clock(time_ns, monotonic) if is_virtual() else Clock()
    return ServerPorts(**{"clock": clock, "workers": LocalWorkers, "signing_key": next_signing_key, **ports})


def with_heartbeat_grace(config: ServerConfig) -> ServerConfig:
    """Made-up nodes send no heartbeats. In real time, they must not expire because the machine is busy."""
    if is_virtual():
        return config
    server = msgspec.structs.replace(config.server, heartbeat_grace_s=600.0)
    return msgspec.structs.replace(config, server=server)


class Kit:
    """Server, dispatcher and short words for what tests do all the time."""

    def __init__(self, config: ServerConfig | None = None, **ports: Any) -> None:
        config = with_heartbeat_grace(config or ServerConfig(data_dir=None))
        self.server = Server(config, server_ports(**ports))
        self.dispatcher = Dispatcher()
        self.nodes: dict[str, Node] = {}

    async def start(self) -> Kit:
        await self.server.start(self.dispatcher)
        return self

    async def call[Q, A](self, method: Operation[Q, A], request: Q) -> A:
        return decode(
            await self.dispatcher.call(method.name, encode(request), Caller(Role.LOCAL)), method.response
        )

    async def until(self, what: str, read: Callable[[], Any], limit_s: float = 20.0) -> Any:
        """Wait for a true value of `read`, on the state's own changes."""
        signal = self.server.context.index_signal
        end = monotonic() + limit_s
        while True:
            seen = signal.value
            value = read()
            if value:
                return value
            assert monotonic() < end, f"waited {limit_s:g} s for {what}"
            await signal.wait_past(seen, 0.1)

    # ---- nodes ----

    async def node(self, name: str = "n1", **changes: Any) -> Node:
        node = make_node(name, **changes)
        self.nodes[node.id] = node
        await self.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node))
        return node

    async def beat(self, node: Node) -> api.NodeHeartbeatResponse:
        return await self.call(
            api.NODE_HEARTBEAT, api.NodeHeartbeatRequest(node_id=node.id, secret_id=node.secret_id)
        )

    async def report(self, node: Node, alloc: Allocation, status: ClientStatus, *, healthy: bool | None = None,
                     exit_code: int = 0, event: TaskEvent | None = None,
                     ahead_s: float = 0.0, state: TaskState | None = None) -> None:  # fmt: skip
        """What a node would report of an allocation, whose clock is so much ahead."""
        now = time_ns() + int(ahead_s * 10**9)
        ended = status in (ClientStatus.COMPLETE, ClientStatus.FAILED)
        terminated = TaskEvent(type=EventType.TERMINATED, time_ns=now, exit_code=exit_code,
                               display_message=f"Exit Code: {exit_code}")  # fmt: skip
        events = (event,) if event is not None else ((terminated,) if ended else ())
        state = state or TaskState(
            state=TaskStateName.DEAD if ended else TaskStateName.RUNNING,
            failed=status == ClientStatus.FAILED,
            started_at_ns=now,
            finished_at_ns=now if ended else 0,
            events=events,
        )
        update = msgspec.structs.replace(
            alloc,
            client_status=status,
            task_states={"t": state},
            deployment_status=AllocHealth(healthy=healthy, timestamp_ns=now) if healthy is not None else None,
        )
        await self.call(
            api.NODE_UPDATE_ALLOC,
            api.NodeUpdateAllocRequest(
                node_id=node.id, secret_id=node.secret_id, updates=(update,), sent_at_ns=now
            ),
        )

    # ---- jobs ----

    async def run(self, job: Job) -> api.JobRegisterResponse:
        return await self.call(api.JOB_REGISTER, api.JobRegisterRequest(job=job))

    async def settled(self, eval_id: str) -> Any:
        """The evaluation once it has ended."""
        state = self.server.context.state
        return await self.until(
            "the evaluation to end", lambda: (e := state.eval(eval_id)) and e.terminal and e
        )

    async def run_and_settle(self, job: Job) -> Any:
        return await self.settled((await self.run(job)).eval_id)

    async def end_stopped(self) -> None:
        """The nodes report the end of all that was asked to stop."""
        for alloc in list(self.server.context.state.allocs()):
            is_heard = not self.server.context.state.node(alloc.node_id).lost
            if alloc.server_terminal and not alloc.client_terminal and is_heard:
                await self.report(self.nodes[alloc.node_id], alloc, ClientStatus.COMPLETE)

    async def purge(self, job_id: str, namespace: str = "default") -> None:
        """Stop a job, let its tasks end, and purge it."""
        request = api.JobDeregisterRequest(id=job_id, namespace=namespace)
        await self.settled((await self.call(api.JOB_DEREGISTER, request)).eval_id)
        await self.end_stopped()
        await self.call(api.JOB_DEREGISTER, msgspec.structs.replace(request, purge=True))

    def allocs(self, job_id: str) -> list[Allocation]:
        return list(self.server.context.state.allocs_by_job("default", job_id))

    def live(self, job_id: str) -> list[Allocation]:
        return [alloc for alloc in self.allocs(job_id) if not alloc.terminal]

    async def why(self, job_id: str) -> api.JobWhyResponse:
        return await self.call(api.JOB_WHY, api.IdQuery(id=job_id))

    async def close(self) -> None:
        await self.server.close()


def make_node(name: str = "n1", **changes: Any) -> Node:
    number = abs(hash(name)) if not name[1:].isdigit() else int(name[1:])
    node = Node(
        id=f"{number % 2**32:08x}-0000-4000-8000-00000000000a",
        secret_id=f"secret of {name}",
        name=name,
        node_class="small",
        attributes={"kernel.name": "linux", "cpu.arch": "amd64"},
        drivers={"mock_driver": DriverInfo(detected=True, healthy=True)},
        node_resources=NodeResources(
            cpu_shares=4000, total_cores=2, memory_mb=4096, disk_mb=10_000,
            networks=(NodeNetwork(device="eth0", ip="10.0.0.1"),),
        ),
    )  # fmt: skip
    node = msgspec.structs.replace(node, **changes)
    return msgspec.structs.replace(node, attributes={ATTRIBUTE: str(LEVEL)} | node.attributes)


def make_job(id_: str = "web", *, count: int = 1, group: dict[str, Any] | None = None,
             task: dict[str, Any] | None = None, **changes: Any) -> Job:  # fmt: skip
    task_fields: dict[str, Any] = {
        "name": "t",
        "driver": "mock_driver",
        "config": {"run_for": "1h"},
        "resources": Resources(cpu=100, memory_mb=64),
        "log_config": LogRotation(max_files=1, max_file_size_mb=1),
        **(task or {}),
    }
    group_fields: dict[str, Any] = {
        "name": "g",
        "count": count,
        "tasks": (Task(**task_fields),),
        "ephemeral_disk": EphemeralDisk(size_mb=20),
        **(group or {}),
    }
    return Job(id=id_, task_groups=(TaskGroup(**group_fields),), **changes)


async def cancelled(task: asyncio.Task[Any]) -> None:
    task.cancel()
    await asyncio.wait([task])
