"""The consensus's own sockets: only servers of this cluster are heard, also while their keys are rotated."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from daemon.consensus.port import Entry, EntryKind
from daemon.consensus.raft.messages import AnyMessage, Append, Heartbeat
from daemon.consensus.sockets import RaftSockets
from daemon.rpc.address import parse_address
from daemon.rpc.cluster_key import derive, new_cluster_key

OLD, NEW, FOREIGN = new_cluster_key(), new_cluster_key(), new_cluster_key()


@asynccontextmanager
async def server(heard: list[str], *keys: bytes) -> AsyncIterator[RaftSockets]:
    sockets = RaftSockets(derive(keys).credentials if keys else None)

    def note(sender: str, message: AnyMessage) -> None:
        heard.append(sender)

    sockets.listen(note, lambda server_id: None)
    await sockets.start(parse_address("127.0.0.1:0"))
    yield sockets
    await sockets.close()


def beat(sender: str) -> Heartbeat:
    return Heartbeat(cluster_id="c", sender=sender, receiver="", term=1, config_index=0, commit=0, round=0)


def append(term: int, data: bytes = b"") -> Append:
    entries = (Entry(index=1, term=1, kind=EntryKind.COMMAND, data=data),) if data else ()
    return Append(
        cluster_id="c", sender="one", receiver="two", term=term, config_index=0,
        prev_index=0, prev_term=0, commit=0, entries=entries,
    )  # fmt: skip


async def spoken(one: tuple[bytes, ...], two: tuple[bytes, ...], limit_s: float = 10.0) -> set[str]:
    """Who of `one` and `two` was heard by the other, when both speak all the time."""
    heard: list[str] = []
    async with server(heard, *one) as first, server(heard, *two) as second:
        first.follow({"two": second.address})
        second.follow({"one": first.address})
        until = asyncio.get_running_loop().time() + limit_s
        while len(set(heard)) < 2 and asyncio.get_running_loop().time() < until:
            first.send("two", beat("one"))
            second.send("one", beat("two"))
            await asyncio.sleep(0.02)
    return set(heard)


@pytest.mark.parametrize(
    ("one", "two"),
    [((), ()), ((OLD,), (OLD,)), ((OLD,), (OLD, NEW)), ((OLD, NEW), (NEW, OLD)), ((NEW, OLD), (NEW,))],
    ids=["open", "one key", "learnt", "used", "forgotten"],
)
async def test_servers_hear_each_other_at_every_step_of_a_rotation(
    one: tuple[bytes, ...], two: tuple[bytes, ...]
) -> None:
    assert await spoken(one, two) == {"one", "two"}


@pytest.mark.parametrize("other", [(FOREIGN,), ()], ids=["another cluster", "no key"])
async def test_nobody_else_is_heard(other: tuple[bytes, ...]) -> None:
    assert await spoken((OLD,), other, limit_s=1.0) == set()


async def test_a_question_whether_entries_have_arrived_does_not_overtake_them() -> None:
    """Otherwise it is answered with no, and the same megabytes are sent again and again over a slow link."""
    heard: list[AnyMessage] = []
    async with server([]) as first, server([]) as second:
        second.listen(lambda sender, message: heard.append(message), lambda server_id: None)
        first.follow({"two": second.address})
        async with asyncio.timeout(20):
            # until both connections stand
            while {type(message) for message in heard} != {Heartbeat, Append}:
                first.send("two", beat("one"))
                first.send("two", append(1))
                await asyncio.sleep(0.02)
            first.send("two", append(2, bytes(12 << 20)))
            first.send("two", append(2))
            while len(asked := [each for each in heard if each.term == 2]) < 2:
                await asyncio.sleep(0.02)
    assert [isinstance(each, Append) and len(each.entries) for each in asked] == [1, 0]
