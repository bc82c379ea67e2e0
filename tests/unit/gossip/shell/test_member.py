"""The life of one member in a program: calls that are cut short end with an error, and nothing stays behind."""

import asyncio
import gc
import socket
from collections.abc import Awaitable, Callable

import pytest

import gossip
from gossip import Gossip, NotRunning
from gossip.shell.runner import Runner
from tests.support.gossip.virtual import network, now_s, seeds, virtually, wait_for
from tests.support.socketkit import config, until

PENDING: dict[str, Callable[[Gossip], Awaitable[object]]] = {
    "join": lambda member: member.join(seeds(7)),
    "join_until": lambda member: member.join_until(seeds(7), first_s=100.0, max_s=1000.0),
    "query": lambda member: member.query("who", timeout_s=60.0),
    "wait_joined": lambda member: member.wait_joined(timeout_s=1000.0),
}


@pytest.mark.parametrize("what", PENDING)
@pytest.mark.parametrize("after_s", [0.01, 5.0, 40.0])
def test_a_close_ends_pending_calls_with_an_error(what: str, after_s: float) -> None:
    """They were cancelled before, which ends a group of tasks without a word."""

    async def main() -> None:
        async with network() as net:
            member = await net.start(0)
            net.links.partition([net.address(0)])
            call = asyncio.ensure_future(PENDING[what](member))
            # sleep: virtual time
            await asyncio.sleep(after_s)
            if call.done():
                call.exception()
                return
            closed_s = now_s()
            await member.close()
            with pytest.raises(NotRunning, match="m0"):
                await call
            assert now_s() - closed_s < 1.0

    virtually(main())


@pytest.mark.parametrize("turns", range(8))
async def test_a_cancelled_start_frees_its_port(turns: int) -> None:
    with socket.socket() as free:
        free.bind(("127.0.1.1", 0))
        port = free.getsockname()[1]
    import msgspec

    wanted = msgspec.structs.replace(config(0), port=port)
    member = Gossip(wanted)
    start = asyncio.create_task(member.start())
    for _ in range(turns):
        await asyncio.sleep(0)
    start.cancel()
    await asyncio.wait([start])
    if not start.cancelled():
        await member.close()
    async with Gossip(wanted) as again:
        assert again.address == ("127.0.1.1", port)


async def test_a_start_that_fails_frees_its_port_and_can_be_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    member = Gossip(config(0))
    opened = []

    def broken(self: Runner, *_arguments: object) -> None:
        opened.append(self.transport)
        raise OSError("no")

    with monkeypatch.context() as patch:
        patch.setattr(Runner, "start", broken)
        with pytest.raises(OSError, match="no"):
            await member.start()
    assert opened[0]._packets is None
    await member.start()
    await member.close()


async def test_only_one_of_two_starts_counts() -> None:
    member = Gossip(config(0))
    results = await asyncio.gather(member.start(), member.start(), return_exceptions=True)
    assert results[0] is None and isinstance(results[1], NotRunning)
    await member.close()


def test_a_reader_that_stops_by_break_leaves_nothing() -> None:
    async def main() -> None:
        async with network() as net:
            member = await net.start(0)
            kept = member.events()
            for number in range(50):
                member.user_event("e", b"%d" % number)
                async for _event in kept:
                    break
            for _ in range(50):
                feed = member.events()
                member.user_event("again")
                async for _event in feed:
                    break
                del feed
            gc.collect()
            assert len(member._running.feeds) == 1
            kept.close()
            assert len(member._running.feeds) == 0

    virtually(main())


def test_a_waiting_reader_is_kept_although_nobody_else_holds_it() -> None:
    """A program may start a task that reads events, and keep neither the task nor the stream."""

    async def main() -> None:
        seen: list[str] = []

        async def read(member: Gossip) -> None:
            async for event in member.events():
                seen.append(event.kind.value)

        async with network() as net:
            member = await net.start(0)
            asyncio.create_task(read(member))  # noqa: RUF006
            # sleep: virtual time
            await asyncio.sleep(1.0)
            gc.collect()
            member.user_event("e")
            await wait_for(lambda: seen == ["user"], 1.0)

    virtually(main())


async def test_the_package_is_typed_and_exports_what_it_returns() -> None:
    from importlib.resources import files

    assert (files("gossip") / "py.typed").is_file()
    async with Gossip(config(0)) as member:
        assert type(member.events()) is gossip.Feed
        assert type(member.join_state()) is gossip.JoinState
        await until(lambda: member.members() != (), 1.0)


def test_one_address_as_text_is_one_address(monkeypatch: pytest.MonkeyPatch) -> None:
    """A text is a sequence too, but its characters are no addresses or names."""

    def no_lookups(*arguments: object, **options: object) -> None:
        raise OSError(f"nothing may be looked up here: {arguments}")

    monkeypatch.setattr(socket, "getaddrinfo", no_lookups)

    async def main() -> None:
        async with network() as net:
            one, two, three = [await net.start(number) for number in range(3)]
            (address,) = seeds(0)
            assert (await two.join(address)).joined == (address,)
            assert (await two.join_until(address)).joined == (address,)
            three.stay_joined(address)
            await three.wait_joined(members=3, timeout_s=10.0)
            one.on_query(lambda name, payload, source: b"yes")
            assert (await two.query("who", nodes="m0")).asked == ("m0",)

    virtually(main())
