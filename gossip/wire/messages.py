"""The messages as structs; each is sent as one type byte and a msgpack map. Pure.

Theory: type numbers are never reused, and fields are only added. Unknown fields are ignored, and messages of an unknown
type are skipped, so that versions N and N-1 understand each other. No field is a list, so a false length in a malicious
message cannot cause a large allocation.

Source: memberlist's message set (0-13); our own numbers from 14 up for intents, events and queries.
"""

import enum
from typing import Annotated

import msgspec

from gossip import limits

Name = Annotated[str, msgspec.Meta(min_length=1, max_length=limits.NAME_BYTES_MAX)]
MaybeName = Annotated[str, msgspec.Meta(max_length=limits.NAME_BYTES_MAX)]
Host = Annotated[str, msgspec.Meta(min_length=2, max_length=45)]
MaybeHost = Annotated[str, msgspec.Meta(max_length=45)]
Port = Annotated[int, msgspec.Meta(ge=1, le=65535)]
MaybePort = Annotated[int, msgspec.Meta(ge=0, le=65535)]
Count = Annotated[int, msgspec.Meta(ge=0, le=limits.INCARNATION_MAX)]
Sequence = Annotated[int, msgspec.Meta(ge=0, le=0xFFFFFFFF)]
Version = Annotated[int, msgspec.Meta(ge=0, le=255)]
MetaBytes = Annotated[bytes, msgspec.Meta(max_length=limits.META_BYTES_MAX)]
EventName = Annotated[str, msgspec.Meta(min_length=1, max_length=limits.QUERY_BYTES_MAX)]
Payload = Annotated[bytes, msgspec.Meta(max_length=limits.QUERY_BYTES_MAX)]


class Kind(enum.IntEnum):
    """The type bytes."""

    PING = 0
    INDIRECT_PING = 1
    ACK = 2
    SUSPECT = 3
    ALIVE = 4
    DEAD = 5
    PUSH_PULL = 6
    COMPOUND = 7
    USER_EVENT = 8
    COMPRESS = 9
    ENCRYPT = 10
    NACK = 11
    ERROR = 13
    LEAVE_INTENT = 14
    JOIN_INTENT = 15
    QUERY = 16
    QUERY_REPLY = 17
    RELAY = 18
    LABEL = 244


