"""Parses the engine's log stream: frames, timestamps, and which messages were written before. Pure.

Theory: without a terminal, each message comes in a frame (stream, length, text); with a terminal, plain lines come.
With `timestamps=1`, each message starts with the time at which the engine read it. Some log drivers give this time in
the machine's own zone. It is converted to UTC with a fixed width, so that the texts sort like times. The engine cuts
lines at 16 KiB and gives all pieces of one line the same time. Therefore a position is (time, number of messages seen
with that time), separately for each stream.

A stream that is resumed with `since` begins again just before the position's time. `Resume` drops the messages
that were seen before. If they do not come again, the engine has deleted some output.
"""

import datetime
import re
from functools import lru_cache
from typing import Final, Literal

import msgspec

StreamName = Literal["stdout", "stderr"]
STREAMS: Final[dict[int, StreamName]] = {0: "stdout", 1: "stdout", 2: "stderr"}
#: frames of the engine's own errors.
ENGINE_ERROR: Final = 3
HEADER_BYTES: Final = 8
#: the engine's largest message; a longer line comes in pieces.
MESSAGE_BYTES: Final = 16_384
MAX_FRAME_BYTES: Final = 2**20
#: Podman rounds `since`, and leaves out the messages of exactly that time, some of which may be new.
_OVERLAP_NS: Final = 1_000
#: how much later than a message of the other stream the engine may store one with an earlier time.
_DISORDER_NS: Final = 10**9
_WHOLE_SECOND: Final = ".000000000Z"
#: with a terminal, the engine's own errors are lines without a time.
_COMPLAINT: Final = b"Error grabbing logs: "
_STAMP: Final = re.compile(rb"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[+-]\d\d:\d\d) ")


class FrameError(Exception):
    """The stream does not have the format that the engine promises."""


class Message(msgspec.Struct, frozen=True, gc=False):
    """One message: its stream, when it was read, its bytes with the line's end."""

    stream: StreamName
    stamp: str
    data: bytes


class Seen(msgspec.Struct, frozen=True):
    """How far one stream is written: the last time, and the number of messages with that time."""

    stamp: str = ""
    count: int = 0
    #: the last message has ended its line. Otherwise the next piece has the same time, however late it comes.
    is_whole: bool = False


class Position(msgspec.Struct, frozen=True):
    """How far both streams are written."""

    stdout: Seen = Seen()
    stderr: Seen = Seen()

    def since(self) -> str:
        """The engine's `since` for a resumed stream: `SECONDS.NANOSECONDS`, empty for the beginning."""
        seconds, fraction_ns = divmod(self.since_ns(), 10**9)
        return f"{seconds}.{fraction_ns:09d}" if seconds else ""

    def since_ns(self) -> int:
        """No message before this time is new; 0: all are."""
        streams = [seen for seen in (self.stdout, self.stderr) if seen.stamp]
        if not streams:
            return 0
        # a stream that has been quiet for long does not hold it back
        settled_ns = max(stamp_to_ns(seen.stamp) for seen in streams) - _DISORDER_NS
        ends_ns = (max(stamp_to_ns(seen.stamp), settled_ns if seen.is_whole else 0) for seen in streams)
        return min(ends_ns) - _OVERLAP_NS


def stamp_to_ns(stamp: str) -> int:
    return int(stamp_to_unix(stamp).replace(".", ""))


def ns_to_stamp(time_ns: int) -> str:
    seconds, fraction_ns = divmod(time_ns, 10**9)
    return f"{_second(seconds)}.{fraction_ns:09d}Z"


