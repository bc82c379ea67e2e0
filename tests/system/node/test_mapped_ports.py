"""Where a mapped port responds, and whose connections it may take."""

import socket
from contextlib import ExitStack

import pytest
from msgspec.structs import replace

from daemon.model.resources import AllocatedPort, Network, Port
from tests.support.nodekit import Server, make_job
from tests.support.own_network import HERE, ask, needs_networks, run
from tests.system.node.test_bridge_networks import answers, bridged, echo, machine, node, port, ports

__all__ = ["machine"]

pytestmark = [pytest.mark.root, needs_networks]
OTHER = "10.98.0.77"
REFUSED = "ConnectionRefusedError"


@pytest.mark.parametrize(
    ("is_wildcard", "keys", "open_at"),
    [
        (True, {}, {HERE, OTHER, "127.0.0.1"}),
        (True, {"loopback": True}, {"127.0.0.1"}),
        (False, {}, {HERE}),
        (False, {"all_addresses": True}, {HERE, OTHER, "127.0.0.1"}),
    ],
)
async def test_the_addresses_of_a_port(data_dir, is_wildcard, keys, open_at):
    run("ip", "address", "add", f"{OTHER}/24", "dev", "cable0")
    network = Network(mode="bridge", reserved_ports=(Port(label="db", value=5432, to=8080, **keys),))
    job = make_job(echo(), networks=(network,))
    async with node(data_dir, bind_wildcard_default_host_network=is_wildcard) as (server, _):
        server.place(job, allocated_resources=ports(job, port("db", 5432, 8080)))
        await answers("hello", min(open_at), 5432)
        assert {each for each in (HERE, OTHER, "127.0.0.1") if ask(each, 5432) != REFUSED} == open_at


PUBLIC, STRANGER = "198.51.100.1", "198.51.100.2"
DROPPED = "TimeoutError"


def go_public(neighbour):
    """Give both machines a public address."""
    run("ip", "address", "add", f"{PUBLIC}/24", "dev", "cable0")
    run("nsenter", f"--net={neighbour}", "ip", "address", "add", f"{STRANGER}/24", "dev", "eth0")


def with_private_and_public_port():
    declared = (Port(label="db", value=5432, to=8080, private=True), Port(label="mail", value=25, to=8080))
    job = make_job(echo(), networks=(Network(mode="bridge", reserved_ports=declared),))
    return job, ports(
        job, replace(port("db", 5432, 8080), host_ip=PUBLIC), replace(port("mail", 25, 8080), host_ip=PUBLIC)
    )


@pytest.mark.parametrize("is_wildcard", [True, False])
async def test_a_private_port_responds_to_a_public_address_only_while_a_node_has_it(
    data_dir, machine, is_wildcard
):
    go_public(machine)
    job, resources = with_private_and_public_port()
    async with node(data_dir, bind_wildcard_default_host_network=is_wildcard) as (server, _):
        server.place(job, allocated_resources=resources)
        await answers("hello", PUBLIC, 25, at=machine)
        assert {ask(PUBLIC, 5432, protocol, 0.3, at=machine) for protocol in ("tcp", "udp")} == {DROPPED}
        assert ask(PUBLIC, 5432) == "hello"
        assert (ask(HERE, 5432, at=machine) == "hello") == is_wildcard
        server.public_addresses = (STRANGER, "2001:db8::2")
        await answers("hello", PUBLIC, 5432, at=machine)
        server.public_addresses = ()
        await answers(DROPPED, PUBLIC, 5432, at=machine)


async def test_a_private_port_stays_so_when_another_program_removes_the_rules(data_dir, machine):
    go_public(machine)
    job, resources = with_private_and_public_port()
    async with node(data_dir) as (server, _):
        alloc = server.place(job, allocated_resources=resources)
        await answers("hello", PUBLIC, 25, at=machine)
        run("nft", "delete", "table", "inet", "encamp-ports")
        await answers(DROPPED, PUBLIC, 5432, at=machine)
        server.stop(alloc)
        await answers(REFUSED, PUBLIC, 5432, at=machine)


async def test_a_restricted_namespace_reaches_only_its_own_groups(data_dir):
    async with node(data_dir) as (server, agent):
        networks = []
        for name, namespace in (("a", "guests"), ("b", "guests"), ("c", "default")):
            job = replace(bridged(echo()), id=name, namespace=namespace, restricted=namespace == "guests")
            alloc = server.place(job, namespace=namespace)
            await server.status(alloc, "running")
            networks.append(agent.runners[alloc].placed.network)
            await answers("hello", networks[-1].address, 8080)
        guest, other_guest, production = networks
        assert ask(other_guest.address, 8080, at=guest.namespace) == "hello"
        assert ask(production.address, 8080, "tcp", 0.3, at=guest.namespace) == DROPPED
        assert ask(guest.address, 8080, "tcp", 0.3, at=production.namespace) == DROPPED


def listener(address, kind=socket.SOCK_STREAM):
    made = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    made.bind((address, 2022))
    if kind == socket.SOCK_STREAM:
        made.listen()
    return made


@pytest.mark.parametrize(
    ("is_wildcard", "address", "kind", "status"),
    [
        (True, "0.0.0.0", socket.SOCK_STREAM, "failed"),
        (True, "127.0.0.1", socket.SOCK_DGRAM, "failed"),
        (True, "127.0.0.53", socket.SOCK_DGRAM, "running"),
        (False, "::", socket.SOCK_STREAM, "failed"),
        (False, "127.0.0.1", socket.SOCK_STREAM, "running"),
    ],
)
async def test_a_new_port_takes_no_connections_of_a_program(data_dir, is_wildcard, address, kind, status):
    job = bridged(echo())
    async with node(data_dir, bind_wildcard_default_host_network=is_wildcard) as (server, _):
        with listener(address, kind):
            alloc = server.place(job, allocated_resources=ports(job, port("ssh", 2022, 8080)))
            found = await server.status(alloc, status)
        assert ("port 2022 is in use: py" in str(found)) == (status == "failed")


async def test_a_deployed_port_stays_with_its_job_through_a_drain_and_a_restart(data_dir):
    job, server = bridged(echo()), Server()
    resources = ports(job, port("ssh", 2022, 8080))
    with ExitStack() as stack:
        async with node(data_dir, server):
            alloc = server.place(job, allocated_resources=resources)
            await server.status(alloc, "running")
            stack.enter_context(listener("0.0.0.0"))
            server.stop(alloc)
            await server.status(alloc, "complete")
        async with node(data_dir, server):
            found = await server.status(server.place(job, allocated_resources=resources), "running")
            assert "takes the connections of another program" in str(found)
            await answers("hello", HERE, 2022)


async def test_a_private_node_without_an_address_opens_no_port(data_dir):
    job = bridged(echo())
    async with node(data_dir, bind_wildcard_default_host_network=False) as (server, _):
        alloc = server.place(job, allocated_resources=ports(job, AllocatedPort(label="db", value=5432)))
        assert "has lost its address" in str(await server.status(alloc, "failed"))
