"""RaftOptions: times in ticks, and the limits of everything that could grow.

Theory: a tick is the shell's unit of time (100 ms on a LAN). The owner of the core chooses its length, and thereby
scales all times together, for example for slow links or busy machines.
Pure.
"""

from daemon.model.base import Strict

MIB = 1 << 20


class RaftOptions(Strict, frozen=True, kw_only=True):
    """The times and limits of one server's core."""

    #: time between two heartbeats of a leader.
    heartbeat_ticks: int = 1
    #: minimum time without a leader's message before an election; the real timeout is random, between this and twice
    #: this value.
    election_ticks: int = 10
    #: limits of one append.
    append_entries_max: int = 512
    append_bytes_max: int = MIB
    #: limits of the appends that are on their way to one server.
    window_messages: int = 32
    window_bytes: int = 16 * MIB
    #: a leader refuses proposals while more than this is uncommitted.
    uncommitted_bytes_max: int = 64 * MIB
    #: entries that may be returned for applying before `applied` has been called for them.
    apply_entries_max: int = 4096
    #: reads that may wait for a round of heartbeats.
    reads_max: int = 8192
    #: a non-voter that is further behind than this is not promoted.
    promote_lag_entries: int = 250
