"""The `postgres` block of a group. Pure."""

from daemon.model.base import Wire


class Postgres(Wire, frozen=True, kw_only=True):
    """The group's first task is a PostgreSQL server, with so many standbys."""

    standby: int = 0
    #: without a standby, commits wait.
    strict: bool = False
