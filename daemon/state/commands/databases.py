"""Commands about replicated databases. Pure."""

from typing import ClassVar

from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.storage.database import Change, Database, Handover
from daemon.model.storage.wal_archive import Archive
from daemon.state.commands.base import Command


class DatabaseCreate(Command, frozen=True, kw_only=True):
    """Store the record of a group, unless it has one."""

    since: ClassVar[int] = 7

    database: Database


class DatabaseChange(Command, frozen=True, kw_only=True):
    """Make a member's change of the store. The result is a Conflict if it is refused."""

    since: ClassVar[int] = 7

    key: str
    member: str
    change: Change
    evaluations: tuple[Evaluation, ...] = ()


class DatabaseHandover(Command, frozen=True, kw_only=True):
    """Ask the members for another leader, if the lock is still as it was at `leader_index`."""

    since: ClassVar[int] = 7

    key: str
    handover: Handover
    leader_index: int = 0


class DatabaseArchive(Command, frozen=True, kw_only=True):
    """Store how far the archive is, unless another line has begun."""

    since: ClassVar[int] = 7

    key: str
    archive: Archive


class StandbyRetire(Command, frozen=True, kw_only=True):
    """Stop a standby, and keep its volume as a superseded copy."""

    since: ClassVar[int] = 7

    key: str
    member: str
    evaluations: tuple[Evaluation, ...] = ()


class DatabaseRemove(Command, frozen=True, kw_only=True):
    """Retire all standbys, and remove the record, unless its group wants it again."""

    since: ClassVar[int] = 7

    key: str
