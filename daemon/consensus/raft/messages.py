"""The messages between the cores, and their encoding.

Theory: a message is an array that begins with the number of its type. Numbers are only ever added, and new fields only
at the end, so an older server reads the fields that it knows. A message with an unknown number is refused completely.
Every message contains the cluster's id, the sender, the receiver, the sender's term, and the index of the sender's
members.
Pure.

Not here: the pieces of a snapshot, which the shell transfers; the core gets `InstallSnapshot` when all of them have
arrived. Encryption and the identity of the sender belong to the connection.
"""

import msgspec

from daemon.consensus.port import Entry, SnapshotMark
from daemon.consensus.raft.members import Members
from daemon.model.errors import PeerFault

#: an append may exceed its own limit by one entry, which may have 16 MiB.
MESSAGE_BYTES_MAX = 20 << 20


class Message(msgspec.Struct, frozen=True, kw_only=True, array_like=True, gc=False):
    """The fields of every message."""

    cluster_id: str
    sender: str
    receiver: str
    term: int
    config_index: int


class Append(Message, frozen=True, kw_only=True, array_like=True, gc=False, tag=1):
    """Entries after `prev_index`. Without entries: a probe, or the report of a commit."""

    prev_index: int
    prev_term: int
    commit: int
    entries: tuple[Entry, ...] = ()


class AppendResponse(Message, frozen=True, kw_only=True, array_like=True, gc=False, tag=2):
    """The answer to an Append.

    Accepted: the log agrees with the sender's up to `index`, and is durable up to there. Rejected: `index` is the
    refused `prev_index`.
    """

    index: int
    is_rejected: bool = False
    #: the point at which the two logs may agree.
    hint_index: int = 0
    hint_term: int = 0


class Heartbeat(Message, frozen=True, kw_only=True, array_like=True, gc=False, tag=3):
    """A sign of life from the leader. `commit` is never above what the receiver has acknowledged."""

    commit: int
    round: int


class HeartbeatResponse(Message, frozen=True, kw_only=True, array_like=True, gc=False, tag=4):
    """The receiver still follows the leader in this term."""

    round: int


class VoteRequest(Message, frozen=True, kw_only=True, array_like=True, gc=False, tag=5):
    """A candidate asks for a vote.

    With `is_pre`, it only asks whether it would get the vote; `term` is then the term that it would start.
    """

    last_index: int
    last_term: int
    is_pre: bool = False
    #: the leader itself has requested this election.
    is_transfer: bool = False


class VoteResponse(Message, frozen=True, kw_only=True, array_like=True, gc=False, tag=6):
    """The answer to a VoteRequest."""

    is_granted: bool
    is_pre: bool = False
    #: the asker was removed, according to a committed set of members.
    is_removed: bool = False


class TimeoutNow(Message, frozen=True, kw_only=True, array_like=True, gc=False, tag=7):
    """Tells the receiver to start an election at once, because it shall take over the leadership."""


class InstallSnapshot(Message, frozen=True, kw_only=True, array_like=True, gc=False, tag=8):
    """All pieces of a snapshot have arrived; it may replace the receiver's state and log."""

    mark: SnapshotMark
    members: Members
    members_index: int


type AnyMessage = (
    Append
    | AppendResponse
    | Heartbeat
    | HeartbeatResponse
    | VoteRequest
    | VoteResponse
    | TimeoutNow
    | InstallSnapshot
)

_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[AnyMessage] = msgspec.msgpack.Decoder(AnyMessage)


def encode_message(message: AnyMessage) -> bytes:
    return _encoder.encode(message)


def decode_message(data: bytes) -> AnyMessage:
    """Decode a message.

    Raises: PeerFault when it is invalid, too large, or of a type that this version does not know.
    """
    if len(data) > MESSAGE_BYTES_MAX:
        raise PeerFault(f"a raft message of {len(data)} bytes; at most {MESSAGE_BYTES_MAX} are taken")
    try:
        return _decoder.decode(data)
    except (msgspec.DecodeError, ValueError, TypeError, RecursionError) as error:
        raise PeerFault(f"not a raft message that this version knows: {error}") from error
