"""Where a node looks for servers, in which order, and when it looks again."""

import random
from contextlib import suppress

import pytest

from daemon.api import catalog as api
from daemon.model.errors import Unavailable
from daemon.rpc.address import parse_address
from daemon.rpc.client import Client
from daemon.rpc.discovery import Discovery
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.transport.listener import Listener


class Dns:
    """Names and their addresses, which change."""

    def __init__(self, **names):
        self.names = names

    async def resolve(self, addresses):
        return tuple(each for address in addresses for each in self.names.get(address, (address,)))


def found(addresses):
    return [address.target for address in addresses]


async def test_configured_servers_come_first_and_nobody_comes_twice():
    dns = Dns(servers=("10.0.0.1:4647", "10.0.0.2:4647"))
    places = Discovery(["servers", "10.0.0.3"], random_=random.Random(1), resolve=dns.resolve)
    places.learn(["10.0.0.9:4647", "10.0.0.2:4647", "ftp://nonsense"])
    order = found(await places.discover())
    assert sorted(order[:3]) == ["10.0.0.1:4647", "10.0.0.2:4647", "10.0.0.3:4647"]
    assert order[3:] == ["10.0.0.9:4647"]
    dns.names["servers"] = ("10.0.0.7:4647",)
    assert "10.0.0.7:4647" in found(await places.discover())


async def test_each_agent_begins_with_another_server():
    names = [f"10.0.0.{n}" for n in range(1, 4)]
    firsts = {
        found(await Discovery(names, random_=random.Random(seed), resolve=Dns().resolve).discover())[0]
        for seed in range(20)
    }
    assert len(firsts) == 3


def test_only_a_new_configuration_counts_as_one():
    places = Discovery(["a:1"])
    assert not places.configure(("a:1",)) and places.configure(("b:1",))
    assert found(places.configured) == ["b:1"]


async def test_a_client_looks_again_when_nobody_answers():
    dispatcher = Dispatcher()

    async def leader(request, caller):
        return api.LeaderResponse(leader="here")

    dispatcher.serve(api.STATUS_LEADER, leader)
    listener = Listener(dispatcher)
    await listener.start(parse_address("tcp://127.0.0.1:0"))
    # where the name led before, nobody listens
    dns = Dns(servers=("127.0.0.1:1",))
    places = Discovery(["servers"], resolve=dns.resolve)
    looks = 0

    async def discover():
        nonlocal looks
        looks += 1
        if looks == 3:
            dns.names["servers"] = (listener.address.removeprefix("tcp://"),)
        return await places.discover()

    client = Client(parse_address("127.0.0.1:1"), discover=discover, ready_s=20)
    await client.start()
    assert (await client.call(api.STATUS_LEADER, api.Query(), timeout_s=20)).leader == "here"
    assert looks == 3, "and not while the connection stands"
    await client.close()
    await listener.close()


async def test_a_server_that_was_left_is_not_the_next_one_again():
    async def lost(request, caller):
        raise Unavailable("no leader", no_leader=True)

    async def leader(request, caller):
        return api.LeaderResponse(leader="here")

    listeners = []
    for answer in (lost, leader):
        dispatcher = Dispatcher()
        dispatcher.serve(api.STATUS_LEADER, answer)
        listeners.append(Listener(dispatcher))
        await listeners[-1].start(parse_address("tcp://127.0.0.1:0"))
    bad, good = (parse_address(each.address) for each in listeners)
    orders = iter([[parse_address("127.0.0.1:1"), bad], [bad, good]])

    async def discover():
        return next(orders)

    client = Client(bad, discover=discover, ready_s=20)
    await client.start()
    with pytest.raises(Unavailable, match="no leader"):
        await client.call(api.STATUS_LEADER, api.Query(), timeout_s=20)
    # this call begins before the connection is closed
    with suppress(Unavailable):
        await client.call(api.STATUS_LEADER, api.Query(), timeout_s=20)
    assert (await client.call(api.STATUS_LEADER, api.Query(), timeout_s=20)).leader == "here"
    await client.close()
    for listener in listeners:
        await listener.close()
