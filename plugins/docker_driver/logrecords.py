"""Parses the files in which Podman, and Docker before 23, store a container's output. Pure.

Theory: each gives the messages that the engine's own stream would, so a position holds for both. Splitting is apart
from parsing, so that a reader can skip what it has seen.
Sources: the engines' descriptions of `json-file` and `local`, with entry.proto; the log format of Kubernetes' CRI.
"""

from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

import msgspec

from plugins.docker_driver.logframes import FrameError, Message, StreamName, ns_to_stamp, stamped

_STREAMS: Final[dict[object, StreamName]] = {b"stdout": "stdout", b"stderr": "stderr"}
_SIZE_BYTES: Final = 4
#: a message has 16 KiB, which JSON's escapes can make six times as long.
RECORD_BYTES_MAX: Final = 1 << 17
#: the fields of Docker's LogEntry, and the one of its `_PIECE` that marks the end of a line.
_SOURCE, _TIME, _LINE, _IS_PARTIAL, _PIECE, _IS_LAST = 1, 2, 3, 4, 5, 1


class Format(NamedTuple):
    """Both functions raise FrameError."""

    #: the complete records at the beginning of the bytes, and how many bytes they take.
    split: Callable[[bytes], tuple[list[bytes], int]]
    parse: Callable[[bytes], Message]


class _JsonRecord(msgspec.Struct):
    log: str
    stream: StreamName
    time: str


def _split_lines(data: bytes) -> tuple[list[bytes], int]:
    *lines, rest = data.split(b"\n")
    return lines, len(data) - len(rest)


def _split_sized(data: bytes) -> tuple[list[bytes], int]:
    """A record has its size before and after it."""
    records = []
    at = 0
    while len(size := data[at : at + _SIZE_BYTES]) == _SIZE_BYTES:
        end = at + _SIZE_BYTES + int.from_bytes(size)
        if end - at > RECORD_BYTES_MAX:
            raise FrameError("a record is too large")
        if end + _SIZE_BYTES > len(data):
            break
        if not data.startswith(size, end):
            raise FrameError("a record is torn")
        records.append(data[at + _SIZE_BYTES : end])
        at = end + _SIZE_BYTES
    return records, at


def _with_time(stream: StreamName | None, time: bytes, data: bytes) -> Message:
    try:
        message = stamped(stream or "stdout", b"%b %b" % (time, data))
    except (ValueError, OverflowError) as error:
        raise FrameError(f"a record has a wrong time: {error}") from None
    if stream is None or not message.stamp:
        raise FrameError("a record lacks its time or its stream")
    return message


def _parse_cri(record: bytes) -> Message:
    time, stream, kind, data = (*record.split(b" ", 3), b"", b"", b"")[:4]
    return _with_time(_STREAMS.get(stream), time, data if kind == b"P" else data + b"\n")


def _parse_json(record: bytes) -> Message:
    try:
        fields = msgspec.json.decode(record, type=_JsonRecord)
    except (ValueError, RecursionError) as error:
        raise FrameError(str(error)) from None
    return _with_time(fields.stream, fields.time.encode(), fields.log.encode())


def _parse_local(record: bytes) -> Message:
    fields = dict(_protobuf_fields(record))
    stream, time_ns = _STREAMS.get(fields.get(_SOURCE)), fields.get(_TIME)
    line, piece = fields.get(_LINE, b""), fields.get(_PIECE, b"")
    if not (stream and isinstance(time_ns, int) and isinstance(line, bytes) and isinstance(piece, bytes)):
        raise FrameError("a record lacks its time or its stream")
    ends_line = not fields.get(_IS_PARTIAL) or dict(_protobuf_fields(piece)).get(_IS_LAST)
    return Message(stream, ns_to_stamp(time_ns), line + b"\n" if ends_line else line)


def _protobuf_fields(data: bytes) -> Iterator[tuple[int, int | bytes]]:
    """Only numbers and strings, with field numbers below 16."""
    at = 0
    while at < len(data):
        number, is_string = data[at] >> 3, data[at] & 7
        value, at = _varint(data, at + 1)
        yield number, data[at : at + value] if is_string else value
        at += value if is_string else 0


def _varint(data: bytes, at: int) -> tuple[int, int]:
    """The value, and where it ends."""
    value = 0
    for count, byte in enumerate(data[at : at + 9]):
        value |= (byte & 0x7F) << 7 * count
        if byte < 0x80:
            return value, at + count + 1
    raise FrameError("a record ends within a number")


CRI: Final = Format(_split_lines, _parse_cri)
JSON: Final = Format(_split_lines, _parse_json)
LOCAL: Final = Format(_split_sized, _parse_local)
