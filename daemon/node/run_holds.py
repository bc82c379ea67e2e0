"""Keeps the runs of a colocated job from starting while its services are paused."""

import asyncio
from collections.abc import Sequence

from daemon.node import ordering
from daemon.node.runner.alloc_runner import AllocRunner

_POLL_S = 0.2


class RunHolds:
    """Owned by `Allocations`."""

    def __init__(self) -> None:
        #: the key of a pause -> the allocations that it stops, each with whether it was ready before.
        self._paused: dict[str, dict[AllocRunner, bool]] = {}
        #: the keys of the pauses whose allocations are starting again.
        self._ending: set[str] = set()
        #: the runs that wait. They use no volume yet, and no pause waits for them.
        self.held: set[AllocRunner] = set()

    def begin(self, key: str, runners: Sequence[AllocRunner]) -> None:
        # the pause of a volume that has moved away ends with its users
        self._paused = {
            other_key: paused
            for other_key, paused in self._paused.items()
            if not all(runner.done.is_set() for runner in paused)
        }
        self._paused.setdefault(key, {runner: ordering.is_ready(runner, "healthy", 0) for runner in runners})

    async def end(self, key: str, resumed: Sequence[AllocRunner], since_ns: int) -> None:
        """Let runs start when the services that worked before the pause do so again."""
        was_ready = self._paused.get(key, {})

        def is_back(runner: AllocRunner) -> bool:
            return runner.is_leaving or ordering.is_ready(runner, "healthy", since_ns)

        awaited = [runner for runner in resumed if was_ready.get(runner)]
        self._ending.add(key)
        await ordering.until(lambda: all(map(is_back, awaited)), ordering.RESUME_MAX_S)
        self._paused.pop(key, None)
        self._ending.discard(key)

    async def await_release(self, run: AllocRunner) -> None:
        """It ends with the pause, whose steps have their own limits, or when the run is stopped."""
        self.held.add(run)
        try:
            while self._is_parent_paused(run) and not run.is_leaving:  # noqa: ASYNC110 - rare, as in `ordering`
                await asyncio.sleep(_POLL_S)
        finally:
            self.held.discard(run)

    def _is_parent_paused(self, run: AllocRunner) -> bool:
        """While a pause has yet to stop anything, it holds only scheduled runs, which would delay it."""
        job = run.placed.job
        for key, paused in self._paused.items():
            live = (runner for runner in paused if not runner.done.is_set())
            services = [runner for runner in live if runner.placed.job.key == (job.namespace, job.parent_id)]
            has_begun = key in self._ending or any(runner.core.pauses for runner in services)
            if services and (has_begun or not job.is_one_off):
                return True
        return False
