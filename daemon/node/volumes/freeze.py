"""Holds the tasks that write some volumes still for a moment, without a signal or a restart.

Theory: a frozen task cannot help itself, so three things end a freeze: this agent; a guard process, at the deadline or
when the agent has died; and the next agent, from a record. Whatever else the node wants of such a task, a stop above
all, ends the freeze first. So what was read counts only if the freeze is still held afterwards.
"""

import asyncio
import json
import os
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path

from daemon.aio.threads import in_thread
from daemon.model.errors import Conflict, EncampError
from daemon.model.storage.path_mounts import written_subpaths
from daemon.model.storage.volume import DynamicVolume, VolumeKind
from daemon.node.volumes.site import Site, User
from plugins.cgroups import freezer
from plugins.driver import DriverError
from plugins.python_command import python_command

_GUARD_START_S = 30.0
_POLL_S = 0.005
_RECORDS = "frozen"


class NotFrozen(Conflict):
    """No copy of one moment was made. Another attempt may succeed, and so may a stop."""


def thaw_recorded(state_path: Path) -> None:
    """End the freezes of an earlier agent. Blocking."""
    for record in (state_path / _RECORDS).glob("*"):
        # a record is whole before its freeze begins
        with suppress(OSError, ValueError):
            freezer.thaw(json.loads(record.read_bytes()))
        with suppress(OSError):
            record.unlink()


def _write_record(record: Path, cgroups: Sequence[str]) -> None:
    """It needs no sync, because a reboot ends every freeze."""
    record.parent.mkdir(exist_ok=True)
    record.write_text(json.dumps(cgroups))


def _writers(site: Site, volumes: Sequence[DynamicVolume]) -> set[User]:
    return {
        user
        for volume in volumes
        for user in site.users_to_hold(volume)
        if volume.kind is VolumeKind.ANONYMOUS or written_subpaths(user.placed.group, volume)
    }


async def _cgroups_of(user: User, task: str) -> list[str]:
    """Raises: NotFrozen."""
    try:
        runner, task_id = user.running(task)
        return list(await runner.driver().cgroups_to_freeze(task_id))
    except (DriverError, EncampError, TimeoutError) as error:
        raise NotFrozen(f'task "{task}" of job "{user.placed.job.id}" cannot be frozen: {error}') from None


async def require_freezable(site: Site, volumes: Sequence[DynamicVolume]) -> None:
    """Raises NotFrozen for a task that runs steadily, and cannot be frozen. That spares a backup its first pass."""
    for user in _writers(site, volumes):
        attempts = user.live_attempts
        try:
            for task in () if user.is_in_transition else attempts:
                await _cgroups_of(user, task)
        except NotFrozen:
            if user.live_attempts == attempts and not user.is_in_transition:
                raise


class Freeze:
    """One attempt. Use `prepared`, which owns its guard and its record."""

    def __init__(self, site: Site, volumes: Sequence[DynamicVolume], limit_s: float) -> None:
        self._site = site
        self._volumes = volumes
        self.limit_s = limit_s
        self._attempts = self._live_attempts()
        self._cgroups: list[str] = []
        self._frozen: list[User] = []
        #: on the monotonic clock, and before the guard's deadline.
        self.until_s = 0.0
        #: how long the tasks have stood still, once it has ended.
        self.lasted_s = 0.0
        self._began_s = 0.0

    def _live_attempts(self) -> dict[User, dict[str, int]]:
        """Raises: NotFrozen, while a task may be running whose cgroup is not known yet."""
        writers = _writers(self._site, self._volumes)
        for user in writers:
            if user.is_in_transition:
                raise NotFrozen(f'a task of job "{user.placed.job.id}" was starting or ending')
        return {user: user.live_attempts for user in writers if user.live_attempts}

    @asynccontextmanager
    async def prepared(self) -> AsyncIterator[None]:
        """The time runs from here, and the tasks are thawed when the block ends. Raises: NotFrozen, OSError."""
        for user, tasks in self._attempts.items():
            for task in tasks:
                self._cgroups += await _cgroups_of(user, task)
        async with AsyncExitStack() as stack:
            if self._cgroups:
                await stack.enter_async_context(_recorded(self._site.config.state_path, self._cgroups))
            self.until_s = time.monotonic() + self.limit_s
            if self._cgroups:
                await stack.enter_async_context(_guarded(self._cgroups, self.limit_s))
            stack.callback(self.end)
            yield

    async def begin(self) -> None:
        """Return when no process of the writers runs any more. Raises: NotFrozen."""
        if any(user.is_frozen for user in self._attempts):
            raise NotFrozen("another backup has frozen the same tasks")
        self._began_s = time.monotonic()
        self._frozen = list(self._attempts)
        for user in self._frozen:
            user.note_freeze(self.end)
        try:
            while self._is_in_time() and not self._all_stand_still():  # noqa: ASYNC110 - the kernel has no event
                await asyncio.sleep(_POLL_S)
        except OSError as error:
            raise NotFrozen(f"a task has ended, or cannot be frozen: {error}") from None
        self.require_held()

    def _all_stand_still(self) -> bool:
        answers = [freezer.freeze(cgroup) for cgroup in self._cgroups]
        return all(answers)

    def _is_in_time(self) -> bool:
        return time.monotonic() < self.until_s

    def require_held(self) -> None:
        """Raises: NotFrozen, unless nothing has written to the volumes since `begin`."""
        is_held = all(map(freezer.is_held, self._cgroups))
        if self.lasted_s or self._live_attempts() != self._attempts:
            raise NotFrozen("a task was started or stopped during the freeze")
        if not self._is_in_time():
            raise NotFrozen(f"the freeze has reached its `max_freeze` of {self.limit_s:g} s")
        if not is_held:
            raise NotFrozen("another program has thawed a task")

    def end(self) -> None:
        """Thaw. Idempotent."""
        frozen, self._frozen = self._frozen, []
        self.until_s = 0.0
        if frozen:
            freezer.thaw(self._cgroups)
            self.lasted_s = time.monotonic() - self._began_s
        for user in frozen:
            user.note_thaw()


@asynccontextmanager
async def _recorded(state_path: Path, cgroups: Sequence[str]) -> AsyncIterator[None]:
    """Raises: OSError."""
    record = state_path / _RECORDS / os.urandom(8).hex()
    try:
        await in_thread(_write_record, record, cgroups)
        yield
    finally:
        await in_thread(record.unlink, missing_ok=True)


@asynccontextmanager
async def _guarded(cgroups: Sequence[str], limit_s: float) -> AsyncIterator[None]:
    """Raises: NotFrozen, OSError."""
    pipe = asyncio.subprocess.PIPE
    command = python_command("plugins.cgroups.freezer", str(limit_s), *cgroups)
    guard = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, start_new_session=True)
    assert guard.stdout is not None
    try:
        line = b""
        with suppress(TimeoutError):
            line = await asyncio.wait_for(guard.stdout.readline(), _GUARD_START_S)
        if not line:
            raise NotFrozen("the process that guards a freeze has not started")
        yield
    finally:
        # it must not thaw a later freeze
        with suppress(ProcessLookupError):
            guard.kill()
        await guard.communicate()
