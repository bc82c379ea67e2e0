"""Members find each other through configured addresses, however apart they started, and know who is missing and why."""

import logging
import socket
from typing import Any

import msgspec
import pytest

from gossip import LAN, Config, ConfigError, Gossip, JoinFailed, Status
from gossip.config import Lifecycle
from gossip.shell import addresses
from gossip.wire import messages as m
from gossip.wire.codec import encode
from tests.support.gossip.virtual import Net, network, now_s, seeds, virtually, wait_for
from tests.support.socketkit import at, config, until


def living(member: Gossip) -> int:
    return sum(other.status is Status.ALIVE for other in member.members())


def warnings(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING]


@pytest.mark.parametrize(("seed", "cut_s"), [(1, 45.0), (2, 45.0), (3, 400.0)])
def test_two_groups_that_start_apart_find_each_other(seed: int, cut_s: float) -> None:
    async def main() -> None:
        async with network(seed) as net:
            net.links.partition([net.address(number) for number in (0, 1)])
            for number in range(5):
                (await net.start(number)).stay_joined(seeds(0, 1, 2, 3, 4))
            await wait_for(lambda: [living(member) for member in net.members] == [2, 2, 3, 3, 3], cut_s)
            await net.members[0]._running.pause(cut_s)
            net.links.heal()
            await wait_for(lambda: all(living(member) == 5 for member in net.members), 60.0)
            assert all(member.join_state().missing == {} for member in net.members)

    virtually(main())


def test_groups_that_forgot_each_other_find_each_other() -> None:
    """The cut lasts longer than failed members are remembered."""
    life = Lifecycle(reconnect_timeout_s=300.0, tombstone_timeout_s=300.0)
    timing = msgspec.structs.replace(LAN, lifecycle=life)

    async def main() -> None:
        async with network() as net:
            for number in range(4):
                (await net.start(number, timing)).stay_joined(seeds(0, 1, 2, 3))
            await wait_for(lambda: all(living(member) == 4 for member in net.members), 60.0)
            net.links.partition([net.address(0), net.address(1)])
            await wait_for(lambda: all(len(member.members()) == 2 for member in net.members), 500.0)
            net.links.heal()
            await wait_for(lambda: all(living(member) == 4 for member in net.members), 60.0)

    virtually(main())


def test_a_missing_address_costs_little(caplog: pytest.LogCaptureFixture) -> None:
    """A member that is gone for good is tried about twice a minute, and the log says so once."""

    async def main() -> None:
        async with network() as net:
            for number in range(2):
                (await net.start(number)).stay_joined(seeds(0, 1, 2))
            one = net.members[0]
            await one.wait_joined(timeout_s=60.0)
            before = one.metrics().exchanges_failed
            await one._running.pause(1200.0)
            assert 20 <= one.metrics().exchanges_failed - before <= 90
            assert list(one.join_state().missing) == seeds(2)
            assert len([text for text in warnings(caplog) if text.startswith("m0 cannot join")]) == 1

    virtually(main())


@pytest.mark.parametrize(
    ("one", "two"),
    [
        ({"keys": (b"a" * 32,)}, {"keys": (b"b" * 32,)}),
        ({"keys": (b"a" * 32,)}, {}),
        ({"label": "blue"}, {"label": "red"}),
        ({"label": "blue"}, {}),
    ],
)
def test_another_key_or_label_is_named(one: Any, two: Any, caplog: pytest.LogCaptureFixture) -> None:
    """Both sides warn at once, once, and a program can ask."""

    async def main() -> None:
        async with network() as net:
            for number, fields in enumerate((one, two)):
                (await net.start(number, **fields)).stay_joined(seeds(0, 1))
            await net.members[0]._running.pause(600.0)
            for number, member in enumerate(net.members):
                (other,) = seeds(1 - number)
                state = member.join_state()
                assert not state.joined and state.mismatched == (other,)
                told = [text for text in warnings(caplog) if text.startswith(f"m{number} cannot join")]
                assert len(told) == 1 and "label or its keys" in told[0] and "alone" in told[0]
                with pytest.raises(JoinFailed, match="1 of 2 members are alive.*keys"):
                    await member.wait_joined(timeout_s=5.0)

    virtually(main())


@pytest.mark.parametrize("fields", [{"label": "other"}, {"keys": (b"a" * 32,)}])
async def test_another_key_or_label_is_named_on_real_sockets(fields: Any) -> None:
    async with Gossip(config(0)) as one, Gossip(config(1, **fields)) as two:
        for member, other in ((one, two), (two, one)):
            with pytest.raises(JoinFailed, match="label or its keys differ"):
                await member.join([at(other)])


