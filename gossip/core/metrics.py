"""Counters and gauges of one member. Pure."""

from dataclasses import dataclass, field


@dataclass(slots=True)
class Metrics:
    """Counters since the start, which only increase, and a few gauges. The shell adds its own values."""

    packets_in: int = 0
    packets_out: int = 0
    bytes_in: int = 0
    bytes_out: int = 0
    streams_in: int = 0
    streams_out: int = 0
    stream_bytes_in: int = 0
    stream_bytes_out: int = 0
    decode_errors: dict[str, int] = field(default_factory=dict)
    """Input that could not be decoded, by reason."""
    parts_lost: int = 0
    """Messages that were missing in truncated packets."""
    refused: dict[str, int] = field(default_factory=dict)
    """Valid messages that were rejected, by reason."""
    probes: int = 0
    probes_failed: int = 0
    probes_by_stream: int = 0
    """Probes that were answered only over TCP, because UDP is blocked on that path."""
    round_trip_s: float = 0.0
    """Smoothed round-trip time of direct probes."""
    suspected: int = 0
    buried: int = 0
    refuted: int = 0
    """How often this member refuted a report that it is suspect or dead."""
    conflicts: int = 0
    """How often two addresses claimed the same name."""
    late: int = 0
    """How often this process was paused for longer than limits.LATE_S."""
    exchanges: int = 0
    exchanges_failed: int = 0
    health_score: int = 0
    """0 is healthy. A higher score means that this member may have a problem itself."""
    queue_depth: int = 0
    broadcasts_dropped: int = 0
    members_living: int = 0
    tombstones: int = 0
    feeds_resynced: int = 0
    """How often an event reader was too slow and had to read the member table again."""
    streams_refused: int = 0
    """Inbound streams that were closed because of a limit."""
    send_errors: int = 0

    def dropped(self, reason: str) -> None:
        """Count input that could not be decoded."""
        self.decode_errors[reason] = self.decode_errors.get(reason, 0) + 1

    def refuse(self, reason: str) -> None:
        """Count a message that was rejected."""
        self.refused[reason] = self.refused.get(reason, 0) + 1
