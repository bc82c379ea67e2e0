"""The handlers of forwarded connections and copies, and their limits."""

from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from daemon.api import task_access as api
from daemon.model.errors import NotFound, PermissionDenied, Unavailable
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.rpc.dispatch import Call, handles
lazy from daemon.node.access.copy import copy
lazy from daemon.node.access.forward import forward


class Slots:
    """Limits streams for each allocation and for the node, so that one user leaves room for others."""

    def __init__(self, noun: str, of_alloc_max: int, of_node_max: int) -> None:
        self._noun = noun
        self._of_alloc_max = of_alloc_max
        self._of_node_max = of_node_max
        self._open: Counter[str] = Counter()

    @contextmanager
    def take(self, alloc_id: str) -> Iterator[None]:
        """Raises: Unavailable."""
        if self._open[alloc_id] >= self._of_alloc_max or self._open.total() >= self._of_node_max:
            raise Unavailable(
                f"there are too many {self._noun} at once: an allocation can have {self._of_alloc_max}, and a node "
                f"{self._of_node_max}",
                is_refused=True,
            )
        self._open[alloc_id] += 1
        try:
            yield
        finally:
            self._open -= Counter([alloc_id])


class AccessEndpoints:
    def __init__(self, runners: Mapping[str, AllocRunner], *, exec_disabled: bool) -> None:
        self._runners = runners
        self._exec_disabled = exec_disabled
        self._connections = Slots("forwarded connections", 128, 512)
        self._copies = Slots("copies", 4, 16)

    def _runner(self, alloc_id: str) -> AllocRunner:
        """Raises: PermissionDenied, NotFound."""
        if self._exec_disabled:
            raise PermissionDenied("this node allows neither forward nor cp (client.disable_remote_exec)")
        if alloc_id not in self._runners:
            raise NotFound(f"allocation {alloc_id[:8]} is not on its node")
        return self._runners[alloc_id]

    @handles(api.ALLOC_FORWARD)
    async def forward(self, request: api.ForwardRequest, call: Call) -> None:
        """Allocations.Forward: a ForwardAccepted, then the bytes of the connection."""
        runner = self._runner(request.id)
        of_others = {
            port.value
            for other in self._runners.values()
            if other is not runner and not other.done.is_set()
            for port in other.placed.alloc.allocated_resources.shared.ports
        }
        with self._connections.take(request.id):
            await forward(runner, request, call.stream, of_others)

    @handles(api.ALLOC_COPY)
    async def copy(self, request: api.CopyRequest, call: Call) -> None:
        """Allocations.Copy."""
        runner = self._runner(request.id)
        with self._copies.take(request.id):
            await copy(runner, request, call.stream)