def test_joined_can_be_awaited_before_a_cluster_is_founded() -> None:
    async def main() -> None:
        async with network() as net:
            first = await net.start(0)
            first.stay_joined(seeds(0, 1, 2))
            assert not first.join_state().joined
            await first.wait_joined(members=1, timeout_s=0.0)
            with pytest.raises(JoinFailed, match="1 of 2 members"):
                await first.wait_joined(timeout_s=20.0)
            for number in (1, 2):
                (await net.start(number)).stay_joined(seeds(0, 1, 2))
            for member in net.members:
                began_s = now_s()
                state = await member.wait_joined(members=3, timeout_s=60.0)
                assert state.joined and state.missing == {} and now_s() - began_s < 45.0

    virtually(main())


def test_a_few_words_of_gossip_are_not_a_join() -> None:
    """A member that restarts hears of others before it has the state of one of them."""

    async def main() -> None:
        async with network() as net:
            member = await net.start(0)
            core = member._core
            packet = core.context.envelope.wrap(
                encode(m.Alive(incarnation=1, node="x", host="10.0.0.9", port=1))
            )
            member._running.command(core.on_datagram, packet, ("10.0.0.9", 1))
            assert living(member) == 2 and not member.join_state().joined

    virtually(main())


# ---- addresses


@pytest.mark.parametrize("host", ["0.0.0.0", "::"])
@pytest.mark.parametrize("source", ["", "127.0.0.1"])
def test_a_wildcard_without_a_route_needs_an_address(
    host: str, source: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise each member would tell the others that it is at their own 127.0.0.1."""
    monkeypatch.setattr(addresses, "route_source", lambda family, target: source)

    async def main() -> None:
        net = Net(1)
        transport = net.fabric.transport(host, 7946)
        with pytest.raises(ConfigError, match="set advertise_host"):
            await Gossip(Config(name="a", host=host), transport=transport).start()
        assert net.fabric.members == {}
        async with Gossip(
            Config(name="a", host=host, advertise_host="10.0.0.1"), transport=transport
        ) as member:
            assert member.address == ("10.0.0.1", 7946)

    virtually(main())


def test_the_address_of_the_default_route_is_told(monkeypatch: pytest.MonkeyPatch) -> None:
    routes = {"192.0.2.1": "10.1.1.1", "2001:db8::1": "fd00::1"}
    monkeypatch.setattr(addresses, "route_source", lambda family, target: routes.get(target, ""))
    for host, told in (("0.0.0.0", "10.1.1.1"), ("::", "10.1.1.1"), ("10.2.2.2", "10.2.2.2")):
        assert addresses.told_host(Config(name="a", host=host), host) == told
    del routes["192.0.2.1"]
    assert addresses.told_host(Config(name="a", host="::"), "::") == "fd00::1"
    with pytest.raises(ConfigError):
        addresses.told_host(Config(name="a"), "0.0.0.0")


@pytest.mark.parametrize(
    ("host", "advertised", "what"),
    [
        ("0.0.0.0", "fd00::1", "both must be IPv4"),
        ("fd00::1", "10.0.0.1", "both must be IPv4"),
        ("0.0.0.0", "224.0.0.1", "one machine"),
        ("10.0.0.1", "0.0.0.0", "not a wildcard"),
    ],
)
def test_an_advertised_address_that_cannot_work_is_refused(host: str, advertised: str, what: str) -> None:
    with pytest.raises(ConfigError, match=what):
        Gossip(Config(name="a", host=host, advertise_host=advertised))
    Gossip(Config(name="a", host="::", advertise_host="10.0.0.1"))


@pytest.mark.parametrize(
    ("host", "own", "target", "what"),
    [
        ("0.0.0.0", "10.0.0.1", "10.0.0.2", ""),
        ("::", "10.0.0.1", "10.0.0.2", ""),
        ("::", "10.0.0.1", "fd00::2", ""),
        ("127.0.0.1", "127.0.0.1", "127.0.0.2", ""),
        ("127.0.0.1", "127.0.0.1", "10.0.0.5", ""),
        ("fd00::1", "fd00::1", "10.0.0.2", "IPv6 only"),
        ("0.0.0.0", "10.0.0.1", "fd00::2", "IPv4 only"),
        ("127.0.0.1", "127.0.0.1", "192.0.2.7", "advertise_host"),
    ],
)
def test_a_join_to_an_address_out_of_reach_says_what_to_configure(
    host: str, own: str, target: str, what: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(addresses, "_is_local", lambda host: host == "10.0.0.5")
    reason = addresses.out_of_reach(Config(name="a", host=host), (own, 1), (target, 1))
    assert what in reason and bool(what) == bool(reason)


async def test_a_member_at_any_ipv6_address_reaches_ipv4_members() -> None:
    try:
        socket.create_server(("::", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("needs IPv6")
    async with (
        Gossip(config(0)) as one,
        Gossip(config(1, host="::", advertise_host="127.0.1.50")) as two,
    ):
        await two.join([at(one)])
        await until(lambda: min(one.metrics().probes, two.metrics().probes) > 5, 10.0)
        for member in (one, two):
            metrics = member.metrics()
            assert living(member) == 2
            assert (metrics.send_errors, metrics.probes_by_stream, metrics.suspected) == (0, 0, 0)
            assert metrics.refused == {}
