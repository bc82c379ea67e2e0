"""Stops all tasks in order before the machine shuts down, without the servers.

Theory: the allocations of services do not end. Their tasks stop as for a restart, and wait until the suspension is
over. That is not stored, so the next agent starts them, with or without servers. Batch work fails, and so follows its
`reschedule` block. Once all has stopped, the node sends no heartbeats, so that servers treat it as switched off.
"""

import asyncio
from collections.abc import Callable, Mapping

from daemon.aio.scope import Scope
from daemon.api.agent import AGENT_SUSPEND, SuspendRequest, SuspendResponse
from daemon.model.base import NS_PER_S
from daemon.model.enums import JobType
from daemon.node import ordering
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.rpc.dispatch import Call, handles

_POLL_S = 0.1


def _stage(runner: AllocRunner) -> int:
    """System jobs serve the others until these have stopped, and CSI plugins serve all."""
    if runner.placed.group.csi_plugin_ids:
        return 2
    return 1 if runner.placed.job.type is JobType.SYSTEM else 0


def _next_to_stop(running: list[AllocRunner]) -> list[AllocRunner]:
    stage = min(map(_stage, running), default=0)
    return ordering.first_at_shutdown([runner for runner in running if _stage(runner) == stage])


async def _stop(runner: AllocRunner) -> None:
    """A poststop task may run for any time, so it is stopped too when the allocation's time is over."""
    limit_s = runner.placed.group.stop_limit_ns / NS_PER_S
    for force in (False, True):
        runner.suspend(force=force)
        await ordering.until(lambda: runner.is_at_rest, limit_s)
        if runner.is_at_rest:
            return


class Shutdown:
    """Owned by the node agent. `set_absent`: stops or resumes the heartbeats."""

    def __init__(self, runners: Mapping[str, AllocRunner], set_absent: Callable[[bool], None]) -> None:
        self._runners = runners
        self._set_absent = set_absent
        self._scope = Scope("shutdown")
        self._suspension: asyncio.Task[None] | None = None
        self._is_over = asyncio.Event()

    @handles(AGENT_SUSPEND)
    async def handle(self, request: SuspendRequest, call: Call) -> SuspendResponse:
        """Begin or end the suspension, and return at once."""
        was_suspended = self._suspension is not None
        if request.undo:
            await self._undo()
        else:
            self._begin()
        return SuspendResponse(
            index=1,
            was_suspended=was_suspended,
            is_over=self._is_over.is_set(),
            running=sum(not runner.is_at_rest for runner in self._runners.values()),
        )

    @property
    def is_stopping_tasks(self) -> bool:
        return self._suspension is not None and not self._is_over.is_set()

    async def stop_tasks(self) -> None:
        """Returns when all have stopped, or have had their time."""
        self._begin()
        await self._is_over.wait()

    def _begin(self) -> None:
        if self._suspension is None:
            self._suspension = self._scope.keep("shutdown", self._suspend)

    async def _undo(self) -> None:
        if self._suspension is None:
            return
        suspension, self._suspension = self._suspension, None
        suspension.cancel()
        await asyncio.wait([suspension])
        self._is_over.clear()
        self._set_absent(False)
        for runner in self._runners.values():
            runner.unsuspend()

    async def _suspend(self) -> None:
        """Runs until it is cancelled, because further allocations may arrive."""
        stops: dict[str, asyncio.Task[None]] = {}
        async with Scope("stops") as scope:
            while True:
                over = {alloc_id for alloc_id, stop in stops.items() if stop.done()}
                running = [
                    each
                    for each in self._runners.values()
                    if not each.done.is_set() and each.alloc_id not in over
                ]
                if not running:
                    self._set_absent(True)
                    self._is_over.set()
                for runner in _next_to_stop(running):
                    if runner.alloc_id not in stops:
                        stops[runner.alloc_id] = scope.spawn(_stop(runner), runner.alloc_id)
                await asyncio.sleep(_POLL_S)

    async def close(self) -> None:
        await self._scope.close()
