"""Who reaches whom on a bridge with segments, in a network of the test's own."""

import asyncio
import os
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from daemon.aio.scope import Scope
from daemon.model.resources import AllocatedPort
from daemon.node.network import programs
from daemon.node.network.networks import Networks
from daemon.node.network.plan import Bridge, Membership, port_name
from daemon.node.network.programs import NetworkProblem
from tests.support.own_network import HERE, needs_networks, neighbour, own_network, run

pytestmark = [pytest.mark.root, needs_networks]

BRIDGE = Bridge(subnet_ipv6="fd00:a110:c8::/80")
DB, API, OTHER, PLAIN = (f"{name}{os.getpid()}" for name in ("db", "api", "other", "plain"))
MEMBERS = {
    DB: Membership(name="db", segments=("back",), internal=("back",)),
    API: Membership(segments=("back", "front")),
    OTHER: Membership(segments=("other",)),
    PLAIN: Membership(),
}


@pytest.fixture
def made(tmp_path):
    with own_network():
        made = Networks(BRIDGE, tmp_path)
        made.open()
        yield made
        made.detach(MEMBERS)
        made.close()
        assert "encamp" not in run("nft", "list", "tables")


def socket_in(namespace):
    with open("/proc/thread-self/ns/net") as here, open(namespace) as there:
        os.setns(there.fileno(), os.CLONE_NEWNET)
        try:
            return socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
        finally:
            os.setns(here.fileno(), os.CLONE_NEWNET)


@pytest.mark.parametrize("br_netfilter", "01")
def test_a_member_gets_packets_only_from_its_segments_and_at_its_ports(made, br_netfilter):
    for setting in Path("/proc/sys/net/bridge").glob("bridge-nf-call-ip*"):
        setting.write_text(br_netfilter)
    wanted = dict.fromkeys(MEMBERS, ()) | {API: [AllocatedPort(label="p", value=20001, to=80)]}
    networks = dict(zip(wanted, made.attach(wanted, MEMBERS), strict=True))
    run("nft", "flush", "ruleset")
    made.repair()
    with neighbour() as outside, ExitStack() as stack:
        spaces = {name: each.namespace for name, each in networks.items()} | {"outside": outside}
        sockets = {name: stack.enter_context(socket_in(each)) for name, each in spaces.items()}
        for each in sockets.values():
            each.bind(("::", 80))

        def check(sender, receiver, address, *, port=80, arrives):
            sockets[sender].sendto(b"?", (address if ":" in address else f"::ffff:{address}", port))
            # a packet that is dropped leaves nothing to wait for
            sockets[receiver].settimeout(20 if arrives else 0.1)
            if not arrives:
                pytest.raises(TimeoutError, sockets[receiver].recv, 1)
                return
            sockets[receiver].sendto(*sockets[receiver].recvfrom(1))
            sockets[sender].settimeout(20)
            assert sockets[sender].recv(1) == b"?"

        def ip(name, words):
            run("nsenter", f"--net={spaces[name]}", "ip", *words.split())

        ip("outside", f"route add default via {HERE}")
        for receiver, peer in ((DB, API), (API, DB)):
            network = networks[receiver]
            for address, gateway in (
                (network.address, BRIDGE.gateway),
                (network.address_ipv6, "fd00:a110:c8::1"),
            ):
                check(peer, receiver, address, arrives=True)
                for sender in (OTHER, PLAIN):
                    check(sender, receiver, address, arrives=False)
                    ip(sender, f"route add {address} via {gateway}")
                    check(sender, receiver, address, arrives=False)
            check("outside", receiver, network.address, arrives=False)
        for sender in (OTHER, PLAIN, "outside", DB):
            check(sender, API, HERE, port=20001, arrives=sender != DB)
        # with a member's address, its packets would count as those of the member's connections
        ip(OTHER, f"address add {networks[API].address}/32 dev eth0")
        ip(OTHER, f"route replace {networks[DB].address} via {BRIDGE.gateway} src {networks[API].address}")
        check(OTHER, DB, networks[DB].address, arrives=False)


