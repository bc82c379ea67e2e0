"""What a program may ask of its member: what is refused, with what reason, and that nothing has changed then."""

from typing import Any

import pytest

from gossip import limits
from gossip.config import Config
from gossip.core.actions import Asked
from gossip.errors import Busy, ConfigError, Refused
from gossip.memory.world import World
from gossip.model import Status
from gossip.shell.member import Gossip
from tests.support.banks import sample
from tests.support.gossip.cluster import address_of, agree, all_see, config_of, join, joined, sees, told

ROLE = {"role": "server"}


@pytest.mark.parametrize("tags", [{}, {"role": "node"}, {"zone": "a"}])
def test_a_tag_that_this_member_requires_stays(tags: dict[str, str]) -> None:
    world = World(1)
    hosts = joined(world, 3, tags=ROLE, required_tags=ROLE)
    with pytest.raises(Refused, match="role='server' must stay"):
        hosts[1].do(hosts[1].core.set_tags, tags)
    world.run(60.0)
    assert agree(hosts), told(hosts)
    hosts[1].do(hosts[1].core.set_tags, {**ROLE, **tags, "role": "server"})
    assert world.run(2.0, lambda: agree(hosts)), told(hosts)


def test_a_tag_that_only_others_require_stays() -> None:
    world = World(2)
    hosts = joined(world, 3, tags=ROLE, required_tags=ROLE)
    careless = world.add(config_of(7, tags=ROLE), address_of(7))
    assert join(world, careless, hosts[0]) == ""
    with pytest.raises(Refused, match="'n0' accepts only members that have it"):
        careless.do(careless.core.set_tags, {"zone": "a"})
    world.stop(careless, 10.0)  # it must refute a suspicion, with tags that the others accept
    world.run(60.0)
    assert agree([*hosts, careless]), told([*hosts, careless])


def test_a_tag_is_free_again_when_nobody_requires_it() -> None:
    world = World(3)
    (strict,) = joined(world, 1, tags=ROLE, required_tags=ROLE)
    other = world.add(config_of(7, tags=ROLE), address_of(7))
    assert join(world, other, strict) == ""
    strict.do(strict.core.leave)
    assert world.run(20.0, lambda: sees(other, "n0", Status.LEFT))
    other.do(other.core.set_tags, {})
    assert dict(other.core.members()[1].tags) == {}


@pytest.mark.parametrize("tags", [{"port": 4648}, {4648: "port"}, {"a": None}, {"a": b"x"}, {"a": "\ud800"}])
def test_tags_that_are_no_text_are_refused(tags: Any) -> None:
    world = World(4)
    (host,) = joined(world, 1, tags={"zone": "a"})
    with pytest.raises(Refused, match="must be text"):
        host.do(host.core.set_tags, tags)
    with pytest.raises(Refused, match="must be text"):
        host.do(host.core.query, 1, "who", b"", tags=tags)
    assert dict(host.core.members()[0].tags) == {"zone": "a"}


def test_a_member_does_not_force_itself_to_leave() -> None:
    world = World(5)
    hosts = joined(world, 3)
    with pytest.raises(Refused, match=r"call leave\(\)"):
        hosts[1].do(hosts[1].core.force_leave, "n1")
    for name in ("", "a b", "x" * 200):
        with pytest.raises(Refused, match="cannot be the name"):
            hosts[1].do(hosts[1].core.force_leave, name)
    world.run(5.0)
    assert all_see(hosts, "n1", Status.ALIVE)() and sees(hosts[1], "n1", Status.ALIVE)


def test_payloads_that_others_could_not_read_are_refused() -> None:
    world = World(6)
    hosts = joined(world, 2)
    text: Any = "text"
    with pytest.raises(Refused, match="payload bytes"):
        hosts[0].do(hosts[0].core.user_event, "deploy", text)
    with pytest.raises(Refused, match="payload bytes"):
        hosts[0].do(hosts[0].core.query, 1, "who", text)
    asked = [action for action in hosts[0].core.query(2, "who", b"", now=world.now) if type(action) is Asked]
    with pytest.raises(Refused, match="payload bytes"):
        hosts[0].do(hosts[0].core.answer, asked[0].handle, text)


@pytest.mark.parametrize(
    ("size", "senders", "payload"), sample([(5, 1, 20)], [(5, 5, 20), (5, 5, 480), (12, 3, 480)])
)
def test_every_event_that_is_accepted_arrives(size: int, senders: int, payload: int) -> None:
    """A program sends as fast as it may; what is too much is refused, and the rest reaches everybody."""
    world = World(7)
    hosts = joined(world, size)
    sent = refused = 0
    for _ in range(50):
        for host in hosts[:senders]:
            for _ in range(limits.EVENTS_WAITING_MAX + 1):
                try:
                    host.do(host.core.user_event, f"e{sent}", bytes(payload))
                    sent += 1
                except Busy as error:
                    refused += 1
                    assert "send it a little later" in str(error)
                    break
        world.run(0.1)
    assert refused and sent >= senders * limits.EVENTS_WAITING_MAX
    assert world.run(
        400.0,
        lambda: all(sum(event.user is not None for event in host.events) == sent for host in hosts),
        check_every_s=5.0,
    )


def test_the_founder_hears_events_sent_before_its_first_exchange() -> None:
    """It never joined anybody, so no event is older than its membership."""
    world = World(8)
    hosts = joined(world, 2)
    world.links.no_packets.add((hosts[1].address, hosts[0].address))
    hosts[1].do(hosts[1].core.user_event, "deploy", b"1")
    assert world.run(60.0, lambda: any(event.user for event in hosts[0].events))


def test_a_configuration_with_tags_that_are_no_text_is_refused() -> None:
    tags: Any = {"port": 4648}
    with pytest.raises(ConfigError, match="tags and required_tags must map text to text"):
        Gossip(Config(name="a", tags=tags))
