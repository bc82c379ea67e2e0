"""Prober: the failure detector. It probes one member at a time; without an answer, it tries helpers and TCP. Pure.

Theory: in each interval, one member is pinged. If it does not answer within the timeout, helpers are asked to ping it,
and a TCP connection is tried. If there is still no answer at the end of the interval, the member is suspected. The
interval is longer when this member doubts its own health. A helper that cannot reach the target either sends a nack. A
nack shows that the connection to the helper works; missing nacks therefore count against this member's own health. An
answer over TCP alone counts as alive, and is reported. A ping to a suspect contains the suspicion, so that it can
refute it at once.

Source: SWIM section 4; Lifeguard LHA-Probe and buddy system; memberlist for TCP. Helpers are chosen from a shuffled
copy in small clusters, where random positions could miss the only candidate.
"""

from gossip import limits
from gossip.core.context import Context
from gossip.core.membership import Membership
from gossip.core.table import Record
from gossip.core.timers import Timer
from gossip.errors import DecodeError
from gossip.model import Address, State
from gossip.wire.codec import decode, encode
from gossip.wire.messages import Ack, IndirectPing, Nack, Ping, Suspect

_SMOOTHING = 0.125


def _smooth(before_s: float | None, took_s: float) -> float:
    return took_s if before_s is None else before_s + _SMOOTHING * (took_s - before_s)


class Probe:
    """One probe in progress."""

    __slots__ = (
        "asked",
        "deadline_s",
        "nacks",
        "nacks_wanted",
        "op",
        "reached",
        "sequence",
        "started_s",
        "target",
    )

    def __init__(self, target: Record, sequence: int, started_s: float, deadline_s: float) -> None:
        self.target = target
        self.sequence = sequence
        self.started_s = started_s
        self.deadline_s = deadline_s
        self.asked = False
        self.nacks: list[Address] = []
        self.nacks_wanted = 0
        self.op = 0
        self.reached = False