@lru_cache(maxsize=64)
def _second(seconds: int) -> str:
    return datetime.datetime.fromtimestamp(seconds, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S")


def stamp_to_unix(stamp: str) -> str:
    """A message's time as seconds and nanoseconds since 1970."""
    whole, _, fraction = stamp.rstrip("Z").partition(".")
    at = datetime.datetime.fromisoformat(whole).replace(tzinfo=datetime.UTC)
    return f"{int(at.timestamp())}.{fraction.ljust(9, '0')[:9] or '0'}"


@lru_cache(maxsize=64)
def _utc(second: bytes, zone: bytes) -> str:
    """A second of any time zone, in UTC. The result is cached, because many lines have the same second."""
    at = datetime.datetime.fromisoformat((second + zone).decode())
    return at.astimezone(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S")


def stamped(stream: StreamName, data: bytes) -> Message:
    """Split the time from the beginning of a message. A message without a time stays whole."""
    found = _STAMP.match(data)
    if found is None:
        return Message(stream, "", data)
    second, fraction, zone = found.groups(b"")
    return Message(stream, f"{_utc(second, zone)}.{fraction.decode():0<9}Z", data[found.end() :])


def _as_exact_as(model: str, stamp: str) -> str:
    """Podman 5.7 streams only whole seconds, whereas its file has their fractions."""
    return stamp.partition(".")[0] + _WHOLE_SECOND if stamp and model.endswith(_WHOLE_SECOND) else stamp


class FrameReader:
    """Collects bytes and returns complete messages of a stream without a terminal.

    `stamped`: each message begins with its time.
    """

    def __init__(self, *, stamped: bool = True) -> None:
        self._stamped = stamped
        self._rest = bytearray()
        #: errors that the engine itself has reported; the reader removes them.
        self.complaints: list[str] = []

    def feed(self, chunk: bytes) -> list[Message]:
        """Messages that are complete now. Raises FrameError."""
        self._rest += chunk
        messages: list[Message] = []
        at = 0
        while len(self._rest) - at >= HEADER_BYTES:
            kind = self._rest[at]
            size = int.from_bytes(self._rest[at + 4 : at + HEADER_BYTES], "big")
            if kind > ENGINE_ERROR or size > MAX_FRAME_BYTES:
                raise FrameError(f"unexpected log frame: stream {kind}, {size} bytes")
            end = at + HEADER_BYTES + size
            if len(self._rest) < end:
                break
            data = bytes(self._rest[at + HEADER_BYTES : end])
            if kind == ENGINE_ERROR:
                self.complaints.append(data.decode(errors="replace").strip())
            elif self._stamped:
                messages.append(stamped(STREAMS[kind], data))
            else:
                messages.append(Message(STREAMS[kind], "", data))
            at = end
        del self._rest[:at]
        return messages

    def finish(self) -> list[Message]:
        """What is left at the end: nothing, because an incomplete frame is dropped and comes again."""
        return []


class LineReader:
    """Like `FrameReader`, for a terminal: plain lines, all on stdout."""

    def __init__(self) -> None:
        self._rest = bytearray()
        self.complaints: list[str] = []

    def feed(self, chunk: bytes) -> list[Message]:
        """Messages that are complete now: up to the end of a line, or up to the engine's largest size."""
        self._rest += chunk
        messages: list[Message] = []
        while self._rest:
            stamp = _STAMP.match(self._rest)
            longest = MESSAGE_BYTES + (stamp.end() if stamp else 0)
            end = self._rest.find(b"\n", 0, longest) + 1
            if not end and len(self._rest) < longest:
                break
            end = end or longest
            line = bytes(self._rest[:end])
            if line.startswith(_COMPLAINT):
                self.complaints.append(line.decode(errors="replace").strip())
            else:
                messages.append(stamped("stdout", line))
            del self._rest[:end]
        return messages

    def finish(self) -> list[Message]:
        """The last line without an end."""
        rest, self._rest = bytes(self._rest), bytearray()
        return [stamped("stdout", rest)] if rest else []


class Resume:
    """Drops messages that were written before the stream was opened again, and keeps the position."""

    def __init__(self, position: Position) -> None:
        self.position = position
        #: (last time seen before, first time seen now) when the engine has deleted the output between them.
        self.gap: tuple[str, str] | None = None
        #: for the bytes that `accept` has returned last: (position, time), for each millisecond.
        self.times: dict[StreamName, list[tuple[int, int]]] = {}
        self._before = max(position.stdout.stamp, position.stderr.stamp)
        self._old: dict[StreamName, Seen] = {"stdout": position.stdout, "stderr": position.stderr}
        self._seen: dict[StreamName, Seen] = dict(self._old)
        self._again: dict[StreamName, int] = {"stdout": 0, "stderr": 0}
        self._live: dict[StreamName, bool] = {
            "stdout": not position.stdout.stamp,
            "stderr": not position.stderr.stamp,
        }

    def accept(self, messages: list[Message]) -> dict[StreamName, bytes]:
        """The new bytes of each stream. `position` is then after them."""
        if messages and self._before:
            # the last written message should come first again: if the first one is later, output is missing
            if _as_exact_as(self._before, messages[0].stamp) > self._before:
                self.gap = (self._before, messages[0].stamp)
            self._before = ""
        fresh: dict[StreamName, list[bytes]] = {"stdout": [], "stderr": []}
        self.times = {"stdout": [], "stderr": []}
        sizes, noted = dict.fromkeys(fresh, 0), dict.fromkeys(fresh, "")
        for message in messages:
            if self._is_new(message):
                name, millisecond = message.stream, message.stamp[:23]
                if millisecond and millisecond != noted[name]:
                    noted[name] = millisecond
                    self.times[name].append((sizes[name], stamp_to_ns(message.stamp)))
                fresh[name].append(message.data)
                sizes[name] += len(message.data)
        self.position = Position(self._seen["stdout"], self._seen["stderr"])
        return {name: b"".join(parts) for name, parts in fresh.items() if parts}

    def _is_new(self, message: Message) -> bool:
        name, old = message.stream, self._old[message.stream]
        if not self._live[name]:
            stamp = _as_exact_as(old.stamp, message.stamp)
            if stamp < old.stamp:
                return False
            if stamp == old.stamp:
                self._again[name] += 1
                if self._again[name] <= old.count:
                    return False
            self._live[name] = True
        seen = self._seen[name]
        same = seen.stamp == message.stamp
        self._seen[name] = Seen(
            message.stamp or seen.stamp, seen.count + 1 if same else 1, message.data.endswith(b"\n")
        )
        return True
