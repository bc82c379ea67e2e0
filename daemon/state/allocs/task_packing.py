"""Task states as bytes: the form in which the row of an allocation stores them. Pure.

Theory: as structs, the task states of a million rows take 2 GB, and a garbage collection takes seconds. Here they are
arrays without field names, about a quarter of their size on the wire. These are compressed (deflate) with a dictionary
of the usual words: 171 bytes become 42 for a running task, in 5 us. The packed structs are created from the real ones,
so a new field (always added at the end, with a default) needs no change here.
"""

import re
import zlib
from typing import Any

import msgspec
from msgspec.structs import astuple

from daemon.model.base import decode, encode
from daemon.model.older import texts as older_texts
from daemon.model.tasks import OOM_KILLS, EventType, TaskEvent, TaskState

#: first byte of data that was compressed with _USUAL; without it, the data is only encoded (a map, 0x80 and up).
_DEFLATED = b"\x01"
#: what most task states have in common, the most frequent last. Never change it: stored data would become unreadable.
_USUAL = (
    b"All main tasks of the allocation have ended Sibling Task Failed of the same allocation has failed Leader "
    b"Task Dead Not Restarting restart_reason starts again in start_delay Driver Failure driver_error Killing "
    b"Stop signal SIGTERM sent; killed after 5s if it still runs then kill_timeout kill_signal kill_reason "
    b"Terminated Exit Code: exit_code signal Killed Task ended by the node\x80\x00\x00\xc2\x98\xa4dead\xc2\x00"
    b"\x00\xcf\x18\xa4task\x97\xa7running\xc2\x00\x00\xcf\x18\x93\x98\xa8Received\xcf\x18\xa0\xb9Task received "
    b"by the node\x80\x00\x00\xc2\x98\xaaTask Setup\xcf\x18\xa0\xbePreparing the task's director"
    b"y\x80\x00\x00\xc2\x98\xa7Started\xcf\x18\xa0\xacTask started\x80\x00\x00\xc2"
)
_WINDOW_BITS = 12
#: packed states with a restart are longer than this, and those of one task that simply runs are mostly shorter.
_RESTART_BYTES_MIN = 56
_RESTARTING = EventType.RESTARTING.encode()
#: the beginning of both "Restarting" and "Restart Signaled".
_RESTART = b"Restart"
_MAX_RUN = EventType.MAX_RUN_DURATION.encode()
_CHECK_FAILING = EventType.CHECK_FAILING.encode()
_SETUP_FAILURE = EventType.SETUP_FAILURE.encode()
_OOM_KILLS_KEY = encode(OOM_KILLS)
#: the key with the first byte of a short string after it. A task of that name must not change how a log replays.
_OOM_KILLS = re.compile(re.escape(_OOM_KILLS_KEY) + rb"[\xa1-\xbf]")
#: copied for each use, because loading the dictionary costs more.
_DEFLATER = zlib.compressobj(9, zlib.DEFLATED, -_WINDOW_BITS, 1, zlib.Z_DEFAULT_STRATEGY, _USUAL)


def _array_twin(struct: type[msgspec.Struct], **other_types: Any) -> Any:
    """The same fields, encoded as an array."""
    fields: list[Any] = []
    for field in msgspec.structs.fields(struct):
        kind = other_types.get(field.name, field.type)
        if field.default_factory is not msgspec.NODEFAULT:
            fields.append((field.name, kind, msgspec.field(default_factory=field.default_factory)))
        elif field.default is not msgspec.NODEFAULT:
            fields.append((field.name, kind, field.default))
        else:
            fields.append((field.name, kind))
    return msgspec.defstruct(
        f"Packed{struct.__name__}", fields, frozen=True, kw_only=True, gc=False, array_like=True
    )


_EVENTS_AT = TaskState.__struct_fields__.index("events")
_EVENTS: Any = tuple.__class_getitem__((_array_twin(TaskEvent), ...))
_STATES: Any = dict.__class_getitem__((str, _array_twin(TaskState, events=_EVENTS)))


def pack_states(states: dict[str, TaskState]) -> bytes:
    """Encoded task states; empty for none."""
    if not states:
        return b""
    deflater = _DEFLATER.copy()
    data = encode({name: _as_array(state) for name, state in states.items()})
    return _DEFLATED + deflater.compress(data) + deflater.flush()


def _as_array(state: TaskState) -> list[Any]:
    """The same array as from the state's packed struct, in a quarter of the time of a conversion."""
    fields = list(astuple(state))
    fields[_EVENTS_AT] = tuple(map(astuple, state.events))
    return fields


def unpack_states(data: bytes) -> dict[str, TaskState]:
    """The task states of a row."""
    if not data:
        return {}
    return msgspec.convert(decode(_inflated(data), _STATES), dict[str, TaskState], from_attributes=True)


def mentions_restart(data: bytes) -> bool:
    """False when no task has a restart among its events. Far cheaper than unpacking."""
    return len(data) > _RESTART_BYTES_MIN and _RESTART in _inflated(data)


def mentions_failure(data: bytes, *, of_any_kind: bool = False) -> bool:
    """False when no restart policy and no limit has acted on any task.

    With `of_any_kind`, failed checks and setups count too. A node may report the latter before the status is `failed`.
    """
    text = _inflated(data) if len(data) > _RESTART_BYTES_MIN else b""
    return (
        _RESTARTING in text
        or _MAX_RUN in text
        or (_OOM_KILLS_KEY in text and _OOM_KILLS.search(text) is not None)
        or older_texts.mentions_oom_kill(text)
        or (of_any_kind and (_CHECK_FAILING in text or _SETUP_FAILURE in text))
    )


def _inflated(data: bytes) -> bytes:
    return (
        zlib.decompressobj(-_WINDOW_BITS, _USUAL).decompress(data[1:]) if data.startswith(_DEFLATED) else data
    )