class Prober:
    """Owns the probe in progress (at most one), and those that it runs for other members."""

    def __init__(self, context: Context, membership: Membership) -> None:
        self.context = context
        self.membership = membership
        self.probe: Probe | None = None
        self._relayed: dict[int, tuple[Address, int, Timer]] = {}

    def start(self) -> None:
        """Start at a random time, so that the members do not all probe at the same moment."""
        self.context.after(self.context.rng.random() * self.context.timing.probing.interval_s, self._tick)

    def _tick(self) -> None:
        context, probing = self.context, self.context.timing.probing
        context.after(probing.interval_s, self._tick)
        if self.probe is not None and self.probe.deadline_s <= context.now:
            self._conclude(self.probe)
        if self.probe is not None or self.membership.departing:
            return  # a tick during a running probe is skipped
        target = context.table.next_target(self._keep_in_ring)
        if target is None:
            return
        context.metrics.probes += 1
        deadline = context.now + context.awareness.scale(probing.interval_s)
        probe = self.probe = Probe(target, context.next_sequence(), context.now, deadline)
        self._ping(target, probe.sequence)
        context.after(probing.timeout_s, lambda: self._ask_helpers(probe))
        context.timers.at(deadline, lambda: self._conclude(probe))

    def _keep_in_ring(self, record: Record) -> bool:
        return self.context.now - record.changed_s < self.context.timing.spreading.to_the_dead_s

    def _ping(self, target: Record, sequence: int) -> None:
        host, port = self.context.address
        ping = Ping(seq=sequence, node=target.name, source=self.context.name, host=host, port=port)
        parts = [encode(ping)]
        if target.state is State.SUSPECT:
            accusation = Suspect(incarnation=target.incarnation, node=target.name, accuser=self.context.name)
            parts.append(encode(accusation))
        self.context.send(target.address, parts)

    def _ask_helpers(self, probe: Probe) -> None:
        if probe is not self.probe:
            return
        context, target = self.context, probe.target
        probe.asked = True
        host, port = context.address
        helpers = context.table.pick(
            context.timing.probing.helpers,
            lambda record: record.state is State.ALIVE and record is not target,
        )
        for helper in helpers:
            nack = helper.versions.max >= 2
            probe.nacks_wanted += nack
            request = IndirectPing(
                seq=probe.sequence,
                node=target.name,
                host=target.host,
                port=target.port,
                nack=nack,
                source=context.name,
                source_host=host,
                source_port=port,
            )
            context.send(helper.address, [encode(request)])
        left_s = probe.deadline_s - context.now
        if left_s > 0:
            probe.op = context.next_op()
            ping = Ping(seq=probe.sequence, node=target.name, source=context.name)
            context.open_stream(probe.op, target.address, context.envelope.wrap_frame(encode(ping)), left_s)

    def hear_stream(self, op: int, data: bytes | None) -> bool:
        """Handle the outcome of a TCP ping; False when `op` is not one."""
        probe = self.probe
        if probe is None or probe.op != op:
            return False
        if data is not None:
            try:
                message = decode(self.context.envelope.unwrap_frame(data)[0])
            except DecodeError as error:
                self.context.metrics.dropped(error.reason)
            else:
                probe.reached = isinstance(message, Ack) and message.seq == probe.sequence
        return True

    def hear_ack(self, message: Ack, source: Address) -> None:
        """Handle an answer to this member's own probe, or to one that it runs for another member."""
        probe, context = self.probe, self.context
        if probe is not None and message.seq == probe.sequence:
            self.probe = None
            context.awareness.change(-1)
            if not probe.asked:
                took_s = context.now - probe.started_s
                context.metrics.round_trip_s = _smooth(context.metrics.round_trip_s or None, took_s)
                probe.target.round_trip_s = _smooth(probe.target.round_trip_s, took_s)
            return
        relayed = self._relayed.pop(message.seq, None)
        if relayed is not None:
            asker, sequence, timer = relayed
            timer.cancel()
            context.send(asker, [encode(Ack(seq=sequence))])

    def hear_nack(self, message: Nack, source: Address) -> None:
        """Handle the report of a helper that could not reach the target either."""
        probe = self.probe
        if probe is not None and message.seq == probe.sequence and source not in probe.nacks:
            probe.nacks.append(source)

    def _conclude(self, probe: Probe) -> None:
        if probe is not self.probe:
            return
        self.probe = None
        context, target = self.context, probe.target
        if probe.reached:
            context.metrics.probes_by_stream += 1
            context.notice(
                "udp_blocked", target.name, "responds over TCP but not over UDP; check firewalls and NAT"
            )
            return
        context.metrics.probes_failed += 1
        missed = probe.nacks_wanted - len(probe.nacks)
        context.awareness.change(max(0, missed) if probe.nacks_wanted else 1)
        if target.living:
            self.membership.hear_suspect(
                Suspect(incarnation=target.incarnation, node=target.name, accuser=context.name)
            )

    def abandon(self) -> None:
        """Drop the probe in progress: this process was paused, and may have missed the answer."""
        self.probe = None

    def hear_ping(self, message: Ping, source: Address) -> None:
        """Answer a ping; a ping for another name gets no answer."""
        if message.node and message.node != self.context.name:
            self.context.metrics.refuse("other_name")
            return
        address = (message.host, message.port) if message.host and message.port else source
        self.context.send(address, [encode(Ack(seq=message.seq))])

    def hear_indirect_ping(self, message: IndirectPing, source: Address) -> None:
        """Ping a member on behalf of another one."""
        context = self.context
        if len(self._relayed) >= limits.RELAYED_PROBES_MAX:
            context.metrics.refuse("relays_full")
            return
        asker = (message.source_host, message.source_port) if message.source_port else source
        sequence = context.next_sequence()
        due = context.now + context.timing.probing.timeout_s
        timer = context.timers.at(due, lambda: self._give_up(sequence, message.nack))
        self._relayed[sequence] = (asker, message.seq, timer)
        host, port = context.address
        ping = Ping(seq=sequence, node=message.node, source=context.name, host=host, port=port)
        context.send((message.host, message.port), [encode(ping)])

    def _give_up(self, sequence: int, nack: bool) -> None:
        relayed = self._relayed.pop(sequence, None)
        if relayed is not None and nack:
            self.context.send(relayed[0], [encode(Nack(seq=relayed[1]))])

    def check_invariants(self) -> None:
        """Raises: AssertionError when there are too many probes for others, or when this member probes itself."""
        assert len(self._relayed) <= limits.RELAYED_PROBES_MAX
        if self.probe is not None:
            assert self.probe.target.name != self.context.name, "a member probes itself"
