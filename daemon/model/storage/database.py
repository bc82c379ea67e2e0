"""The record of a replicated PostgreSQL database, which is the store of its Patroni. Pure.

Theory: Patroni decides who leads, and this record only remembers it. A member is named after the directory with its
data, so what is known about one copy is never taken for another. The servers refuse what a correct Patroni would not
ask for: that somebody leads who may lack a commit, or that somebody else says who has them all.
"""

from enum import StrEnum

from msgspec.structs import replace

from daemon.model.base import Wire
from daemon.model.security.acl import Sealed
from daemon.model.storage.wal_archive import Archive

#: the leader's lock, and the entry of a member, end so long after their last renewal.
LEASE_S = 14.0
#: in the task's secrets directory.
SOCKET = "postgres.sock"


class Activity(StrEnum):
    """What a member does."""

    STOPPED = "stopped"
    CLONING = "cloning"
    #: it runs read-only, and gets nothing from the primary.
    WAITING = "waiting"
    STREAMING = "streaming"
    WRITING = "writing"
    #: its data has gone another way than the primary's. It waits for an empty volume.
    DIVERGED = "diverged"


#: those of a standby whose server runs.
FOLLOWING = (Activity.WAITING, Activity.STREAMING)


class Member(Wire, frozen=True, kw_only=True):
    """One instance, as it last described itself."""

    activity: Activity = Activity.STOPPED
    timeline: int = 0
    #: its disk has no room for more of the log.
    is_full: bool = False
    #: no standby has these.
    has_unlogged_rows: bool = False
    #: Patroni's own description, as JSON, without the positions in the log.
    details: str = ""


class Sync(Wire, frozen=True, kw_only=True):
    """The members that have every acknowledged commit."""

    leader: str = ""
    standbys: tuple[str, ...] = ()
    index: int = 0


class Handover(Wire, frozen=True, kw_only=True):
    """The servers' request for another leader. Without `leader`, the candidate may lack commits."""

    leader: str = ""
    candidate: str = ""
    index: int = 0


class Store(Wire, frozen=True, kw_only=True):
    """What the members share. Each `index` is that of the log entry that has written the part."""

    #: PostgreSQL's identifier of the data. None: there is none yet; "": it is being created.
    system_id: str | None = None
    #: the version of PostgreSQL that has written it.
    major: str = ""
    #: the holder of the lock.
    leader: str = ""
    leader_index: int = 0
    #: the last holder or, before the first, the member with the original volume. Clients are led there.
    primary: str = ""
    sync: Sync = Sync()
    handover: Handover = Handover()
    members: dict[str, Member] = {}
    #: Patroni's other keys.
    notes: dict[str, str] = {}

    def activity(self, member: str) -> Activity:
        return self.members[member].activity if member in self.members else Activity.STOPPED

    @property
    def is_writable(self) -> bool:
        return self.activity(self.leader) is Activity.WRITING

    @property
    def is_cloning(self) -> bool:
        return any(member.activity is Activity.CLONING for member in self.members.values())

    @property
    def successors(self) -> list[str]:
        """The standbys that could take over now without a loss."""
        recorded = self.sync.standbys if self.sync.leader == self.leader else ()
        streaming = (member for member in recorded if self.activity(member) is Activity.STREAMING)
        return [member for member in streaming if not self.is_full(member)]

    def is_full(self, member: str) -> bool:
        return member in self.members and self.members[member].is_full

    def must_yield(self, member: str) -> bool:
        """Whether its disk is full, while another with room and every commit runs.

        A full primary crashes again and again. Patroni would restart it, and drop its standby from the record.
        """
        running = (name for name in self.members if self.activity(name) in FOLLOWING)
        return self.is_full(member) and any(self.is_safe(name) and not self.is_full(name) for name in running)

    def is_safe(self, member: str) -> bool:
        """Whether it has every acknowledged commit."""
        return member in (self.sync.leader or self.primary, *self.sync.standbys)


