"""Whatever bytes a peer sends: they are read or refused, and what is kept for that peer stays bounded."""

from typing import Any

import msgspec
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.api.access import Caller, Role
from daemon.api.catalog import OPERATIONS
from daemon.model.base import decode, encode
from daemon.model.errors import EncampError, InvalidInput, PeerFault
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.frames import Header, Kind, decode_failure, encode_header, frames_of
from daemon.rpc.peer import CALLS_MAX, Peer
from tests.support.banks import examples

#: what is put into the required fields of a request.
_FILLING = {str: "x", int: 1, bool: True, float: 1.0, bytes: b"x"}


def sample(type_: Any) -> Any:
    """Plain data that reads as a request of this type, with as little as it must have."""
    found = {}
    for field in msgspec.structs.fields(type_):
        if field.required:
            inner = getattr(field.type, "__origin__", field.type)
            if isinstance(inner, type) and issubclass(inner, msgspec.Struct):
                found[field.encode_name] = sample(inner)
            else:
                found[field.encode_name] = _FILLING.get(inner, [])
    return found


#: (type, its bytes) of each method's request and answer.
SAMPLES = [
    (type_, encode(sample(type_)))
    for method in OPERATIONS.values()
    for type_ in (method.request, method.response)
]


def damaged(raw: bytes, draw: Any) -> bytes:
    """The bytes with some changed, cut out, or added."""
    data = bytearray(raw)
    for _ in range(draw.draw(st.integers(1, 4))):
        at = draw.draw(st.integers(0, len(data)))
        if draw.draw(st.booleans()) and at < len(data):
            data[at] = draw.draw(st.integers(0, 255))
        else:
            data[at : at + draw.draw(st.integers(0, 3))] = draw.draw(st.binary(max_size=6))
    return bytes(data)


def test_the_samples_are_read() -> None:
    assert len(SAMPLES) > 150
    assert sum(_reads(type_, raw) for type_, raw in SAMPLES) > 0.9 * len(SAMPLES)


def _reads(type_: Any, raw: bytes) -> bool:
    try:
        decode(raw, type_)
    except InvalidInput:
        return False
    return True


@settings(max_examples=examples(100, 300))
@given(st.sampled_from(SAMPLES), st.data())
def test_damaged_bodies_are_read_or_refused(found: tuple[Any, bytes], draw: Any) -> None:
    type_, raw = found
    _reads(type_, damaged(raw, draw))
    _reads(type_, draw.draw(st.binary(max_size=40)))


@settings(max_examples=examples(50, 150))
@given(st.lists(st.binary(max_size=30), max_size=6), st.data())
def test_damaged_messages_are_read_or_refused(parts: list[bytes], draw: Any) -> None:
    whole = encode_header(Header(Kind.REQUEST, True, 7, "Job.List", 1000))
    for message in (parts, [damaged(whole, draw), b""], [whole, b"", *parts]):
        try:
            assert all(isinstance(header, Header) for header, _ in frames_of(message))
        except PeerFault:
            pass
        assert isinstance(decode_failure(b"".join(message)), EncampError)


FRAMES = st.tuples(
    st.builds(
        Header,
        kind=st.integers(0, 9),
        from_initiator=st.booleans(),
        call_id=st.integers(-1, 12),
        method=st.sampled_from([*OPERATIONS, "", "No.Such"]),
        number=st.integers(-(2**31), 2**63 - 1),
    ),
    st.sampled_from([b"", b"\x80", b"x", b"\xc1" * 9]),
)


@settings(max_examples=examples(60, 200))
@given(st.lists(FRAMES, max_size=60), st.sampled_from([Role.STRANGER, Role.NODE, Role.OPERATOR]))
async def test_a_peer_that_sends_anything_is_answered_or_given_up(
    frames: list[tuple[Header, bytes]], role: Role
) -> None:
    sent: list[Header] = []
    faults: list[EncampError] = []
    peer = Peer(
        "odd",
        lambda header, body: sent.append(header),
        Dispatcher(),
        Caller(role=role),
        on_fault=faults.append,
    )
    try:
        for header, body in frames:
            peer.handle(header, body)
            assert len(peer._in_tasks) <= CALLS_MAX and len(peer._in_streams) <= len(peer._in_tasks)
    finally:
        await peer.close()
    assert all(task.done() for task in peer._in_tasks.values())
    assert all(isinstance(fault, PeerFault) for fault in faults)
