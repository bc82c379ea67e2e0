"""What the volumes of a node need from the rest of its agent."""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import Any, Protocol

from daemon.model.errors import Conflict
from daemon.model.storage.volume import DynamicVolume, VolumeKind
from daemon.node.config import NodeConfig
from daemon.node.disk.layout import AllocLayout
from daemon.node.drivers.remote import RemoteDriver
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort
from daemon.node.runner.taskconfig import Placed


class User(Protocol):
    """The runner of an allocation."""

    placed: Placed
    layout: AllocLayout
    done: asyncio.Event

    @property
    def is_leaving(self) -> bool: ...

    def running(self, task: str) -> tuple[Any, str]:
        """The runner of a running task, and the driver's id for it. Raises: NotFound, Conflict."""

    async def check_space(self) -> None: ...

    async def images(self) -> dict[str, tuple[str, ...]]: ...

    async def check_replaceable(self) -> None: ...

    @property
    def runs_prestart_task(self) -> bool: ...

    @property
    def killed_writers(self) -> list[str]: ...

    def can_pause(self, *, is_move: bool) -> bool: ...

    def pause(self, key: str, *, starts_over: bool) -> None: ...

    def is_paused_by(self, key: str) -> bool: ...

    @property
    def live_attempts(self) -> dict[str, int]: ...

    @property
    def is_in_transition(self) -> bool: ...

    @property
    def is_frozen(self) -> bool: ...

    def note_freeze(self, thaw: Callable[[], None]) -> None: ...

    def note_thaw(self) -> None: ...


class Order(Protocol):
    """Keeps the order of `depends_on` among users."""

    def first_to_stop(self, runners: Sequence[Any]) -> Sequence[User]: ...

    def colocated_with(self, runners: Sequence[Any]) -> Sequence[User]: ...

    def scheduled_runs_of(self, runners: Sequence[Any]) -> Sequence[User]: ...

    def hold_runs(self, runners: Sequence[Any], key: str) -> None: ...

    def paused_with(self, runners: Sequence[Any], *, is_move: bool) -> Sequence[User]: ...

    def resume_paused(self, runners: Sequence[Any], key: str) -> None: ...


@dataclass(frozen=True)
class Site:
    """One for each node agent."""

    config: NodeConfig
    identity: Identity
    server: ServerPort
    #: the allocations of this node that have a volume and have not ended.
    users: Callable[[DynamicVolume], Sequence[User]]
    order: Order
    #: Raises: DriverError.
    driver: Callable[[str], RemoteDriver]
    #: all allocations of this node.
    allocations: Callable[[], Iterable[User]]
    pause_numbers: Iterator[int] = field(default_factory=count)
    #: few pages are on their way here at a time, so that the responses to heartbeats do not wait behind many.
    pages: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(3))
    backups: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(2))

    @property
    def stills(self) -> Path:
        """Where backups keep their local copies."""
        return self.config.state_path / "stills"

    def users_of(self, volumes: Sequence[DynamicVolume]) -> list[User]:
        return list(dict.fromkeys(user for volume in volumes for user in self.users(volume)))

    def users_to_hold(self, volume: DynamicVolume) -> list[User]:
        """Those that a backup may freeze or stop. An instance of a database would lose its lock. Raises: Conflict."""
        users = self.users(volume)
        others = [user for user in users if user.placed.group.postgres is None]
        if len(others) < len(users) and volume.kind is not VolumeKind.ANONYMOUS:
            raise Conflict(f'the database in volume "{volume.name}" has started; try again', interrupted=True)
        return others
