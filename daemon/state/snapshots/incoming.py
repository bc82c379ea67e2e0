"""Incoming: a backup that arrives through the log, part by part, to replace the current state. Pure.

Theory: the parts of the backup are log entries, so every server has them, whatever fails meanwhile. The last entry
replaces the whole state at one index. Indexes that clients see never go back: with a backup of another cluster they
jump ahead (`Tables.shift`), and every table counts as changed. What belongs to the cluster itself stays: its id, its
servers, its keys and its join tokens (a revoked one never becomes valid again).
"""

from collections.abc import Iterable

from msgspec.structs import replace

from daemon.model.errors import EncampError, InvalidInput
from daemon.model.security.acl import SealedToken
from daemon.model.security.authority import HTTPS
from daemon.model.security.variable import RootKey
from daemon.state import since
from daemon.state.apply.draft import Draft
from daemon.state.commands.base import LEAP
from daemon.state.commands.cluster import RestoreEnd
from daemon.state.job_logs import keep_log_owners, note_recovery
from daemon.state.key_table import KeyTable
from daemon.state.migrate import migrate
from daemon.state.routes import Routes
from daemon.state.snapshots.kept import keep_present
from daemon.state.snapshots.reader import SnapshotReader
from daemon.state.snapshots.snapshot import FRAME
from daemon.state.tables import TOPICS, Tables


class Incoming:
    """What has arrived so far: the joined pieces of a snapshot, which the parts may cut anywhere."""

    def __init__(self, restore_id: str) -> None:
        self.id = restore_id
        #: as they came; snapshots that are taken meanwhile contain them.
        self.parts: list[bytes] = []
        self.size = 0
        self._rest = bytearray()
        self._reader = SnapshotReader(is_ours=False)

    def add(self, part: bytes, level: int) -> None:
        """Add the next part. `level`: the newest schema that all servers can read.

        Raises: InvalidInput, when a piece is damaged, out of order, or of a later version.
        """
        self.parts.append(part)
        self.size += len(part)
        self._rest += part
        with _Reading():
            while len(self._rest) >= FRAME.size:
                end = FRAME.size + FRAME.unpack_from(self._rest)[1]
                if len(self._rest) < end:
                    break
                self._reader.feed(bytes(self._rest[:end]))
                del self._rest[:end]
        header = self._reader.pieces.header
        if header is not None and header.schema > level:
            raise InvalidInput(
                f"the snapshot has schema {header.schema}, and not all servers read more than {level} yet: finish the "
                "upgrade of all servers first"
            )

    @property
    def tokens(self) -> list[SealedToken]:
        return self._reader.tokens

    @property
    def root_keys(self) -> list[RootKey]:
        """The keys that its variables need, as far as they have arrived."""
        return self._reader.root_keys

    def take_over(self, old: Tables, log_index: int, time_ns: int, command: RestoreEnd) -> Tables:
        """The new state, which replaces the old one at this entry of the log. Raises: InvalidInput."""
        if self._rest:
            raise InvalidInput(f"the snapshot is cut off within its piece {self._reader.pieces.count}")
        with _Reading():
            new = self._reader.finish()
        if not new.cluster_id:
            raise InvalidInput(
                "the snapshot is empty: the server that wrote it was of no cluster, or knew nothing yet"
            )
        snapshot_index = new.index
        leap = 0 if new.cluster_id == old.cluster_id else LEAP
        new.index = max(log_index + old.shift, new.index + leap)
        new.shift = new.index - log_index
        new.restored_index = new.index
        new.time_ns = max(new.time_ns, time_ns)
        new.calendar = new.calendar.since(time_ns, old.calendar.ahead_ns(time_ns))
        new.table_indexes = dict.fromkeys(TOPICS, new.index)
        migrate(Draft(new, new.index, new.time_ns), old.feature_level)
        if old.feature_level >= since.PAUSES:
            keep_present(old, new, command)
        if new.cluster_id == old.cluster_id and old.feature_level >= since.HTTPS:
            _keep_https_root(old, new)
            _keep_what_was_sent(old, new)
            _keep_ingress(old, new)
        if new.cluster_id == old.cluster_id and old.feature_level >= since.LOG_ARCHIVE:
            keep_log_owners(old, new)
        elif old.feature_level >= since.LOG_ARCHIVE:
            note_recovery(new, snapshot_index)
        new.cluster_id = old.cluster_id
        new.membership = old.membership
        _settle_volumes(new)
        new.feature_level = old.feature_level
        new.incoming = None
        _add_unknown(old.keys, new.keys)
        # the node of a server has no key whose revocation would lock it out
        for removed in old.removed_nodes.values():
            new.removed_nodes.put(removed.id, removed)
        new.carry_over(old, "servers", "writes", "keys", "join_tokens")
        return new


