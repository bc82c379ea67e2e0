"""When the lock and the entries of one database end. Pure.

Theory: only the leading server knows this, so a renewal costs no log entry. A new one gives everybody a full lease.
"""

from dataclasses import dataclass, field

from daemon.model.storage.database import LEASE_S, Activity, Change, Leave, Release, Store


@dataclass
class Leases:
    """Times are those of a monotonic clock."""

    #: by member: how far it has the log.
    positions: dict[str, int] = field(default_factory=dict)
    #: the archive has every commit until this time of day, which goes on while nothing is written.
    archived_ns: int = 0
    _heard_s: dict[str, float] = field(default_factory=dict)
    #: by member: when it was last seen to follow the primary, or there was none.
    _followed_s: dict[str, float] = field(default_factory=dict)
    #: the `leader_index` of the lock, and when that was renewed.
    _lock_index: int = -1
    _renewed_s: float = 0.0
    #: the end of the lock was proposed, and may take effect at any moment.
    _is_over: bool = False

    def hear(self, member: str, position: int, now_s: float) -> None:
        self._heard_s[member] = now_s
        if position:
            self.positions[member] = position

    def renew(self, store: Store, now_s: float) -> bool:
        """Give the holder a full lease, unless its lock is about to end."""
        self._follow(store, now_s)
        if not self._is_over:
            self._renewed_s = now_s
        return not self._is_over

    def expired(self, store: Store, now_s: float) -> list[tuple[str, Change]]:
        """The changes to make in the name of silent members."""
        self._follow(store, now_s)
        silent = [name for name in store.members if now_s >= self._heard_s.setdefault(name, now_s) + LEASE_S]
        changes: list[tuple[str, Change]] = [(name, Leave()) for name in silent]
        if store.leader and (store.leader in silent or now_s >= self._renewed_s + LEASE_S):
            self._is_over = True
            changes.insert(0, (store.leader, Release()))
        return changes

    def idle_s(self, store: Store, member: str, now_s: float) -> float:
        """For how long a standby has not followed a primary that was writing. Ask regularly."""
        if not store.is_writable or store.activity(member) not in (Activity.STOPPED, Activity.WAITING):
            self._followed_s[member] = now_s
        return now_s - self._followed_s.setdefault(member, now_s)

    def _follow(self, store: Store, now_s: float) -> None:
        if store.leader_index != self._lock_index:
            self._lock_index, self._renewed_s, self._is_over = store.leader_index, now_s, False
