"""Two members of one name, in groups that start apart and then merge: both are reported, and one of them stays."""

import asyncio
import random
from typing import Any

import pytest

from gossip.config import LAN, Config
from gossip.core.conflicts import Verdict, judge
from gossip.errors import NotRunning
from gossip.memory.links import Links
from gossip.memory.transport import Fabric
from gossip.memory.world import Host, World
from gossip.model import Address, EventKind
from gossip.shell.member import Gossip
from tests.support.banks import bank, sample
from tests.support.gossip.cluster import address_of, config_of, join, told, view
from tests.support.socketkit import FAST, at, until

A, B, C = ("10.0.0.1", 1), ("10.0.0.2", 1), ("10.0.0.3", 1)


@pytest.mark.parametrize(
    ("votes", "silent", "verdict"),
    [
        ([A, A, B], 0, Verdict.KEEP),
        ([A, B, B], 0, Verdict.YIELD),
        ([A, A, B], 1, Verdict.OPEN),  # the silent one could make it a tie
        ([A, A, A, B], 1, Verdict.KEEP),
        ([A, B], 0, Verdict.KEEP),  # a tie: the lower address
        ([A, B], 1, Verdict.OPEN),
        ([], 0, Verdict.KEEP),
        ([A, A, B, C], 0, Verdict.OPEN),
    ],
)
def test_more_than_half_decide(votes: list[Address], silent: int, verdict: Verdict) -> None:
    assert judge(A, B, votes, silent) is verdict
    both = {judge(A, B, votes, silent), judge(B, A, votes, silent)}
    assert both in ({Verdict.KEEP, Verdict.YIELD}, {Verdict.OPEN}), "both stay, or both leave"


def group(world: World, numbers: range, twin: Address, **fields: Any) -> list[Host]:
    """Members with these numbers, and last one named n99 at the address `twin`."""
    hosts = [world.add(config_of(number, **fields), address_of(number)) for number in numbers]
    hosts.append(world.add(config_of(99, **fields), twin))
    for host in hosts[1:]:
        assert join(world, host, hosts[0]) == ""
    world.run(5.0)
    return hosts


def merged(world: World, small: int, large: int, **fields: Any) -> tuple[list[Host], list[Host]]:
    one = group(world, range(small), address_of(201), **fields)
    two = group(world, range(100, 100 + large), address_of(200), **fields)
    assert join(world, one[0], two[0]) == ""
    return one, two


def settled(hosts: list[Host]) -> bool:
    """Exactly one of the twins is there, and everybody has its address."""
    live = [host for host in hosts if host.up]
    twins = [host for host in live if host.name == "n99"]
    records = [host.core.context.table.get("n99") for host in live]
    return len(twins) == 1 and all(
        record is not None and record.living and record.address == twins[0].address for record in records
    )


@pytest.mark.parametrize("seed", bank(sample([0], [1]), range(2, 8)))
@pytest.mark.parametrize(("small", "large"), [(1, 2), (2, 3), (1, 6), (4, 9)])
def test_the_member_that_most_know_keeps_its_name(seed: int, small: int, large: int) -> None:
    world = World(seed)
    one, two = merged(world, small, large)
    assert world.run(120.0, lambda: settled([*one, *two]), check_every_s=0.5), told([*one, *two])
    loser, winner = one[-1], two[-1]
    assert loser.has_left and winner.up
    world.run(120.0)
    assert settled([*one, *two])
    for host in two:  # for them nothing happened to their member
        kinds = {event.kind for event in host.events if event.member and event.member.name == "n99"}
        assert not kinds & {EventKind.FAILED, EventKind.LEFT, EventKind.SUSPECT}, host.name


def test_a_conflict_is_an_event_with_both_records() -> None:
    world = World(1)
    one, two = merged(world, 2, 3)
    world.run(120.0)
    for host in one:
        found = [event for event in host.events if event.kind is EventKind.CONFLICT]
        assert len(found) == 1, host.name
        assert found[0].member is not None and found[0].rival is not None
        assert (found[0].member.address, found[0].rival.address) == (one[-1].address, two[-1].address)
        assert found[0].member.name == found[0].rival.name == "n99"