class Database(Wire, frozen=True, kw_only=True):
    """The record of one group with a `postgres` block."""

    namespace: str
    job_id: str
    group: str
    #: the name that the volumes of all members have.
    volume: str
    #: the password of encamp's roles in it.
    secret: Sealed | None = None
    store: Store = Store()
    archive: Archive = Archive()
    #: since when its present primary takes writes.
    writable_since_ns: int = 0
    #: when a member last ended a copy of the primary's data.
    cloned_ns: int = 0
    modify_index: int = 0

    @property
    def key(self) -> str:
        return database_key(self.namespace, self.job_id, self.group)

    def cloning_until_ns(self, now_ns: int) -> int:
        """A copy takes as long as the data is large, so no deadline of a release begins earlier."""
        return now_ns if self.store.is_cloning else self.cloned_ns


def database_key(namespace: str, job_id: str, group: str) -> str:
    return f"{namespace}\0{job_id}\0{group}"


class Acquire(Wire, frozen=True, kw_only=True, tag=True):
    """Take the lock."""


class Renew(Wire, frozen=True, kw_only=True, tag=True):
    """Keep the lock."""


class Release(Wire, frozen=True, kw_only=True, tag=True):
    """Give the lock up."""


class Leave(Wire, frozen=True, kw_only=True, tag=True):
    """Remove the own entry, and give the lock up."""


class Describe(Wire, frozen=True, kw_only=True, tag=True):
    """Write the own entry."""

    member: Member


class Initialize(Wire, frozen=True, kw_only=True, tag=True):
    """Say which data the database has."""

    system_id: str | None = None
    major: str = ""


class SetSync(Wire, frozen=True, kw_only=True, tag=True):
    """Write the record, if it still has the index that this one has."""

    sync: Sync


class EndHandover(Wire, frozen=True, kw_only=True, tag=True):
    """Remove the request, if it still has this index."""

    index: int = 0


class SetNote(Wire, frozen=True, kw_only=True, tag=True):
    """Write one of `Store.notes`."""

    key: str
    text: str = ""


Change = Acquire | Renew | Release | Leave | Describe | Initialize | SetSync | EndHandover | SetNote


def changed(store: Store, member: str, change: Change, index: int) -> Store | None:
    """The store after a member's change in the log entry of this index; None: it is refused."""
    is_leader = store.leader == member
    match change:
        case Acquire() | Renew() if store.must_yield(member):
            return None
        case SetSync() if store.must_yield(member) and set(store.sync.standbys) - set(change.sync.standbys):
            return None
        case Acquire() | Renew() | Release() if is_leader:
            return replace(store, leader="", leader_index=index) if isinstance(change, Release) else store
        case Acquire() if not store.leader and _may_lead(store, member):
            return replace(store, leader=member, leader_index=index, primary=member)
        case Leave():
            members = {name: each for name, each in store.members.items() if name != member}
            return replace(changed(store, member, Release(), index) or store, members=members)
        case Describe():
            return replace(store, members=store.members | {member: change.member})
        case Initialize() if member == store.primary and not store.system_id:
            return replace(store, system_id=change.system_id, major=change.major)
        case SetSync() if is_leader and change.sync.index == store.sync.index:
            return replace(store, sync=replace(change.sync, index=index))
        case EndHandover() if change.index == store.handover.index:
            return replace(store, handover=Handover())
        case SetNote() if is_leader:
            return replace(store, notes=store.notes | {change.key: change.text})
    return None


def _may_lead(store: Store, member: str) -> bool:
    is_forced = store.handover.candidate == member and not store.handover.leader
    return is_forced or store.is_safe(member)


class Ask(Wire, frozen=True, kw_only=True):
    """A member's request. Each one renews its entry."""

    #: None: it only reads.
    change: Change | None = None
    #: how far it has written or received the log, in bytes; 0: unknown.
    position: int = 0
    #: a read waits for at most so long until `Reply.index` is above `after_index`.
    wait_s: float = 0.0
    after_index: int = 0


class Reply(Wire, frozen=True, kw_only=True):
    """The store after the request."""

    #: the servers were not reached, or know no such member. All else is empty then.
    error: str = ""
    is_refused: bool = False
    #: the name of the member that has asked.
    member: str = ""
    store: Store = Store()
    index: int = 0
    #: by member.
    positions: dict[str, int] = {}


class Briefing(Wire, frozen=True, kw_only=True):
    """What the node tells an instance before its start."""

    member: str
    #: its address in the private network.
    address: str
    password: str
    standby: int = 0
    strict: bool = False
    #: where its volume is mounted.
    volume_path: str
