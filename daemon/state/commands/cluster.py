"""Commands about the cluster itself: its id, its servers, what they can read, and its clock. Pure."""

from typing import ClassVar

from daemon.model.autopilot import AutopilotConfig
from daemon.model.patching import Patching
from daemon.model.server import AuthorityRecord, ServerRecord
from daemon.state.commands.base import LEAP, Command


class Noop(Command, frozen=True, kw_only=True):
    """Does nothing, but commits the entries before it."""


class PatchingPut(Command, frozen=True, kw_only=True):
    """Store the record of `cluster patch`, or with None remove it."""

    since: ClassVar[int] = 7

    run: Patching | None = None


class EntryDiscard(Command, frozen=True, kw_only=True):
    """An earlier entry, which the leader could not apply, counts as a `Noop` (daemon/consensus/discards.py)."""

    since: ClassVar[int] = 7

    #: its place in the log.
    index: int


class ClusterInit(Command, frozen=True, kw_only=True):
    """Starts a cluster, or continues one under a new id after its quorum was lost for good."""

    cluster_id: str
    #: its first servers.
    servers: tuple[ServerRecord, ...] = ()
    #: the cluster that this one replaces; "" for a new one.
    replaces: str = ""

    @property
    def leap(self) -> int:
        """This server does not know how many entries the lost servers have acknowledged, so indexes jump ahead."""
        return LEAP if self.replaces else 0


class MembersSet(Command, frozen=True, kw_only=True):
    """The members of the consensus have changed. Applied for the log's own entries, never proposed as a command."""

    #: opaque here; the consensus reads it.
    members: bytes


class ServerUpsert(Command, frozen=True, kw_only=True):
    """A server's record of itself: version, addresses and so on."""

    server: ServerRecord


class ServersForget(Command, frozen=True, kw_only=True):
    """These servers are no longer members."""

    ids: tuple[str, ...]


class FeatureLevelSet(Command, frozen=True, kw_only=True):
    """All servers can read entries up to this schema from now on; it never goes back."""

    level: int


class AutopilotConfigSet(Command, frozen=True, kw_only=True):
    """Replace the settings of the autopilot. `check_index`: the modify index that must be current (0: never set)."""

    config: AutopilotConfig
    check_index: int | None = None


class RestorePart(Command, frozen=True, kw_only=True):
    """A part of a backup that will replace the state; `offset` 0 is the first part."""

    restore_id: str
    offset: int
    data: bytes


class RestoreEnd(Command, frozen=True, kw_only=True):
    """The end of a restore: the parts become the state from here on. If it is not complete, they are dropped."""

    restore_id: str
    is_complete: bool
    is_rehearsal: bool = False
    rehearsed_jobs: tuple[tuple[str, str], ...] = ()
    revives_tokens: bool = False


class Collect(Command, frozen=True, kw_only=True):
    """Garbage collection: delete what is listed. An id that no longer exists is not an error."""

    evals: tuple[str, ...] = ()
    allocs: tuple[str, ...] = ()
    jobs: tuple[tuple[str, str], ...] = ()
    nodes: tuple[str, ...] = ()
    deployments: tuple[str, ...] = ()
    #: the jobs whose histories have expired failures.
    failures: tuple[tuple[str, str], ...] = ()
    #: the jobs whose archived logs have all expired.
    expired_logs: tuple[tuple[str, str], ...] = ()
    #: collected jobs that a user purges.
    purged_logs: tuple[tuple[str, str], ...] = ()


class AuthoritySet(Command, frozen=True, kw_only=True):
    """Remember the cluster of the authoritative region. None: accept whichever cluster responds next."""

    authority: AuthorityRecord | None = None


class CalendarStep(Command, frozen=True, kw_only=True):
    """From `from_ns` of the cluster's time on, the time of day is `ahead_ns` ahead of it."""

    from_ns: int
    ahead_ns: int


class LaunchesReplan(Command, frozen=True, kw_only=True):
    """The time of day was set back: these periodic jobs have new due times, computed from `day_ns` on."""

    day_ns: int
    #: (namespace, job id, when it is due next).
    jobs: tuple[tuple[str, str, int], ...]
