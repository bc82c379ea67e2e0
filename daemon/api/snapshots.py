"""Messages about backups. The backup itself travels as frames of the stream. Pure."""

from daemon.api.access import InCluster
from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import Kind, Operation


class SnapshotRestoreRequest(Write, frozen=True, kw_only=True):
    """Restore a backup. Its pieces follow as data; the end of sending marks the last one."""

    #: `jobs`: the only ones that a rehearsal starts, in the request's namespace.
    is_rehearsal: bool = False
    jobs: tuple[str, ...] = ()
    revives_tokens: bool = False


class SnapshotRestored(Answer, frozen=True, kw_only=True):
    """The last frame. From this index on, the backup is the state."""

    #: the names of the backup's tokens that stay deleted, and of those that are valid again.
    dropped_tokens: tuple[str, ...] = ()
    revived_tokens: tuple[str, ...] = ()
    #: the backup targets that this cluster has not taken over from its predecessor.
    inherited_targets: tuple[str, ...] = ()


# fmt: off
#: a backup contains the secrets of the nodes.
#: with `allow_stale`, the state of the server that answers, which may lag behind the leader's.
SNAPSHOT_SAVE = Operation(
    "Operator.SnapshotSave", Query, Empty, Kind.READ, is_stream=True,
    needs=InCluster("snapshot:save"), http="GET /v1/operator/snapshot")
SNAPSHOT_RESTORE = Operation(
    "Operator.SnapshotRestore", SnapshotRestoreRequest, SnapshotRestored, Kind.AT_MOST_ONCE, is_stream=True,
    needs=InCluster("cluster:manage"), http="PUT /v1/operator/snapshot")
