"""Core: the whole protocol of one member: inputs with the current time in, an ordered list of actions out. Pure.

Theory: every input first checks whether this process was paused (a timer is overdue), and is then processed. Timers run
only in `tick`. The shell must pass on all waiting packets before it calls `tick`, so that no member is judged while its
answer is still unread. It must perform the actions in order. `deadline_s()` is the time of the next tick.
The parts are: membership (beliefs), prober, spreader, exchanger (push/pull), intents, leaver, housekeeper, user events,
querying, keys, conflicts. They share a Context.

Source: the structure follows etcd's raft: input, step, ready.
"""

import random
from collections.abc import Callable, Mapping
from typing import Any

from gossip import limits
from gossip.config import Config, validate
from gossip.core.actions import Action, JoinDone, QueryDone, StreamReply
from gossip.core.admission import Admission, Check
from gossip.core.conflicts import HOLDER, Conflicts
from gossip.core.context import Context
from gossip.core.exchanging import Exchanger
from gossip.core.housekeeping import Housekeeper
from gossip.core.intents import Intents
from gossip.core.keys import Keys
from gossip.core.leaving import Leaver
from gossip.core.membership import Membership
from gossip.core.metrics import Metrics
from gossip.core.probing import Prober
from gossip.core.querying import Querying
from gossip.core.snapshot import Snapshot, alive_line, clock_lines, id_line
from gossip.core.spreading import Spreader
from gossip.core.tags import encode_tags
from gossip.core.user_events import UserEvents
from gossip.errors import DecodeError
from gossip.model import Address, Member, QueryResult
from gossip.wire import messages as m
from gossip.wire.codec import decode, encode, split
from gossip.wire.envelope import Envelope
from gossip.wire.keyring import Keyring

_CLOCKS_EVERY_S = 0.5


