"""Brings the stills of a backup to one moment, together with the other nodes that have volumes of it.

Theory: in each attempt the nodes meet at the leader three times: when they are ready, when they have frozen, and when
they have their result. None thaws before all have frozen, so there is an instant that all stills show.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial

from daemon.aio.futures import all_or_cancel
from daemon.aio.threads import in_thread
from daemon.api.volume_data import FreezeVerdict, Meeting
from daemon.model.base import NS_PER_S
from daemon.model.storage.volume import DynamicVolume
from daemon.node.volumes.freeze import Freeze, NotFrozen
from daemon.node.volumes.pause import Volumes
from daemon.node.volumes.site import Site
from daemon.node.volumes.still import Interrupted, Still

log = logging.getLogger("encamp.volumes")

_ATTEMPTS = 3
#: the tasks catch up with their requests between two attempts.
_REST_S = 3.0
#: how long an attempt waits for a task that is starting, or for a prestart task, which may be a migration.
_CALM_S = 600.0
_POLL_S = 0.2
#: takes the attempt, the meeting, and this node's problem or "". Returns when all nodes have come.
Meet = Callable[[int, Meeting, str], Awaitable[FreezeVerdict]]


async def in_pass(work: Callable[[Callable[[], bool]], None], freeze: Freeze | None = None) -> None:
    """Run a pass over a still in a thread, until the caller is cancelled or the freeze is over. Raises: NotFrozen."""
    caller = asyncio.current_task()
    assert caller is not None

    def goes_on() -> bool:
        return not caller.cancelling() and (freeze is None or time.monotonic() < freeze.until_s)

    try:
        await in_thread(work, goes_on)
    except Interrupted:
        if freeze is not None and not freeze.lasted_s:
            raise NotFrozen(
                f"the last changes were not copied within the `max_freeze` of {freeze.limit_s:g} s"
            ) from None
        raise NotFrozen("a task was started or stopped during the freeze") from None
    except OSError as error:
        raise NotFrozen(f"the changing files cannot be copied: {error}") from None


class Moment:
    """For one backup on this node."""

    def __init__(
        self,
        site: Site,
        volumes: Volumes,
        records: Sequence[DynamicVolume],
        stills: Sequence[Still],
        meet: Meet,
        max_freeze_ns: int,
    ) -> None:
        self._site = site
        self._volumes = volumes
        self._records = records
        self._stills = stills
        self._meet = meet
        self._limit_s = max_freeze_ns / NS_PER_S

    async def capture(self) -> FreezeVerdict:
        """Raises: NotFrozen, if no attempt has succeeded; EncampError."""
        for attempt in range(_ATTEMPTS):
            await asyncio.sleep(_REST_S if attempt else 0)
            await self._await_calm()
            await self._update(None)
            ready = await self._meet(attempt, Meeting.READY, "")
            problem = ready.problem or await self._try(attempt, is_alone=ready.is_alone)
            verdict = await self._meet(attempt, Meeting.DONE, problem)
            if not verdict.problem:
                return verdict
        raise NotFrozen(f"{verdict.problem} ({_ATTEMPTS} attempts)")

    async def _await_calm(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(_CALM_S):
                while self._is_busy():  # noqa: ASYNC110 - rare, as in a pause
                    await asyncio.sleep(_POLL_S)

    def _is_busy(self) -> bool:
        users = self._site.users_of(self._records)
        return any(user.is_in_transition or user.runs_prestart_task or user.is_frozen for user in users)

    async def _update(self, freeze: Freeze | None) -> None:
        passes = (partial(still.update, is_frozen=freeze is not None) for still in self._stills)
        await all_or_cancel(in_pass(work, freeze) for work in passes)

    async def _try(self, attempt: int, *, is_alone: bool) -> str:
        """Freeze, copy the last changes, and thaw. Returns why the stills do not count, or ""."""
        if any(user.runs_prestart_task for user in self._site.users_of(self._records)):
            return "a prestart task is running"
        pause = self._volumes.new_pause(self._records)
        pause.keep_out()
        try:
            freeze = Freeze(self._site, self._records, self._limit_s)
            async with freeze.prepared():
                await freeze.begin()
                waits = [] if is_alone else [self._await_others(attempt, freeze)]
                await all_or_cancel([self._update(freeze), *waits])
                freeze.require_held()
        except (NotFrozen, OSError) as error:
            return str(error)
        finally:
            pause.end()
        for record in self._records[:1]:
            log.info("volume %s: its tasks were frozen for %.3f s", record.name, freeze.lasted_s)
        return ""

    async def _await_others(self, attempt: int, freeze: Freeze) -> None:
        """Raises: NotFrozen."""
        try:
            async with asyncio.timeout(freeze.until_s - time.monotonic()):
                verdict = await self._meet(attempt, Meeting.FROZEN, "")
        except TimeoutError:
            raise NotFrozen("the other nodes of the backup did not freeze in time") from None
        if verdict.problem:
            raise NotFrozen(verdict.problem)
