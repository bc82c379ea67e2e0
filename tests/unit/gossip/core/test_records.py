"""What a member knows about the others: their ids, what an event changed, times, look-ups, and who is admitted."""

import asyncio
import random

import pytest

from gossip import Config, Gossip
from gossip.core.snapshot import parse_snapshot
from gossip.memory.links import Links
from gossip.memory.transport import Fabric
from gossip.memory.world import World
from gossip.model import EventKind, Member
from gossip.wire import messages as m
from gossip.wire.codec import encode
from tests.support.gossip.cluster import address_of, agree, config_of, join, joined, told


def ids(host: object) -> dict[str, str]:
    return {member.name: member.member_id for member in host.core.members()}  # type: ignore[attr-defined]


def test_every_member_has_an_id_of_its_own_that_all_know() -> None:
    world = World(1)
    hosts = joined(world, 5)
    known = ids(hosts[0])
    assert len(set(known.values())) == 5 and "" not in known.values()
    world.run(120.0)
    assert all(ids(host) == known for host in hosts)
    for name, member_id in known.items():
        found = hosts[3].core.member(member_id=member_id)
        assert found is not None and found.name == name and found == hosts[3].core.member(name)
    assert hosts[3].core.member("nobody") is hosts[3].core.member(member_id="none") is None
    assert hosts[3].core.member() is None


def test_the_id_lasts_as_long_as_the_snapshot() -> None:
    world = World(2)
    hosts = joined(world, 3, snapshot_path="kept")
    first = ids(hosts[0])["n2"]
    for lines in (hosts[2].lines, hosts[2].core.snapshot_lines(), [*hosts[2].core.snapshot_lines(), "leave"]):
        world.kill(world.hosts["n2"])
        again = world.add(config_of(2, snapshot_path="kept"), hosts[2].address, parse_snapshot(lines))
        assert ids(again)["n2"] == first
    world.kill(again)
    copied = world.add(config_of(8, snapshot_path="kept"), address_of(8), again.snapshot())
    assert ids(copied)["n8"] != first


def test_a_wiped_member_shows_in_the_update() -> None:
    """It restarts at once, at the same address, with the same tags: only its id tells that its data is gone."""
    world = World(3)
    hosts = joined(world, 3)
    world.kill(hosts[2])
    again = world.add(config_of(2), hosts[2].address)
    assert join(world, again, hosts[0]) == ""
    live = [*hosts[:2], again]
    assert world.run(5.0, lambda: agree(live) and ids(live[0]) == ids(again) == ids(live[1])), told(live)
    for host in hosts[:2]:
        (event,) = [event for event in host.events if event.kind is EventKind.UPDATE]
        assert event.member is not None and event.before is not None
        assert event.before.member_id == ids(hosts[2])["n2"] != event.member.member_id == ids(again)["n2"]


def test_events_carry_the_member_as_it_was() -> None:
    world = World(4)
    hosts = joined(world, 3, tags={"v": "1"})
    hosts[1].do(hosts[1].core.set_tags, {"v": "2"})
    world.run(1.0)
    world.kill(hosts[1])
    world.run(30.0)
    seen = [event for event in hosts[0].events if event.member and event.member.name == "n1"]
    assert [event.kind.value for event in seen] == ["join", "update", "suspect", "failed"]
    assert seen[0].before is None
    assert [event.before for event in seen[1:]] == [event.member for event in seen[:-1]]
    assert seen[1].before is not None and dict(seen[1].before.tags) == {"v": "1"}


def test_two_names_do_not_share_an_id() -> None:
    world = World(5)
    hosts = joined(world, 2)
    first = world.add(config_of(7, member_id="uuid-7"), address_of(7))
    assert join(world, first, hosts[0]) == ""
    second = world.add(config_of(8, member_id="uuid-7"), address_of(8))
    assert "member id 'uuid-7' belongs to 'n7', which is alive" in join(world, second, hosts[0])
    world.kill(first)
    world.run(30.0)
    assert join(world, second, hosts[0]) == ""  # the same data under a new name
    found = hosts[0].core.member(member_id="uuid-7")
    assert found is not None and found.name == "n8"


def test_members_without_an_id_still_take_part() -> None:
    """As the first release sends them, when none is configured."""
    world = World(6)
    (host,) = joined(world, 1)
    for number in (1, 2):
        alive = m.Alive(incarnation=1, node=f"old{number}", host="10.0.0.99", port=number)
        host.do(host.core.on_datagram, host.core.context.envelope.wrap(encode(alive)), address_of(1))
    assert [member.member_id for member in host.core.members()[1:]] == ["", ""]


def test_times_of_a_member() -> None:
    world = World(7)
    world.links.delay_s = (0.01, 0.01)
    hosts = joined(world, 3)
    world.run(30.0)
    changed_s = world.now
    hosts[1].do(hosts[1].core.set_tags, {"v": "2"})
    world.run(30.0)
    found = hosts[0].core.member("n1")
    assert found is not None and changed_s < found.changed_s < changed_s + 2.0
    assert found.round_trip_s == pytest.approx(0.02)
    me = hosts[0].core.member("n0")
    assert me is not None and me.round_trip_s is None
    other = hosts[2].core.member("n1")
    assert other is not None and other.changed_s != found.changed_s and other == found


def no_edge(member: Member) -> str | None:
    return "edge nodes have a pool of their own" if member.tags.get("role") == "edge" else None


def test_the_program_refuses_a_member_with_a_reason() -> None:
    world = World(8)
    hosts = [world.add(config_of(number), address_of(number), admit=no_edge) for number in range(3)]
    assert [join(world, host, hosts[0]) for host in hosts[1:]] == ["", ""]
    edge = world.add(config_of(7, tags={"role": "edge"}), address_of(7))
    refusal = join(world, edge, hosts[1])
    assert refusal == "'n7' does not belong here: edge nodes have a pool of their own"
    alive = encode(edge.core.membership.introduction(edge.core.membership.me))
    hosts[0].do(hosts[0].core.on_datagram, hosts[0].core.context.envelope.wrap(alive), address_of(7))
    world.run(60.0)
    assert agree(hosts), told(hosts)
    assert hosts[0].core.metrics().refused["admission"] == 1


def test_a_check_that_fails_admits_nobody() -> None:
    def broken(member: Member) -> str | None:
        raise KeyError(member.name)

    world = World(9)
    host = world.add(config_of(0), address_of(0), admit=broken)
    other = world.add(config_of(1), address_of(1))
    assert "the admission check failed: KeyError('n1')" in join(world, other, host)


async def test_a_program_looks_up_members_and_admits_them() -> None:
    fabric = Fabric(Links(rng=random.Random(1)))
    one = Gossip(Config(name="one"), transport=fabric.transport(), admit=no_edge)
    two = Gossip(Config(name="two", tags={"role": "edge"}), transport=fabric.transport())
    async with asyncio.timeout(20), one, two:
        with pytest.raises(Exception, match="edge nodes have a pool"):
            await two.join([f"{one.address[0]}:{one.address[1]}"])
        me = one.member("one")
        assert me is not None and me == one.member(member_id=me.member_id)
