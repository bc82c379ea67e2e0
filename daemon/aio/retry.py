"""The only helper for retries: jittered exponential backoff, and a limit of attempts."""

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable

log = logging.getLogger("encamp.retry")


def backoff_s(attempt: int, *, first_s: float, max_s: float, random_: random.Random) -> float:
    """Seconds to wait after failed attempt number `attempt` (from 1): 50-100% of the exponential delay, at random."""
    base = min(max_s, first_s * 2.0 ** min(attempt - 1, 30))
    return base * (0.5 + 0.5 * random_.random())


async def retry[T](
    what: str,
    work: Callable[[], Awaitable[T]],
    *,
    on: tuple[type[BaseException], ...],
    first_s: float = 0.1,
    max_s: float = 5.0,
    attempts: int | None = None,
    random_: random.Random | None = None,
) -> T:
    """Call `work` until it succeeds, with a wait between attempts. `attempts` None: no limit (the caller may cancel).

    Raises: the last error after the last attempt; any error that is not in `on`, at once.
    """
    random_ = random_ or random.Random()
    attempt = 0
    while True:
        attempt += 1
        try:
            return await work()
        except on as error:
            if attempts is not None and attempt >= attempts:
                raise
            wait_s = backoff_s(attempt, first_s=first_s, max_s=max_s, random_=random_)
            log.warning("%s failed (try %d): %s; retrying in %.1f s", what, attempt, error, wait_s)
            await asyncio.sleep(wait_s)
