"""Stops the tasks that use some volumes inside their allocations, and starts them again.

Theory: an allocation keeps its room, quota, ports and files, so nothing can keep it from running again. A pause exists
only in memory, and the next agent starts the tasks. A move or restore therefore also stores that its volume is offline
(manager.py).
"""

import asyncio
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Protocol

from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict
from daemon.model.storage.volume import DynamicVolume
from daemon.node.volumes.site import Site, User

#: for poststop tasks, and for batch jobs.
POSTSTOP_S = 300.0
BATCH_S = 3600.0
#: for a scheduled run that only needs the users. A backup matters more than a run that hangs.
_SCHEDULED_RUN_S = 1800.0
_POLL_S = 0.05
_TASK_STOP_ADVICE = "raise its kill_timeout, or set the kill_signal that it expects"
_SERVICE_STOP_ADVICE = (
    "raise its stop_grace_period, set the stop_signal that it expects, "
    "or add `init: true` if it ignores signals"
)


async def await_batch_jobs(
    site: Site, volumes: Sequence[DynamicVolume], *, with_one_offs: bool = False
) -> None:
    """Wait for the users that end by themselves. Raises: Conflict.

    One-off runs count only `with_one_offs`, which is for a step in which the servers stop them.
    """

    def awaited() -> list[User]:
        users = (user for user in site.users_of(volumes) if with_one_offs or not user.placed.job.is_one_off)
        return [user for user in users if user.placed.is_batch]

    await _await_scheduled_runs(site, volumes)
    try:
        async with asyncio.timeout(BATCH_S):
            while users := awaited():
                await users[0].done.wait()
    except TimeoutError:
        raise _too_slow(users[0], BATCH_S) from None


async def _await_scheduled_runs(site: Site, volumes: Sequence[DynamicVolume]) -> None:
    """A nightly command needs its job's database, although it does not mount that volume."""
    with suppress(TimeoutError):
        async with asyncio.timeout(_SCHEDULED_RUN_S):
            for run in site.order.scheduled_runs_of(site.users_of(volumes)):
                await run.done.wait()


async def check_replaceable(site: Site, volumes: Sequence[DynamicVolume]) -> None:
    """Raises Conflict, if an allocation that leaves the node with the volumes could not start anew."""
    users = site.users_of(volumes)
    for user in (*users, *site.order.colocated_with(users)):
        await user.check_replaceable()


def _stop_limit_s(users: Sequence[User]) -> float:
    return POSTSTOP_S + sum(user.placed.group.stop_limit_ns for user in users) / NS_PER_S


def _too_slow(user: User, limit_s: float) -> Conflict:
    return Conflict(
        f'job "{user.placed.job.id}" did not finish within {limit_s:.0f} s; stop it, and try again'
    )


class Pause:
    """While `is_complete`, no task that uses the volumes runs, and the manager lets none start."""

    def __init__(self, site: Site, volumes: Sequence[DynamicVolume], *, is_complete: bool = False) -> None:
        self.is_complete = is_complete
        self.is_over = asyncio.Event()
        self._site = site
        self._volumes = volumes
        self._key = str(next(site.pause_numbers))
        self._users: list[User] = []
        self._is_backup = False

    async def begin(self, *, starts_over: bool = False, is_move: bool = False) -> None:
        """Pause the users in the order of their dependencies, and return when all have stopped.

        `starts_over`: completed tasks run again afterwards, because their work is undone. Raises: Conflict.
        """
        self._is_backup = not (starts_over or is_move)
        self._site.order.hold_runs(self._allocs_to_pause(is_move), self._key)
        await await_batch_jobs(self._site, self._volumes, with_one_offs=starts_over or is_move)
        if not starts_over:
            await self._await_prestart_tasks()
        if is_move:
            await check_replaceable(self._site, self._volumes)
        else:
            for user in self._allocs_to_pause(is_move):
                await user.check_space()
        now_s = asyncio.get_running_loop().time
        limit_s = _stop_limit_s(self._allocs_to_pause(is_move))
        until_s = now_s() + limit_s
        while active := [user for user in self._allocs_to_pause(is_move) if not user.is_paused_by(self._key)]:
            if now_s() > until_s:
                raise _too_slow(active[0], limit_s)
            for user in self._site.order.first_to_stop(active):
                if user not in self._users and user.can_pause(is_move=is_move):
                    self._users.append(user)
                    user.pause(self._key, starts_over=starts_over)
            await asyncio.sleep(_POLL_S)
        self.is_complete = True

    def keep_out(self) -> None:
        """In place of `begin`, for a freeze: stop no task, but let none start."""
        self.is_complete = True

    async def _await_prestart_tasks(self) -> None:
        """Wait until no user runs a prestart task. Raises: Conflict.

        Such a task, e.g. a database migration, would leave its work half done if it were killed. It may need the other
        users, so none of them is paused before it has ended.
        """
        now_s = asyncio.get_running_loop().time
        until_s = now_s() + BATCH_S
        while busy := [user for user in self._site.users_of(self._volumes) if user.runs_prestart_task]:
            if now_s() > until_s:
                raise _too_slow(busy[0], BATCH_S)
            await asyncio.sleep(_POLL_S)

    def _allocs_to_pause(self, is_move: bool) -> list[User]:
        """The users of the volumes, and the allocations that pause together with them."""
        users_of = self._site.users_to_hold if self._is_backup else self._site.users
        found = dict.fromkeys(user for volume in self._volumes for user in users_of(volume))
        users = [user for user in found if not user.placed.job.is_one_off]
        companions = self._site.order.paused_with(users, is_move=is_move)
        if self._is_backup:
            companions = [user for user in companions if user.placed.group.postgres is None]
        return users + [user for user in companions if user.can_pause(is_move=is_move)]

    @property
    def kills(self) -> list[str]:
        """A warning for each task that had not ended by itself."""
        return [
            f'task "{name}" of job "{user.placed.job.id}" had to be killed, so it may not have saved all its data; '
            + (_SERVICE_STOP_ADVICE if user.placed.job.is_project else _TASK_STOP_ADVICE)
            for user in self._users
            for name in user.killed_writers
        ]

    def end(self, ended_job: str = "") -> None:
        """Let the tasks start again, except those of a job whose allocations the servers have ended. Idempotent."""
        self.is_complete = False
        self.is_over.set()
        users, self._users = self._users, []
        self._site.order.resume_paused([user for user in users if user.placed.job.id != ended_job], self._key)


class Volumes(Protocol):
    """What steps need from the manager."""

    def record(self, storage_id: str) -> DynamicVolume: ...

    def named(self, namespace: str, name: str) -> DynamicVolume | None: ...

    def project_folder(self, copy: DynamicVolume) -> str: ...

    async def path(self, storage_id: str) -> str: ...

    def new_pause(self, records: Sequence[DynamicVolume]) -> Pause: ...

    async def take_offline(self, storage_id: str) -> list[str]: ...

    async def swap(self, storage_id: str, written: Collection[str], *, is_trial: bool) -> tuple[str, ...]: ...
