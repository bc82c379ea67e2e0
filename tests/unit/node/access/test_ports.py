"""Where a forwarded connection may go, and how many there may be."""

from contextlib import ExitStack

import pytest

from daemon.model.errors import InvalidInput, Unavailable
from daemon.model.resources import AllocatedPort
from daemon.node.access.endpoints import Slots
from daemon.node.access.ports import TaskNetwork, route

PORTS = (
    AllocatedPort(label="http", value=21000, to=80, host_ip="10.0.0.1"),
    AllocatedPort(label="admin", value=21001, to=80, host_ip="10.0.0.1"),
    AllocatedPort(label="dns", value=53, static=True, protocol="udp", host_ip="10.0.0.1"),
)
HOST = TaskNetwork()
CLOSED = TaskNetwork(is_closed=True, published={"http": 0})


def hosts(wanted, network, of_others=()):
    return [endpoint[1:] for endpoint in route(wanted, PORTS[:1], [network], of_others).endpoints]


@pytest.mark.parametrize(("wanted", "network"), [("22", HOST), ("80", HOST), ("53", HOST), ("22", CLOSED)])
def test_in_the_nodes_network_only_own_ports_are_reached(wanted, network):
    with pytest.raises(InvalidInput, match="not one of the allocation's own"):
        route(wanted, PORTS, [network], ())


def test_the_nodes_loopback_is_tried_only_where_it_can_be_the_tasks():
    assert hosts("http", HOST) == [("10.0.0.1", 21000), ("127.0.0.1", 21000), ("::1", 21000)]
    assert hosts("http", HOST, {21000}) == hosts("80", CLOSED) == [("10.0.0.1", 21000)]


def test_a_label_leads_to_the_container_that_publishes_it():
    networks = [TaskNetwork("a", published={"http": 0}), TaskNetwork("b", published={"admin": 81})]
    endpoints, fixed_port = route("admin", PORTS, networks, ())
    assert {(endpoint.namespace, endpoint.port) for endpoint in endpoints} == {("b", 81)} and fixed_port == 81


@pytest.mark.parametrize(("wanted", "reason"), [("web", r"has http \(80\), admin"), ("dns", "only TCP")])
def test_labels_that_cannot_be_forwarded(wanted, reason):
    with pytest.raises(InvalidInput, match=reason):
        route(wanted, PORTS, [TaskNetwork("a")], ())


def test_streams_are_limited_for_an_allocation_and_for_the_node():
    slots = Slots("copies", 2, 3)
    for _ in range(2):
        with ExitStack() as held:
            for allowed, refused in (("aa", "a"), ("b", "c")):
                for alloc_id in allowed:
                    held.enter_context(slots.take(alloc_id))
                with pytest.raises(Unavailable, match="too many copies"):
                    held.enter_context(slots.take(refused))