class Core:
    """One member. Every public method except the readers returns the actions that it has caused."""

    def __init__(
        self,
        config: Config,
        rng: random.Random,
        entropy: Callable[[int], bytes],
        *,
        admit: Check | None = None,
    ) -> None:
        validate(config)
        keyring = Keyring(config.keys, config.lasting_keys)
        envelope = Envelope(
            config.label,
            keyring,
            entropy,
            verify_incoming=config.verify_incoming,
            verify_outgoing=config.verify_outgoing,
        )
        self.config = config
        self.keyring = keyring
        self.context = context = Context(config, envelope, rng, entropy)
        self.membership = Membership(
            context, encode_tags(config.tags), Admission(config.required_tags, admit)
        )
        self.prober = Prober(context, self.membership)
        self.spreader = Spreader(context, self.membership)
        self.intents = Intents(context, self.membership)
        self.user_events = UserEvents(context)
        self.exchanger = Exchanger(context, self.membership, self.intents, self.user_events)
        self.leaver = Leaver(context, self.membership, self.intents)
        self.housekeeper = Housekeeper(context, self.membership, self.exchanger)
        self.querying = Querying(context)
        self.keys = Keys(context, self.querying)
        self.conflicts = Conflicts(context, self.membership, self.querying, self.leaver)
        self.querying.reserved = self._hear_reserved
        self._told_clocks: tuple[int, int, int] | None = None
        self._late_at_s = float("-inf")
        self._handlers = self._make_handlers()

    def _make_handlers(self) -> dict[type[m.Message], Callable[[Any, Address, bool], None]]:
        membership, intents, prober = self.membership, self.intents, self.prober
        return {
            m.Ping: lambda message, source, sealed: prober.hear_ping(message, source),
            m.IndirectPing: lambda message, source, sealed: prober.hear_indirect_ping(message, source),
            m.Ack: lambda message, source, sealed: prober.hear_ack(message, source),
            m.Nack: lambda message, source, sealed: prober.hear_nack(message, source),
            m.Alive: lambda message, source, sealed: membership.hear_alive(message),
            m.Suspect: lambda message, source, sealed: membership.hear_suspect(message),
            m.Dead: lambda message, source, sealed: membership.hear_dead(message),
            m.JoinIntent: lambda message, source, sealed: intents.hear_join(message),
            m.LeaveIntent: lambda message, source, sealed: intents.hear_leave(message),
            m.UserEventMessage: lambda message, source, sealed: self.user_events.hear(message),
            m.Query: lambda message, source, sealed: self.querying.hear(message, sealed=sealed),
            m.QueryReply: lambda message, source, sealed: self.querying.hear_reply(message),
            m.Relay: lambda message, source, sealed: self.querying.hear_relay(message),
        }

    def _hear_reserved(self, handle: int, query: m.Query, sealed: bool) -> None:
        if query.name == HOLDER:
            self.conflicts.hear(handle, query)
        else:
            self.keys.hear(handle, query, sealed)

    # ---- inputs

    def start(self, now: float, address: Address, restored: Snapshot | None = None) -> list[Action]:
        """Start as a member that is reachable at this address. The clocks continue from a snapshot, if given."""
        context = self.context
        context.now = now
        context.address = address
        kept_id = ""
        if restored is not None:
            kept_id = restored.member_id if restored.id_of == self.config.name else ""
            context.member_clock.witness(restored.member_time)
            context.event_clock.witness(restored.event_time)
            context.query_clock.witness(restored.query_time)
            self.user_events.seen.floor = restored.event_time + 1 if restored.event_time else 0
            self.querying.seen.floor = restored.query_time + 1 if restored.query_time else 0
        self.membership.start(self.config.member_id or kept_id or context.new_id())
        self.prober.start()
        self.exchanger.start()
        self.housekeeper.start()
        if self.config.snapshot_path:
            context.after(_CLOCKS_EVERY_S, self._tell_clocks)
        return self._done()

    def on_datagram(self, data: bytes, source: Address, now: float) -> list[Action]:
        """Handle a packet. Invalid data is counted and dropped."""
        if self.leaver.ended:
            return []
        self._enter(now)
        context, metrics = self.context, self.context.metrics
        metrics.packets_in += 1
        metrics.bytes_in += len(data)
        try:
            plain, sealed = context.envelope.unwrap(data)
            parts, lost = split(plain)
        except DecodeError as error:
            metrics.dropped(error.reason)
            return self._done()
        metrics.parts_lost += lost
        for part in parts:
            try:
                message = decode(part)
            except DecodeError as error:
                metrics.dropped(error.reason)
                continue
            handler = self._handlers.get(type(message))
            if handler is None:
                metrics.refuse("not_for_packets")
            else:
                handler(message, source, sealed)
        return self._done()

    def on_stream_request(self, stream: int, data: bytes, source: Address, now: float) -> list[Action]:
        """Handle a complete frame from an inbound stream; the answer is a StreamReply."""
        if self.leaver.ended:
            return [StreamReply(stream, None)]
        self._enter(now)
        metrics = self.context.metrics
        metrics.streams_in += 1
        metrics.stream_bytes_in += len(data)
        try:
            self._serve(stream, data)
        except DecodeError as error:
            metrics.dropped(error.reason)
            self.context.actions.append(StreamReply(stream, None))
        return self._done()

    def _serve(self, stream: int, data: bytes) -> None:
        envelope = self.context.envelope
        plain, _ = envelope.unwrap_frame(data)
        if plain[:1] == bytes([m.Kind.PUSH_PULL]):
            self.exchanger.hear_request(stream, plain)
            return
        message = decode(plain)
        reply = None
        if isinstance(message, m.Ping) and message.node == self.config.name:
            reply = envelope.wrap_frame(encode(m.Ack(seq=message.seq)))
        self.context.actions.append(StreamReply(stream, reply))

    def on_stream_result(self, op: int, data: bytes | None, error: str, now: float) -> list[Action]:
        """Handle the outcome of an OpenStream: a frame or an error."""
        self._enter(now)
        self.context.metrics.stream_bytes_in += len(data or b"")
        if not self.prober.hear_stream(op, data):
            self.exchanger.hear_stream(op, data, error)
        return self._done()

    def tick(self, now: float) -> list[Action]:
        """Run all timers that are due."""
        self._enter(now)
        self.context.timers.fire(now)
        return self._done()

    # ---- commands

    def join(self, op: int, address: Address, now: float) -> list[Action]:
        """Join through the member at this address; ends with JoinDone(op)."""
        self._enter(now)

        def done(error: str) -> None:
            if not error:
                self.intents.announce_join()
            self.context.actions.append(JoinDone(op, error))

        self.exchanger.open(address, join=True, done=done)
        return self._done()

    def leave(self, now: float) -> list[Action]:
        """Leave the cluster on purpose; ends with Stopped."""
        self._enter(now)
        self.leaver.begin()
        return self._done()

    def force_leave(self, name: str, now: float) -> list[Action]:
        """Declare that a failed member will not come back. Raises: Refused."""
        self._enter(now)
        self.intents.force_leave(name)
        return self._done()

    def set_tags(self, tags: Mapping[str, str], now: float) -> list[Action]:
        """Change this member's tags. Raises: TooLarge, Refused."""
        meta = encode_tags(tags)
        self._enter(now)
        self.membership.set_meta(meta)
        return self._done()

    def user_event(self, name: str, payload: bytes, now: float) -> list[Action]:
        """Send an event to everybody. Raises: TooLarge, Refused, Busy."""
        self._enter(now)
        self.user_events.send(name, payload)
        return self._done()

    def query(self, op: int, name: str, payload: bytes, now: float, **options: Any) -> list[Action]:
        """Send a query to all members; ends with QueryDone(op). Options: see Querying.ask.

        Raises: TooLarge, Refused.
        """
        self._enter(now)
        options.setdefault("tags", {})

        def done(result: QueryResult) -> None:
            self.context.actions.append(QueryDone(op, result))

        self.querying.ask(done, name, payload, **options)
        return self._done()

    def answer(self, handle: int, payload: bytes | None, now: float) -> list[Action]:
        """Send this member's answer to an Asked. Raises: TooLarge, Refused."""
        self._enter(now)
        self.querying.answer(handle, payload)
        return self._done()

    def keys_saved(self, handle: int, error: str, now: float) -> list[Action]:
        """Handle the result of a SaveKeys; an empty `error` means success."""
        self._enter(now)
        self.keys.saved(handle, error)
        return self._done()

    # ---- readers

    def deadline_s(self) -> float | None:
        """The time at which `tick` must be called next."""
        return self.context.timers.next_s()

    def members(self) -> tuple[Member, ...]:
        """All known members, sorted by name, including tombstones."""
        return self.context.table.members()

    def member(self, name: str = "", *, member_id: str = "") -> Member | None:
        """The member with this name, or else the one with this member id; None when there is none."""
        record = self.context.table.get(name) if name else self.context.table.with_id(member_id)
        return None if record is None else record.member()

    def metrics(self) -> Metrics:
        """The counters, with current values for the gauges."""
        context, metrics = self.context, self.context.metrics
        metrics.health_score = context.awareness.score
        metrics.queue_depth = context.queue_depth
        metrics.broadcasts_dropped = sum(queue.dropped for queue in context.about_users)
        metrics.members_living = context.table.living
        metrics.tombstones = context.table.tombstones
        return metrics

    def snapshot_lines(self) -> list[str]:
        """The lines of a compact snapshot of the current state."""
        context = self.context
        clocks = (context.member_clock.time, context.event_clock.time, context.query_clock.time)
        living = [record for record in context.table.all_living() if record is not self.membership.me]
        me = id_line(self.config.name, self.membership.me.member_id)
        lines = [*clock_lines(*clocks), *(alive_line(record.name, record.address) for record in living)]
        return [me, "leave"] if context.has_left else [me, *lines]

    def check_invariants(self) -> None:
        """Raises: AssertionError when an invariant of any part is broken."""
        self.context.table.check_invariants()
        self.prober.check_invariants()
        for queue in self.context.about_users:
            assert len(queue) <= limits.BROADCASTS_MAX
        for record in self.context.table.records.values():
            assert (record.suspicion is not None) == (record.state == 1), (
                f"{record.name}: suspicion without suspect"
            )
            assert record.facts_incarnation <= record.incarnation, (
                f"{record.name}: facts of a later incarnation"
            )

    # ---- around each input

    def _enter(self, now: float) -> None:
        context = self.context
        due = context.timers.next_s()
        context.now = now
        if due is None or now - due <= limits.LATE_S:
            return
        if now - self._late_at_s > limits.LATE_S:  # otherwise this is more input after the same pause
            context.metrics.late += 1
            context.awareness.change(1)
            text = (
                f"this process was paused for {now - due:.1f} s; no member is suspected because of the pause"
            )
            context.notice("paused" if now - due >= limits.PAUSED_S else "late", self.config.name, text)
            self.prober.abandon()
            self.membership.spare_suspects(now - due)
        self._late_at_s = now

    def _done(self) -> list[Action]:
        actions = self.context.actions
        self.context.actions = []
        return actions

    def _tell_clocks(self) -> None:
        context = self.context
        context.after(_CLOCKS_EVERY_S, self._tell_clocks)
        clocks = (context.member_clock.time, context.event_clock.time, context.query_clock.time)
        if clocks != self._told_clocks:
            self._told_clocks = clocks
            for line in clock_lines(*clocks):
                context.persist(line)
