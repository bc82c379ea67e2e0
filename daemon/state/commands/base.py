"""Command: the base of all entries of the replicated log, and the version of their format. Pure.

While a cluster is upgraded, servers of two versions read the same log. The cluster's feature level is the newest schema
that all of them can read. Nothing that needs a later schema is written before all servers can read it. So these changes
are safe: a new command, with its level as `since`; a new field of any struct, with its level in the struct's `newer`
and a default that is empty and means "as before" (daemon/model/levels.py).
"""

from typing import ClassVar

from daemon.model.base import Strict
from daemon.model.levels import LEVEL, OLDEST_LEVEL, newest_level
from daemon.model.write import WriteId

#: the newest schema that this version reads.
SCHEMA = LEVEL
#: more entries than a lost cluster can have written since a backup, or since its last contact with a surviving server.
#: When a state replaces another, indexes jump ahead by this number, so that no client of the lost cluster sees them go
#: back.
LEAP = 1_000_000_000


class Command(Strict, frozen=True, kw_only=True, tag_field="Kind", tag=True):
    """Base of all commands. `time_ns` is the cluster's time (daemon/server/clock.py)."""

    #: the first schema that has this command.
    since: ClassVar[int] = 1
    #: its parts were decoded from a worker's answer, so a second decoding before the log would find nothing.
    is_decoded: ClassVar[bool] = False

    time_ns: int
    #: identity of the client's write that led to this command.
    write_id: WriteId | None = None

    @property
    def leap(self) -> int:
        """How far indexes jump ahead with this entry."""
        return 0


def level_of(command: Command) -> int:
    """The first schema that can read a command as it is. What older schemas lack is not marked."""
    return max(OLDEST_LEVEL, command.since, newest_level(command))
