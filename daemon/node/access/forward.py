"""Opens a connection to a task's port, in the task's own network, and relays it."""

import asyncio
import os
import socket
import time
from collections.abc import Collection
from contextlib import ExitStack, closing

from daemon.api.task_access import ForwardAccepted, ForwardRequest
from daemon.model.base import NS_PER_S, encode
from daemon.model.errors import Conflict, Unavailable
from daemon.model.job import Task
from daemon.node.access.ports import Endpoint, TaskNetwork, route
from daemon.node.access.relay import relay
from daemon.node.ports import ServerStream
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.proxy import sockets
from plugins.driver import DriverError
from plugins.supervisor.kernel import read_stat

_CONNECT_S = 3.0
#: for so long after its start, a task that refuses connections is expected to open its port.
_STARTING_S = 10


async def forward(
    runner: AllocRunner, request: ForwardRequest, stream: ServerStream, of_others: Collection[int]
) -> None:
    """Serve one connection to its end. Raises: InvalidInput, NotFound, Conflict, Unavailable."""
    tasks = _running_tasks(runner, request.task)
    with ExitStack() as opened:
        networks = [await _network_of(runner, task, opened) for task in tasks]
        ports = runner.placed.alloc.allocated_resources.shared.ports
        endpoints, fixed_port = route(request.port, ports, networks, of_others)
        accepted = encode(ForwardAccepted(fixed_port=fixed_port))
        if request.is_probe:
            await stream.send(accepted)
            return
        try:
            sock = await _connect(endpoints)
        except OSError as error:
            started_ns = max(runner.core.tasks[task.name].record.state.started_at_ns for task in tasks)
            raise Unavailable(
                f"allocation {runner.alloc_id[:8]} does not accept connections at port {request.port}: "
                f"{os.strerror(error.errno) if error.errno else 'no response'}",
                is_refused=not runner.is_leaving and time.time_ns() - started_ns > _STARTING_S * NS_PER_S,
            ) from None
    # only a complete connection ends without a reset
    with sock:
        await stream.send(accepted)
        try:
            await relay(stream, sock, runner.done.wait)
        except OSError:
            raise Unavailable("the task has reset the connection", is_reset=True) from None
        sockets.close(sock)


def _running_tasks(runner: AllocRunner, name: str) -> list[Task]:
    """The named task, or all, with the main tasks first. Raises: NotFound, Conflict."""
    if name:
        runner.running(name)
    tasks = [
        task for task in runner.placed.group.tasks if name in ("", task.name) and runner.is_running(task.name)
    ]
    if not tasks:
        raise Conflict(f"no task of allocation {runner.alloc_id[:8]} is running")
    return sorted(tasks, key=lambda task: task.lifecycle is not None)


async def _network_of(runner: AllocRunner, task: Task, opened: ExitStack) -> TaskNetwork:
    """Its namespace stays valid until `opened` is closed."""
    placed = runner.placed
    of_engine = placed.group.engine_network(task)
    if not of_engine and placed.network is not None:
        return TaskNetwork(placed.network.namespace, placed.network.address)
    is_cut_off = any(network.mode == "none" for network in placed.group.networks)
    if of_engine == "host" or not (of_engine or is_cut_off):
        return TaskNetwork()
    published = _published(task)
    task_runner, task_id = runner.running(task.name)
    try:
        driver = task_runner.driver()
        view = await driver.view(task_id, task_runner.context.user(driver.capabilities))
        fd = os.open(f"/proc/{view.pid}/ns/net", os.O_RDONLY)
    except DriverError, PermissionError:
        return TaskNetwork(is_closed=True, published=published)
    except OSError:
        raise Conflict(f"task {task.name!r} has ended") from None
    opened.callback(os.close, fd)
    process = read_stat(view.pid)
    if process is None or process.start != view.start:
        raise Conflict(f"task {task.name!r} has ended")
    if os.path.samestat(os.fstat(fd), os.stat("/proc/self/ns/net")):
        # it shares the network of a container that is in the node's
        return TaskNetwork()
    if os.geteuid() != 0:
        return TaskNetwork(is_closed=True, published=published)
    handle = runner.core.tasks[task.name].record.handle
    return TaskNetwork(f"/proc/self/fd/{fd}", handle.ip if handle else "", published=published)


def _published(task: Task) -> dict[str, int]:
    labels = task.config.get("ports")
    published = dict.fromkeys(labels, 0) if isinstance(labels, list | tuple) else {}
    mapped = task.config.get("port_map", ())
    blocks = mapped if isinstance(mapped, list | tuple) else [mapped]
    for block in blocks:
        published |= {label: int(inside) for label, inside in block.items() if str(inside).isdecimal()}
    return published


async def _connect(endpoints: list[Endpoint]) -> socket.socket:
    """The first that accepts. Raises: the OSError of the first endpoint."""
    errors = []
    for endpoint in endpoints:
        try:
            with closing(sockets.Namespace(endpoint.namespace)) as namespace:
                async with asyncio.timeout(_CONNECT_S):
                    return await namespace.connect(endpoint.host, endpoint.port)
        except OSError as error:
            errors.append(error)
    raise errors[0]
