"""LogOptions: the limits of the log. A server uses the defaults; tests use small values."""

from daemon.consensus.raft.options import RaftOptions
from daemon.model.base import Strict

MIB = 1 << 20


class LogOptions(Strict, frozen=True, kw_only=True):
    """Limits for queues and batches, and the conditions for a snapshot."""

    #: waiting proposals; when there are more, new ones are refused as busy.
    queue_entries_max: int = 8192
    queue_bytes_max: int = 64 * MIB
    #: proposals in the log whose outcome is open; further ones wait in the queue.
    in_flight_max: int = 4096
    #: proposals that are passed to the log together.
    batch_entries_max: int = 512
    batch_bytes_max: int = 4 * MIB
    entry_bytes_max: int = 16 * MIB
    #: a snapshot is taken after so many entries, or so many bytes, since the last one. A restart must read all later
    #: entries: with 64 MiB, that took over 30 s for a million allocations.
    snapshot_entries: int = 8192
    snapshot_bytes: int = 32 * MIB
    #: minimum time between the starts of two snapshots: to write a large state costs as much as several seconds of
    #: normal work. In the meantime the log grows, and a restart must read more of it.
    snapshot_every_s: float = 30.0
    #: reports of nodes are small in the log but slow to apply. So a snapshot is also taken, without that minimum time,
    #: when the changes of allocations have reached both this number and this share of all. It then costs about a sixth
    #: of what the changes have cost, and a restart needs about as long for the log as for the snapshot.
    snapshot_changes: int = 32_768
    snapshot_changed_share: float = 0.07
    #: pause after a failed snapshot before the next attempt.
    snapshot_retry_s: float = 30.0
    #: pause of the snapshot thread after each piece, so that the event loop can run.
    snapshot_rest_s: float = 0.0005
    #: entries that one step of compaction deletes.
    compact_entries: int = 256
    #: time for which writes are refused without an attempt, after the disk was found full.
    full_pause_s: float = 1.0
    #: time after which the applier pauses for other tasks of the event loop.
    apply_slice_s: float = 0.005
    #: time for which a proposer waits for the outcome after this server has lost its leadership.
    overtaken_s: float = 3.0
    #: length of a tick, the unit for the timing of elections and heartbeats (raft/options.py).
    tick_s: float = 0.1
    raft: RaftOptions = RaftOptions()
    #: applied entries that stay in memory for servers that lag behind; a server that needs older ones gets a snapshot.
    trailing_entries: int = 10_240
    trailing_bytes: int = 64 * MIB
    #: these entries are removed in steps of so many entries, or so many bytes.
    trim_entries: int = 512
    trim_bytes: int = 4 * MIB
    #: time for which the entries after a snapshot are kept for the server that received it.
    pin_s: float = 10.0
    #: time for which a linearizable read waits for the other servers.
    read_timeout_s: float = 5.0
    #: time for which a server that cannot apply an entry waits for the leader to discard it.
    discard_wait_s: float = 15.0
    #: an operator allows this server, as the leader, to discard the entry with this index; 0: none.
    discard_entry: int = 0
    #: time for which a recovery waits until the disk has the whole log.
    flush_timeout_s: float = 10.0
    #: time limits at shutdown: for writing what is queued, for a last snapshot, and for releasing the disk.
    close_timeout_s: float = 10.0
    save_timeout_s: float = 5.0
    release_timeout_s: float = 30.0
