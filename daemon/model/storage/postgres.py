"""The `postgres` block of a group. Pure."""

from daemon.model.base import Wire

STANDBY_MAX = 4


class Postgres(Wire, frozen=True, kw_only=True):
    """The group's main task is a PostgreSQL server, with so many standbys."""

    standby: int = 0
    #: without a standby, commits wait.
    strict: bool = False

    @property
    def instances(self) -> int:
        return 1 + self.standby
