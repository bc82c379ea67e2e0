"""Does blocking work for many callers at once, where one large step costs far less than many small ones.

Theory: callers queue for a lock. The one that has it works in a thread, for itself and for those behind it. So a single
caller never waits for company, a crowd takes one thread only, and no task is needed that somebody would have to own.
"""

import asyncio
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from itertools import islice

from daemon.aio.threads import in_thread


class Batches[Item, Result]:
    """One kind of work. Kinds that share a `lock` never run at the same time.

    `work` returns one result for each item. When it raises, it is called again for each item alone, so that only the
    caller whose item is at fault gets the error. It must therefore be idempotent.
    """

    def __init__(
        self, work: Callable[[Sequence[Item]], Sequence[Result]], lock: asyncio.Lock, *, most: int
    ) -> None:
        self._work = work
        self._lock = lock
        self._most = most
        self._waiting: dict[Future[Result], Item] = {}

    async def do(self, item: Item) -> Result:
        """The result for this item. Raises: what the work raises for it."""
        outcome: Future[Result] = Future()
        self._waiting[outcome] = item
        try:
            async with self._lock:
                while not outcome.done():
                    first = list(islice(self._waiting, self._most))
                    await in_thread(self._settle, {each: self._waiting.pop(each) for each in first})
        finally:
            self._waiting.pop(outcome, None)
        return outcome.result()

    def _settle(self, batch: dict[Future[Result], Item]) -> None:
        try:
            results = list(zip(batch, self._work(list(batch.values())), strict=True))
        except Exception as error:
            for outcome, item in batch.items():
                if len(batch) == 1:
                    outcome.set_exception(error)
                else:
                    self._settle({outcome: item})
        else:
            for outcome, result in results:
                outcome.set_result(result)