@pytest.mark.parametrize("seed", bank(sample([0], [1]), range(2, 8)))
def test_in_a_tie_one_stays(seed: int) -> None:
    world = World(seed)
    one, two = merged(world, 2, 2)
    assert world.run(120.0, lambda: settled([*one, *two]), check_every_s=0.5), told([*one, *two])
    assert two[-1].up  # its address is the lower one


@pytest.mark.parametrize("seed", bank(sample([0], range(1, 4)), range(4, 20)))
def test_with_loss_never_both_leave(seed: int) -> None:
    world = World(seed)
    world.links.loss = 0.25
    one, two = merged(world, 2 + seed % 2, 3)
    world.run(300.0)
    world.links.loss = 0.0
    assert world.run(300.0, lambda: settled([*one, *two]), check_every_s=0.5), told([*one, *two])


def test_a_higher_incarnation_does_not_help_the_smaller_group() -> None:
    world = World(3)
    one = group(world, range(2), address_of(201))
    for number in range(5):
        one[-1].do(one[-1].core.set_tags, {"v": str(number)})
    two = group(world, range(100, 104), address_of(200))
    assert join(world, one[0], two[0]) == ""
    assert world.run(120.0, lambda: settled([*one, *two]), check_every_s=0.5), told([*one, *two])
    assert one[-1].has_left


def test_a_program_may_keep_both() -> None:
    world = World(4)
    one, two = merged(world, 1, 3, yield_name=False)
    world.run(300.0)
    assert one[-1].up and two[-1].up
    events = [event for event in one[-1].events if event.kind is EventKind.CONFLICT]
    assert 1 <= len(events) <= 2  # not with every exchange


def test_two_names_with_one_id_end_with_two_ids() -> None:
    world = World(5)
    one = world.add(config_of(1, member_id="copied"), address_of(1))
    two = world.add(config_of(2, member_id="copied"), address_of(2))
    others = [world.add(config_of(number), address_of(number)) for number in (3, 4)]
    assert [join(world, one, others[0]), join(world, two, others[1])] == ["", ""]
    assert join(world, others[0], others[1]) == ""
    world.run(60.0)
    for host in (one, two, *others):
        ids = {member.name: member.member_id for member in host.core.members()}
        assert ids["n1"] == "copied" and len(set(ids.values())) == 4, host.name
    (event,) = [event for event in two.events if event.kind is EventKind.CONFLICT]
    assert event.rival is not None and event.rival.name == "n1"


def test_a_member_that_moves_is_no_conflict() -> None:
    world = World(6)
    hosts = group(world, range(3), address_of(200))
    world.kill(hosts[-1])
    again = world.add(config_of(99), address_of(201))
    assert "is held by" in join(world, again, hosts[0])
    world.run(60.0 + LAN.lifecycle.reclaim_s)
    assert join(world, again, hosts[0]) == ""
    assert world.run(30.0, lambda: settled([*hosts[:-1], again])), view(hosts[0])
    assert again.up and not any(event.kind is EventKind.CONFLICT for host in hosts for event in host.events)


@pytest.mark.thorough
async def test_the_program_of_the_loser_sees_why_and_the_end() -> None:
    fabric = Fabric(Links(random.Random(1)))
    made: dict[str, Gossip] = {}
    try:
        for key, name in (("a", "a"), ("x", "x"), ("b", "b"), ("c", "c"), ("twin", "x")):
            made[key] = Gossip(Config(name=name, timing=FAST), transport=fabric.transport(), seed=len(made))
            await made[key].start()
        events = made["x"].events()
        async with asyncio.timeout(30):
            for key, through in (("x", "a"), ("c", "b"), ("twin", "b")):
                await made[key].join([at(made[through])])
            # otherwise it could know the other one first
            await until(lambda: made["c"].member("x") is not None, 10.0)
            await made["a"].join([at(made["b"])])
            kinds = [event.kind async for event in events if event.member and event.member.name == "x"]
        assert kinds[-2:] == [EventKind.CONFLICT, EventKind.LEFT]
        with pytest.raises(NotRunning):
            made["x"].members()
        await until(lambda: made["a"].member("x") == made["twin"].member("x"), 20.0)
    finally:
        for member in made.values():
            await member.close()
