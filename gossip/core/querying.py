"""Querying: sends a query to all matching members, which answer directly to the sender. Pure.

Theory: a query spreads as a broadcast. Each answer is a single packet; on request, copies also go through a few other
members. The sender knows which members it has asked, and stops early when all have answered. Filters are names and
exact tags. Patterns are not possible, because a regular expression would then get remote input. The library itself
answers queries whose names begin with `_gossip.`.

Source: serf's queries.
"""

from collections.abc import Callable, Mapping

from gossip import limits
from gossip.core.actions import Asked
from gossip.core.context import Context
from gossip.core.queue import transmit_limit
from gossip.core.recent import Recent
from gossip.core.table import Record
from gossip.core.tags import decode_tags, encode_tags
from gossip.core.timers import Timer
from gossip.errors import DecodeError, TooLarge
from gossip.model import Address, QueryResult, Reply, State
from gossip.wire.codec import COMPOUND_BYTES, PART_BYTES, decode, encode, require_readable
from gossip.wire.messages import Query, QueryReply, Relay

RESERVED = "_gossip."
"""Prefix of the library's own queries."""

_OPEN_ANSWERS_MAX = 1024

Done = Callable[[QueryResult], None]


class OpenQuery:
    """One of this member's own queries in progress."""

    __slots__ = ("acks", "asked", "done", "replies", "timer", "wants_acks")

    def __init__(self, done: Done, asked: tuple[str, ...], timer: Timer, *, wants_acks: bool) -> None:
        self.done = done
        self.wants_acks = wants_acks
        self.asked = asked
        self.timer = timer
        self.replies: dict[str, Reply] = {}
        self.acks: list[str] = []