def read_pieces(pieces: Iterable[bytes]) -> Tables:
    """The tables in a snapshot, with the backup that was being restored when it was taken.

    Raises: InvalidInput, saying which piece is wrong.
    """
    reader = SnapshotReader()
    for piece in pieces:
        reader.feed(piece)
    tables = reader.finish()
    if reader.incoming:
        incoming = Incoming(reader.incoming[0][0])
        for _, part in reader.incoming:
            incoming.add(part, tables.feature_level)
        tables.incoming = incoming
    return tables


class _Reading:
    """Turns any error into InvalidInput, so that a bad backup never stops a server."""

    def __enter__(self) -> None:
        return None

    def __exit__(self, kind: object, error: BaseException | None, *rest: object) -> None:
        if isinstance(error, Exception) and not isinstance(error, EncampError | MemoryError):
            raise InvalidInput(f"the snapshot cannot be read: {type(error).__name__}: {error}") from error


def _add_unknown(ours: KeyTable, theirs: KeyTable) -> None:
    """Add the keys of the backup that are unknown here to ours."""
    for key in theirs.all():
        if ours.get(key.id) is None and not (key.node_id and ours.of_node(key.node_id)):
            ours.put(key)


def _settle_volumes(new: Tables) -> None:
    """End the operations in a backup, but keep their copies: one may have become the volume since, and been written."""
    for row in [each for each in new.volumes.values() if each.step]:
        new.volumes.put(row.key, row.operating(steps=(), error="the cluster's state was restored"))


def _keep_ingress(old: Tables, new: Tables) -> None:
    """A revoked node must not get the keys again, and the backup's certificates may have expired."""
    if (ingress := old.ingress.get("")) is not None:
        new.ingress.put("", replace(Routes(new).settings, approved=ingress.approved))
    for row in old.certificates.values():
        if row.secret is not None and row.secret.key_id in new.root_keys:
            new.certificates.put(row.id, row)


def _keep_what_was_sent(old: Tables, new: Tables) -> None:
    """The receivers of notifications do not go back in time."""
    new.carry_over(old, "silences", "uptime")
    for row in list(new.reported.values()):
        new.reported.pop(new.reported.key_of(row))
    for row in old.reported.values():
        if row.notifier in new.notifiers:
            new.reported.put(new.reported.key_of(row), row)
    for notifier in list(new.notifiers.values()):
        current = old.notifiers.get(notifier.name)
        new.notifiers.put(notifier.name, replace(notifier, queue=current.queue if current else ()))


def _keep_https_root(old: Tables, new: Tables) -> None:
    """A root that was replaced may have leaked. If the backup's keys cannot open ours, the agents get a third."""
    ours, theirs = old.authorities.get(HTTPS), new.authorities.get(HTTPS)
    if ours is None or (theirs is not None and theirs.roots == ours.roots):
        return
    if new.root_keys.get(ours.secret.key_id) is None:
        new.authorities.pop(HTTPS)
    else:
        new.authorities.put(HTTPS, ours)
