"""Dry runs: asks the scheduler for a plan without any change to the state."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable

from daemon.evaluation.messages import Result
from daemon.fleet.neighbours import seeing
from daemon.model.errors import Unavailable
from daemon.model.plan import Attempt, EvalInput
from daemon.state.state import State


class DryRuns:
    """Callers that wait for an answer; `next` returns the next input for a worker."""

    def __init__(self, state: State, wake: Callable[[], None]) -> None:
        self._state = state
        self._wake = wake
        self._open: dict[str, tuple[EvalInput, asyncio.Future[Attempt]]] = {}
        self._waiting: list[EvalInput] = []

    async def run(self, item: EvalInput) -> Attempt:
        """Return what the scheduler would do. Raises: Unavailable."""
        while (attempt := await self._ask(item)).wants_nodes:
            item = seeing(self._state, item, attempt.wants_nodes)
        return attempt

    async def _ask(self, item: EvalInput) -> Attempt:
        future: asyncio.Future[Attempt] = asyncio.get_running_loop().create_future()
        self._open[item.evaluation.id] = item, future
        self._waiting.append(item)
        self._wake()
        try:
            return await future
        finally:
            self._open.pop(item.evaluation.id, None)

    def next(self) -> EvalInput | None:
        """The next input for a worker, or None."""
        return self._waiting.pop(0) if self._waiting else None

    def answer(self, result: Result) -> bool:
        """Pass a worker's answer to its caller; False when it does not belong to a dry run."""
        item, future = self._open.get(result.eval_id, (None, None))
        if item is None or future is None:
            return False
        if future.done():
            return True
        if result.resync:
            # the worker's fleet was out of date; the same input is sent again with a full one
            self._waiting.append(item)
        elif result.attempt is not None:
            future.set_result(result.attempt)
        else:
            future.set_exception(
                Unavailable(f"the dry run failed, try again: {result.error}", retry_after_s=1)
            )
        return True

    def lose(self, eval_ids: Iterable[str], why: str) -> None:
        """Fail the dry runs with these ids, because their worker has ended."""
        for id_ in eval_ids:
            _, future = self._open.get(id_, (None, None))
            if future is not None and not future.done():
                future.set_exception(Unavailable(f"the dry run was lost: {why}", retry_after_s=1))

    def close(self) -> None:
        """Fail all open dry runs."""
        self.lose(list(self._open), "the server is shutting down, or is no longer the leader")
