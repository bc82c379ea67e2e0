"""Messages about backups. The backup itself travels as frames of the stream. Pure."""

from __future__ import annotations

from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import operation


class SnapshotSaveRequest(Query, frozen=True, kw_only=True):
    """Ask for the whole state. `allow_stale`: the state of the server that answers, which may lag behind the
    leader's."""


class SnapshotRestoreRequest(Write, frozen=True, kw_only=True):
    """Restore a backup. Its pieces follow as data; the end of sending marks the last one."""


class SnapshotRestored(Answer, frozen=True, kw_only=True):
    """The last frame. From this index on, the backup is the state."""


#: a backup contains the secrets of the nodes.
SNAPSHOT_SAVE = operation("Operator.SnapshotSave", SnapshotSaveRequest, Empty, stream=True, full_access=True)
SNAPSHOT_RESTORE = operation(
    "Operator.SnapshotRestore", SnapshotRestoreRequest, SnapshotRestored, write=True, stream=True
)