def test_dockers_resolver_address_leads_to_the_node_and_opens_no_loopback_port(made):
    # otherwise the node's own rules would see the packets between the two
    for setting in Path("/proc/sys/net/bridge").glob("bridge-nf-call-ip*"):
        setting.write_text("0")
    members = {name: Membership(name=name, segments=("back",)) for name in (DB, API)}
    db, api = made.attach(dict.fromkeys(members, ()), members)
    with (
        socket_in("/proc/thread-self/ns/net") as name_server,
        socket_in(db.namespace) as client,
        socket_in(api.namespace) as peer,
    ):
        name_server.bind((f"::ffff:{BRIDGE.gateway}", 53))
        client.bind(("::ffff:127.0.0.1", 80))
        for end in (name_server, client):
            end.settimeout(20)
        client.sendto(b"?", ("::ffff:127.0.0.11", 53))
        query, sender = name_server.recvfrom(1)
        assert sender[0] == f"::ffff:{db.address}"
        name_server.sendto(query, sender)
        assert client.recvfrom(1)[1][:2] == ("::ffff:127.0.0.11", 53)

        in_api = ("nsenter", f"--net={api.namespace}")
        run(*in_api, "ip", "address", "delete", "127.0.0.1/8", "dev", "lo")
        run(*in_api, "nft", "flush", "ruleset")
        run(*in_api, "ip", "route", "add", "127.0.0.1", "via", db.address)
        peer.sendto(b"!", ("::ffff:127.0.0.1", 80))
        # a packet that is dropped leaves nothing to wait for
        client.settimeout(0.1)
        pytest.raises(TimeoutError, client.recv, 1)
        run("nsenter", f"--net={db.namespace}", "nft", "flush", "chain", "ip", BRIDGE.table, "guard")
        peer.sendto(b"!", ("::ffff:127.0.0.1", 80))
        client.settimeout(20)
        assert client.recv(1) == b"!"


async def test_flushed_rules_return_without_waiting_for_the_next_repair(tmp_path, caplog):
    def has_rules():
        return run("nft", "list", "tables").count("encamp-segments") == 2

    with own_network(), closing(Networks(BRIDGE, tmp_path)) as networks:
        # its thread begins in this network
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        networks.open()
        networks.attach({DB: ()}, MEMBERS)
        async with Scope("test") as scope:
            scope.spawn(networks.guard_segments(), "guard")
            await asyncio.sleep(0)
            for _ in range(3):
                run("nft", "flush", "ruleset")
                async with asyncio.timeout(20):
                    while not has_rules():
                        await asyncio.sleep(0.01)
            # sleep: the repair changes the tables too, and must not cause another
            await asyncio.sleep(0.5)
        assert caplog.text.count("repaired") <= 3
        networks.detach(MEMBERS)


def test_rules_that_are_intact_are_not_written_again(made):
    made.attach({DB: (), API: ()}, MEMBERS)
    made.repair()
    # each rule that is written gets a new handle
    before = run("nft", "--handle", "list", "ruleset")
    made.repair()
    assert run("nft", "--handle", "list", "ruleset") == before


def test_a_member_is_not_connected_without_its_rules(made, monkeypatch):
    with monkeypatch.context() as patch, pytest.raises(NetworkProblem, match="segments need"):
        patch.setattr("daemon.node.network.networks.segment_rules", lambda *_: "refused")
        made.attach({DB: ()}, MEMBERS)
    assert not programs.has_link(port_name(DB))


def test_only_its_replacement_gets_the_address_of_an_allocation(made, tmp_path):
    [old] = made.attach({DB: ()}, MEMBERS)
    made.detach([DB])
    made.close()
    restarted = Networks(BRIDGE, tmp_path)
    restarted.open()
    other, new = restarted.attach({PLAIN: (), API: ()}, {API: MEMBERS[DB]})
    restarted.detach(MEMBERS)
    restarted.close()
    assert new.address == old.address != other.address


def test_a_number_is_shared_only_between_protocols(made):
    def port(protocol):
        return [AllocatedPort(label="p", value=53, static=True, ignore_collision=True, protocol=protocol)]

    made.attach({DB: port("tcp"), API: port("udp")})
    with pytest.raises(NetworkProblem, match=f"53/udp is in use by allocation {API}"):
        made.attach({OTHER: port("udp")})
