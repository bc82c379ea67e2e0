"""Links: what a simulated network does to packets: loss, delay, duplication, reordering, partitions, blocking. Pure.

Theory: for each packet, `carry` returns the delays after which it arrives (none: lost; two: duplicated). Each packet
has its own random delay, so packets may overtake each other. Streams are reliable: they fail, or their data arrives
once.
"""

import random
from dataclasses import dataclass, field

from gossip.model import Address

Path = tuple[Address, Address]


@dataclass
class Links:
    """The rules of one network; they may be changed at any time."""

    rng: random.Random
    loss: float = 0.0
    """Share of packets lost."""
    duplicate: float = 0.0
    """Share of packets that arrive twice."""
    delay_s: tuple[float, float] = (0.0005, 0.002)
    """Shortest and longest one-way delay."""
    slow: float = 0.0
    """Share of packets that are delayed by `slow_s` instead, which changes their order."""
    slow_s: float = 0.3
    cut: set[Path] = field(default_factory=set)
    """One-way paths on which everything is blocked."""
    no_packets: set[Path] = field(default_factory=set)
    """One-way paths on which packets are blocked and streams work."""
    no_streams: set[Path] = field(default_factory=set)
    """One-way paths on which streams are blocked and packets work."""
    side: dict[Address, int] = field(default_factory=dict)
    """Partition: members on different sides cannot reach each other. The default is side 0."""

    def partition(self, *sides: list[Address]) -> None:
        """Split the network into the given groups, and one group with all other members."""
        self.side = {address: number for number, group in enumerate(sides, 1) for address in group}

    def heal(self) -> None:
        """Undo partitions and blocked paths; loss and delays stay."""
        self.side = {}
        self.cut.clear()
        self.no_packets.clear()
        self.no_streams.clear()

    def reaches(self, source: Address, target: Address) -> bool:
        """Whether anything can pass from source to target."""
        same = self.side.get(source, 0) == self.side.get(target, 0) if self.side else True
        return same and (source, target) not in self.cut

    def streams_pass(self, source: Address, target: Address) -> bool:
        """Whether a stream can be opened, which needs both directions."""
        if (source, target) in self.no_streams:
            return False
        return self.reaches(source, target) and self.reaches(target, source)

    def carry(self, source: Address, target: Address) -> list[float]:
        """The delays after which the copies of one packet arrive."""
        if not self.reaches(source, target) or (source, target) in self.no_packets:
            return []
        rng = self.rng
        if self.loss and rng.random() < self.loss:
            return []
        arrivals = [self._delay_s()]
        if self.duplicate and rng.random() < self.duplicate:
            arrivals.append(self._delay_s())
        return arrivals

    def _delay_s(self) -> float:
        if self.slow and self.rng.random() < self.slow:
            return self.slow_s * (0.5 + self.rng.random())
        low, high = self.delay_s
        return low + (high - low) * self.rng.random()

    def stream_delay_s(self) -> float:
        """The delay of a stream in one direction. Lost segments are sent again: they cost time, but no data is lost."""
        again = 0.2 if self.loss and self.rng.random() < self.loss else 0.0
        return self._delay_s() + again
