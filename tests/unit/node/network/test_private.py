"""The pure parts of a node in the private network: pairs, aliases, addresses and parsers."""

import ipaddress
from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.model.networking.private_network import (
    Attachment,
    Directory,
    NetworkSettings,
    PairState,
    Peer,
    Roster,
    Sighting,
    is_endpoint,
)
from daemon.model.resources import Network, Segment
from daemon.node.network.private.aliases import Nodes, addresses_by_alias
from daemon.node.network.private.core import MemberCore, Stored
from daemon.node.network.private.layout import Names
from daemon.node.network.private.local import own_endpoints
from daemon.node.network.private.pairs import Pair, Path
from daemon.node.network.private.peers import read_dump
from daemon.node.network.private.status import advertisement
from daemon.node.network.private.successors import redirects, with_owners
from tests.support.banks import examples
from tests.support.serverkit import make_job

LAN, WAN = "10.0.0.2:4651", "203.0.113.2:4651"
PEER = Peer(node_id="peer", slot=2, endpoints=(LAN, WAN), sighting=Sighting())


class Way:
    """A pair, and the path below it: the peer responds at one endpoint, to packets up to some size."""

    def __init__(self, peer=PEER):
        self.pair = Pair(peer, Path(), 0)
        self.now_s, self.used = 0, self.pair.endpoints[0]

    def run(self, seconds, *, at=LAN, mtu=1420):
        for _ in range(seconds // 2):
            self.now_s += 2
            sizes = self.pair.probe_sizes(is_survey=self.pair.needs_survey(self.now_s))
            self.pair.hear(
                sizes, {size: 0.001 for size in sizes if size <= mtu and self.used in at.split()}, self.now_s
            )
            self.pair.see(self.used)
            self.used = self.pair.next_endpoint(self.now_s) or self.used
        return self.pair.state(self.now_s), self.pair.path.mtu


def test_the_mtu_follows_the_path_down_at_once_and_up_later():
    way = Way()
    assert way.run(2, mtu=1320) == (PairState.CONNECTING, 1200)
    assert way.run(2, mtu=1320) == (PairState.CONNECTED, 1312)
    assert way.run(6, mtu=1220) == (PairState.CONNECTED, 1216)
    assert way.run(310) == (PairState.CONNECTED, 1420)


def test_a_peer_is_found_at_its_second_address_and_routes_follow_only_while_that_works():
    way = Way()
    assert way.run(12, at=WAN)[0] is PairState.CONNECTED and way.pair.is_detour(way.now_s)
    assert way.run(10, at="")[0] is PairState.CONNECTED
    assert way.run(8, at="")[0] is PairState.BROKEN and not way.pair.is_detour(way.now_s)
    assert way.run(14)[0] is PairState.CONNECTED and not way.pair.is_detour(way.now_s)


@pytest.mark.parametrize("silence_s", range(16, 40, 2))
def test_after_a_silence_a_peer_is_used_at_its_first_address_again(silence_s):
    way = Way()
    way.run(10)
    way.run(silence_s, at="")
    way.run(10, at=f"{LAN} {WAN}")
    assert way.used == LAN and not way.pair.is_detour(way.now_s)


def test_a_first_address_that_stays_silent_is_given_up():
    way = Way()
    way.run(10)
    way.run(30, at=WAN)
    assert {way.run(2, at=WAN)[0] for _ in range(60)} == {PairState.CONNECTED}
    for _ in range(60):
        way.run(2, at=WAN)
        assert way.used == WAN and way.pair.is_detour(way.now_s)


def test_a_lost_peer_is_no_broken_pair_and_has_time_when_it_is_back():
    way = Way()
    way.run(4)
    way.pair.follow(Peer(node_id="peer", is_lost=True), way.now_s)
    assert way.run(4)[0] is PairState.CONNECTED
    assert way.run(60, at="")[0] is PairState.PEER_DOWN
    way.pair.follow(PEER, way.now_s)
    assert way.run(10, at="")[0] is PairState.CONNECTING
    assert way.run(10, at="")[0] is PairState.BROKEN


def attachment(address, *, job_id="shop", segment="back", **fields):
    usual = {"alloc_id": address, "node_id": "n1", "namespace": "default", "segments": {segment: ("db",)}}
    return Attachment(address=address, job_id=job_id, **({"name": "shop.db[0]"} | usual | fields))


@pytest.mark.parametrize(
    ("attachments", "expected"),
    [
        ([attachment("a"), attachment("b", job_id="other")], ("a",)),
        ([attachment("a", is_listed=False), attachment("b", job_id="other")], ()),
        ([attachment("b", job_id="other")], ("b",)),
        ([attachment("b", segment="front"), attachment("c", namespace="team")], None),
        ([attachment("a"), attachment("b", overlaps="a")], ("a",)),
        ([attachment("a", is_listed=False), attachment("b", overlaps="a")], ("b",)),
        ([attachment("a", node_id="silent"), attachment("b", overlaps="a")], ("b",)),
        ([attachment("a", node_id="lost"), attachment("b")], ("b",)),
        ([attachment("failing"), attachment("b")], ("b",)),
        ([attachment("failing"), attachment("b", node_id="silent")], ("failing",)),
        ([attachment("a", node_id="lost"), attachment("b", node_id="silent")], ("a",)),
    ],
)
def test_where_an_alias_leads(attachments, expected):
    job = make_job("shop", group={"networks": (Network(mode="private", segments=(Segment(name="back"),)),)})
    nodes = Nodes(
        silent=frozenset({"silent"}), lost=frozenset({"lost"}), failing_allocs=frozenset({"failing"})
    )
    assert addresses_by_alias(job, job.task_groups[0], attachments, nodes).get("db") == expected


@pytest.mark.parametrize(
    ("now", "expected"),
    [
        ([attachment("a")], {}),
        ([], {"a": ""}),
        ([attachment("b")], {"a": "b"}),
        ([attachment("b", name="shop.db[1]")], {"a": ""}),
        ([attachment("b", namespace="team")], {"a": ""}),
        ([attachment("a"), attachment("b", overlaps="a")], {}),
        ([attachment("a", is_listed=False)], {}),
        ([attachment("a", is_listed=False), attachment("b", overlaps="a")], {"a": "b"}),
        ([attachment("b"), attachment("c", overlaps="b")], {"a": "b"}),
        ([attachment("b"), attachment("c", node_id="lost")], {"a": "b"}),
        ([attachment("a", name="shop.run[0]", segments={"back": ()}), attachment("b")], {}),
    ],
)
def test_where_an_address_leads_that_a_client_has_kept(now, expected):
    owners = with_owners(with_owners({}, [attachment("a")]), now)
    assert redirects(owners, now, (), {"lost"}).successors == expected


@pytest.mark.parametrize(
    ("now", "is_reset"),
    [
        ([], True),
        ([attachment("a", node_id="cut")], False),
        ([attachment("a", node_id="cut"), attachment("b")], True),
        ([attachment("a", is_listed=False), attachment("b", overlaps="a")], False),
    ],
)
def test_connections_are_reset_only_if_they_cannot_continue(now, is_reset):
    owners = with_owners(with_owners({}, [attachment("a")]), now)
    assert ("a" in redirects(owners, now, {"cut"}, {"cut"}).ended) == is_reset


def test_without_segments_only_the_own_job_has_an_alias_and_no_public_name_takes_its_place():
    job = make_job("shop", group={"networks": (Network(mode="private", aliases=("web",)),)})
    others = [attachment("b", job_id="other", segment="")]
    assert addresses_by_alias(job, job.task_groups[0], others, Nodes()) == {"web": ()}


def test_a_replacement_gets_the_same_address_and_a_full_node_none():
    core = MemberCore("own", Stored(bridge_name="encamp"), 0)
    core.hear(Roster(settings=NetworkSettings(), peers=(Peer(node_id="own", slot=7),)), Directory(), 0)
    addresses = [core.lease(f"alloc{number}", f"name{number}").address for number in range(253)]
    assert (
        addresses == [f"10.83.7.{number}" for number in range(2, 255)] and core.lease("more", "more") is None
    )
    core.release(["alloc5"])
    core.release(["alloc3", "alloc9"])
    assert core.lease("again", "name9").address == addresses[9]
    assert core.lease("new", "new").address == addresses[5]


@pytest.mark.parametrize("is_peer_lost", [False, True])
def test_a_node_that_nobody_has_reached_gets_work_only_if_it_is_alone(is_peer_lost):
    core = MemberCore("own", Stored(bridge_name="encamp"), 0)
    peers = Peer(node_id="own", slot=1), Peer(node_id="peer", slot=2, is_lost=is_peer_lost)
    core.hear(Roster(settings=NetworkSettings(), peers=peers), Directory(), 0)
    offered = advertisement(core, Names("encamp"), "", {}, (), 0).networks
    assert [network.mode for network in offered] == (["private"] if is_peer_lost else [])


def test_a_node_announces_the_address_of_its_ports_first_and_none_of_a_bridge():
    interfaces = {
        "lo": ["127.0.0.1", "::1"],
        "eth0": ["2001:db8::2", "fe80::1", "203.0.113.2"],
        "lan": ["10.0.0.2"],
        "docker0": ["172.17.0.1"],
        "encamp": ["172.26.64.1"],
        "vethx-encamp": ["10.83.0.1"],
    }
    announced = own_endpoints(
        NetworkSettings(), "10.0.0.2", ("198.51.100.9:99", "a.example"), interfaces, "encamp"
    )
    assert announced == (LAN, "198.51.100.9:99", WAN, "[2001:db8::2]:4651")


@settings(max_examples=examples(100, 20_000))
@given(st.from_regex(r"\[?[0-9a-f.:%\n ]{0,24}\]?:[0-9٣]{0,6}\n?", fullmatch=True) | st.text())
def test_an_endpoint_is_an_address_and_a_port_and_nothing_else(text):
    if is_endpoint(text):
        host, _, port = text.rpartition(":")
        assert ipaddress.ip_address(host.strip("[]")) and 0 < int(port) < 65536 and text.split() == [text]


@settings(max_examples=examples(100, 20_000))
@given(st.lists(st.lists(st.text(max_size=6) | st.just("4651"), min_size=3, max_size=8), max_size=3))
def test_any_dump_is_read_or_refused(rows):
    with suppress(ValueError):
        assert read_dump("\n".join(map("\t".join, rows))).port >= 0