class Querying:
    """Owns this member's open queries, and the queries from others that wait for this member's answer."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.seen: Recent[int] = Recent(context.query_clock)
        self.reserved: Callable[[int, Query, bool], None] = lambda handle, query, sealed: None
        """Answers the library's own queries. Set by the core."""
        self._open: dict[tuple[int, int], OpenQuery] = {}
        self._unanswered: dict[int, tuple[Query, float]] = {}
        self._last_handle = 0

    def default_timeout_s(self) -> float:
        """The time that a query needs to reach all members and to be answered."""
        timing = self.context.timing
        return timing.spreading.interval_s * transmit_limit(
            timing.queries.timeout_mult, 1, self.context.table.living
        )

    def ask(
        self,
        done: Done,
        name: str,
        payload: bytes,
        *,
        nodes: tuple[str, ...] = (),
        tags: Mapping[str, str],
        timeout_s: float | None = None,
        ack: bool = False,
        relays: int = 0,
    ) -> None:
        """Send a query; ends with a call of `done`. Raises: TooLarge, Refused."""
        context = self.context
        size = len(name.encode()) + len(payload)
        if not name or size > limits.QUERY_BYTES_MAX:
            raise TooLarge(
                f"query {name!r}: name and payload take {size} bytes; 1-{limits.QUERY_BYTES_MAX} are possible"
            )
        if len(self._open) >= limits.QUERIES_OPEN_MAX:
            raise TooLarge(f"query {name!r}: {limits.QUERIES_OPEN_MAX} queries wait for replies already")
        host, port = context.address
        wait_s = self.default_timeout_s() if timeout_s is None else timeout_s
        query = Query(
            time=context.query_clock.increment(),
            id=context.next_sequence(),
            source=context.name,
            host=host,
            port=port,
            name=name,
            payload=payload,
            nodes=",".join(nodes),
            tags=encode_tags(tags),
            timeout_ms=round(wait_s * 1000),
            ack=ack,
            relays=relays,
        )
        data = encode(query)
        room = context.envelope.budget_bytes - COMPOUND_BYTES - PART_BYTES
        if len(query.nodes) > limits.QUERY_BYTES_MAX or len(data) > room:
            raise TooLarge(f"query {name!r}: {len(data)} bytes with its filters; {room} fit into a packet")
        require_readable(data, f"query {name!r}")
        asked = tuple(record.name for record in context.table.all_living() if _matches(query, record))
        key = (query.time, query.id)
        timer = context.timers.at(context.now + wait_s, lambda: self._finish(key))
        self._open[key] = OpenQuery(done, asked, timer, wants_acks=ack)
        self.hear(query, sealed=context.envelope.seals or not context.envelope.keyring)
        self._finish_if_complete(key)

    def hear(self, query: Query, *, sealed: bool) -> None:
        """Handle a query: forward it if it is new, and answer it if it matches this member."""
        context = self.context
        if not self.seen.is_news(query.time, query.id):
            return
        context.broadcast(context.queries, "", encode(query))
        me = context.table.get(context.name)
        if me is None or not me.living or not _matches(query, me):
            return
        if query.ack:
            self._answer(query, QueryReply(time=query.time, id=query.id, source=context.name, ack=True))
        if len(self._unanswered) >= _OPEN_ANSWERS_MAX:
            del self._unanswered[next(iter(self._unanswered))]
        self._last_handle += 1
        handle = self._last_handle
        self._unanswered[handle] = (query, context.now + query.timeout_ms / 1000)
        if query.name.startswith(RESERVED):
            self.reserved(handle, query, sealed)
        else:
            context.actions.append(Asked(handle, query.name, query.payload, query.source))

    def answer(self, handle: int, payload: bytes | None) -> None:
        """Send this member's answer (None: no answer) to a query; a late one is dropped. Raises: TooLarge, Refused."""
        query, deadline_s = self._unanswered.pop(handle, (None, 0.0))
        if query is None or payload is None or self.context.now > deadline_s:
            return
        reply = QueryReply(time=query.time, id=query.id, source=self.context.name, payload=payload)
        room = self.context.envelope.budget_bytes - COMPOUND_BYTES - PART_BYTES
        data = encode(reply)
        if len(payload) > limits.QUERY_BYTES_MAX or len(data) > room:
            raise TooLarge(
                f"reply to {query.name!r} has {len(payload)} bytes; {limits.QUERY_BYTES_MAX} are possible"
            )
        require_readable(data, f"reply to {query.name!r}")
        self._answer(query, reply)

    def _answer(self, query: Query, reply: QueryReply) -> None:
        context = self.context
        if query.source == context.name:
            self.hear_reply(reply)
            return
        data = encode(reply)
        context.send((query.host, query.port), [data])
        if query.relays:
            relay = encode(Relay(host=query.host, port=query.port, body=data))
            if len(relay) <= context.envelope.budget_bytes - COMPOUND_BYTES - PART_BYTES:
                for helper in context.table.pick(
                    query.relays, lambda record: record.state is State.ALIVE and record.name != query.source
                ):
                    context.send(helper.address, [relay])

    def hear_relay(self, message: Relay) -> None:
        """Forward a reply to a member; anything else is refused."""
        target: Address = (message.host, message.port)
        try:
            body = decode(message.body)
        except DecodeError as error:
            self.context.metrics.dropped(error.reason)
            return
        known = any(record.address == target for record in self.context.table.all_living())
        if isinstance(body, QueryReply) and known:
            self.context.send(target, [message.body])
        else:
            self.context.metrics.refuse("relay")

    def hear_reply(self, reply: QueryReply) -> None:
        """Handle an answer or an acknowledgement to one of this member's queries; only the first per member counts."""
        query = self._open.get((reply.time, reply.id))
        if query is None:
            return
        if reply.source not in query.asked:
            return
        # an answer also proves that the query arrived; the separate acknowledgement may come later or be lost
        if query.wants_acks and reply.source not in query.acks:
            query.acks.append(reply.source)
        if not reply.ack:
            query.replies.setdefault(reply.source, Reply(name=reply.source, payload=reply.payload))
        self._finish_if_complete((reply.time, reply.id))

    def _finish_if_complete(self, key: tuple[int, int]) -> None:
        query = self._open.get(key)
        if query is not None and len(query.replies) == len(query.asked):
            query.timer.cancel()
            self._finish(key)

    def _finish(self, key: tuple[int, int]) -> None:
        query = self._open.pop(key, None)
        if query is not None:
            result = QueryResult(
                asked=query.asked, replies=tuple(query.replies.values()), acknowledged=tuple(query.acks)
            )
            query.done(result)


def _matches(query: Query, record: Record) -> bool:
    if query.nodes and record.name not in query.nodes.split(","):
        return False
    if not query.tags:
        return True
    tags = decode_tags(record.meta)
    return all(tags.get(key) == value for key, value in decode_tags(query.tags).items())