class Message(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """Base class of all messages."""


class Ping(Message, frozen=True, kw_only=True):
    """Asks whether a member is alive.

    Only the member named `node` answers. `host` and `port` are the address for the answer.
    """

    seq: Sequence = msgspec.field(name="s")
    node: MaybeName = msgspec.field(name="n", default="")
    source: MaybeName = msgspec.field(name="f", default="")
    host: MaybeHost = msgspec.field(name="h", default="")
    port: MaybePort = msgspec.field(name="p", default=0)


class IndirectPing(Message, frozen=True, kw_only=True):
    """Asks a helper to ping `node` at (`host`, `port`), and to forward its ack, or to send a nack if requested."""

    seq: Sequence = msgspec.field(name="s")
    node: Name = msgspec.field(name="n")
    host: Host = msgspec.field(name="h")
    port: Port = msgspec.field(name="p")
    nack: bool = msgspec.field(name="k", default=False)
    source: MaybeName = msgspec.field(name="f", default="")
    source_host: MaybeHost = msgspec.field(name="a", default="")
    source_port: MaybePort = msgspec.field(name="b", default=0)


class Ack(Message, frozen=True, kw_only=True):
    """The answer to a ping."""

    seq: Sequence = msgspec.field(name="s")


class Nack(Message, frozen=True, kw_only=True):
    """A helper's report that the target did not answer in time."""

    seq: Sequence = msgspec.field(name="s")


class Suspect(Message, frozen=True, kw_only=True):
    """`accuser` got no answer from `node` at this incarnation."""

    incarnation: Count = msgspec.field(name="i")
    node: Name = msgspec.field(name="n")
    accuser: Name = msgspec.field(name="f")


class Dead(Message, frozen=True, kw_only=True):
    """`accuser` reports that `node` is dead. If both are the same member, it leaves on purpose."""

    incarnation: Count = msgspec.field(name="i")
    node: Name = msgspec.field(name="n")
    accuser: Name = msgspec.field(name="f")


class Alive(Message, frozen=True, kw_only=True):
    """`node` is alive at (`host`, `port`), with these encoded tags and versions."""

    incarnation: Count = msgspec.field(name="i")
    node: Name = msgspec.field(name="n")
    member_id: MaybeName = msgspec.field(name="u", default="")
    host: Host = msgspec.field(name="h")
    port: Port = msgspec.field(name="p")
    meta: MetaBytes = msgspec.field(name="m", default=b"")
    version_min: Version = msgspec.field(name="x", default=1)
    version_max: Version = msgspec.field(name="y", default=1)
    version: Version = msgspec.field(name="v", default=1)


class Entry(Alive, frozen=True, kw_only=True):
    """One member in a push/pull: an `Alive` with the sender's belief, and the time of the last intent."""

    state: Annotated[int, msgspec.Meta(ge=0, le=3)] = msgspec.field(name="t", default=0)
    status_time: Count = msgspec.field(name="l", default=0)


class Exchange(Message, frozen=True, kw_only=True):
    """The head of a push/pull: its sender, whether it joins, three Lamport clocks, and the tags that it requires."""

    node: Name = msgspec.field(name="n")
    join: bool = msgspec.field(name="j", default=False)
    member_time: Count = msgspec.field(name="m", default=0)
    event_time: Count = msgspec.field(name="e", default=0)
    query_time: Count = msgspec.field(name="q", default=0)
    required: MetaBytes = msgspec.field(name="r", default=b"")


class Error(Message, frozen=True, kw_only=True):
    """The answer on a stream when a request was refused, with the reason."""

    text: Annotated[str, msgspec.Meta(max_length=1024)] = msgspec.field(name="t")


class LeaveIntent(Message, frozen=True, kw_only=True):
    """`node` wants to leave, or an operator has declared that it will not return."""

    time: Count = msgspec.field(name="l")
    node: Name = msgspec.field(name="n")


class JoinIntent(Message, frozen=True, kw_only=True):
    """`node` joins; this cancels older leave intents."""

    time: Count = msgspec.field(name="l")
    node: Name = msgspec.field(name="n")


class UserEventMessage(Message, frozen=True, kw_only=True):
    """An event that a user has sent."""

    time: Count = msgspec.field(name="l")
    name: EventName = msgspec.field(name="n")
    payload: Payload = msgspec.field(name="p", default=b"")


class Query(Message, frozen=True, kw_only=True):
    """A query to all matching members.

    Answers go to (`host`, `port`), and also through as many other members as `relays` says.
    """

    time: Count = msgspec.field(name="l")
    id: Sequence = msgspec.field(name="i")
    source: Name = msgspec.field(name="f")
    host: Host = msgspec.field(name="h")
    port: Port = msgspec.field(name="a")
    name: EventName = msgspec.field(name="n")
    payload: Payload = msgspec.field(name="p", default=b"")
    nodes: Annotated[str, msgspec.Meta(max_length=limits.QUERY_BYTES_MAX)] = msgspec.field(
        name="o", default=""
    )
    tags: MetaBytes = msgspec.field(name="t", default=b"")
    timeout_ms: Sequence = msgspec.field(name="d", default=0)
    ack: bool = msgspec.field(name="k", default=False)
    relays: Annotated[int, msgspec.Meta(ge=0, le=5)] = msgspec.field(name="r", default=0)


class QueryReply(Message, frozen=True, kw_only=True):
    """An answer to the query (`time`, `id`), or only the acknowledgement."""

    time: Count = msgspec.field(name="l")
    id: Sequence = msgspec.field(name="i")
    source: Name = msgspec.field(name="f")
    ack: bool = msgspec.field(name="k", default=False)
    payload: Payload = msgspec.field(name="p", default=b"")


class Relay(Message, frozen=True, kw_only=True):
    """Asks the receiver to forward this encoded query reply to (`host`, `port`)."""

    host: Host = msgspec.field(name="h")
    port: Port = msgspec.field(name="p")
    body: Annotated[bytes, msgspec.Meta(max_length=limits.PACKET_BYTES_MAX)] = msgspec.field(name="b")


KINDS: dict[type[Message], Kind] = {
    Ping: Kind.PING,
    IndirectPing: Kind.INDIRECT_PING,
    Ack: Kind.ACK,
    Suspect: Kind.SUSPECT,
    Alive: Kind.ALIVE,
    Dead: Kind.DEAD,
    UserEventMessage: Kind.USER_EVENT,
    Nack: Kind.NACK,
    Error: Kind.ERROR,
    LeaveIntent: Kind.LEAVE_INTENT,
    JoinIntent: Kind.JOIN_INTENT,
    Query: Kind.QUERY,
    QueryReply: Kind.QUERY_REPLY,
    Relay: Kind.RELAY,
}
"""Messages that can be sent alone. A push/pull has its own frame (see codec.py)."""
