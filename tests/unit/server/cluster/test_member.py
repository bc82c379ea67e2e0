"""What servers tell each other by gossip, and which of them may share a pool."""

import pytest
from msgspec.structs import replace

from daemon.model.server import ServerRecord
from daemon.server.cluster.member import (
    health_of,
    info_of,
    objection,
    objection_across,
    same_name,
    tags_of,
)
from gossip import Member, Status
from gossip.core.tags import encode_tags

RECORD = ServerRecord(
    id="3fa85f64-0000-4000-8000-000000000001",
    name="server-1",
    datacenter="dc1",
    rpc_address="10.0.0.1:4647",
    raft_address="10.0.0.1:4650",
    version="1.2.3",
    feature_level=2,
)


def member(record=RECORD, cluster="", status=Status.ALIVE, **more):
    return Member(
        name=record.id, host="10.0.0.1", port=4648, tags=tags_of(record, cluster, **more), status=status
    )


def test_a_server_is_read_as_it_was_told():
    found = info_of(member(cluster="c1", region="west"))
    assert found == (RECORD, "c1", Status.ALIVE, False, "west", False, "")
    assert info_of(member(is_faulty=True)).is_faulty
    assert info_of(member(status=Status.SUSPECT)).is_here
    assert not info_of(member(status=Status.FAILED)).is_here


def test_a_server_of_another_region_is_shown_as_its_leader_while_it_is_there():
    assert health_of(info_of(member(is_leader=True))).leader
    assert not health_of(info_of(member())).leader
    assert not health_of(info_of(member(is_leader=True, status=Status.FAILED))).leader


@pytest.mark.parametrize("level", ["", "x", "²", "-1"])
def test_strange_tags_do_no_harm(level):
    odd = Member(name="x", host="10.0.0.1", port=1, tags={"level": level})
    assert info_of(odd).record == ServerRecord(id="x")


def test_long_names_fit_into_the_tags():
    long = "é" * 300
    tags = tags_of(
        ServerRecord(id=RECORD.id, name=long, datacenter=long), "c" * 36, is_faulty=True, is_leader=True
    )
    assert encode_tags(tags)


@pytest.mark.parametrize(
    ("mine", "theirs", "refused"), [("", "", 0), ("a", "", 0), ("", "a", 0), ("a", "a", 0), ("a", "b", 1)]
)
def test_servers_of_two_clusters_refuse_each_other(mine, theirs, refused):
    said = objection(mine, member(cluster=theirs))
    assert bool(said) == bool(refused)
    if refused:
        assert "to cluster b" in said and "server-1" in said


@pytest.mark.parametrize(
    ("theirs", "region", "refused"), [("a", "east", 0), ("b", "west", 0), ("", "east", 0), ("b", "east", 1)]
)
def test_only_clusters_of_one_region_refuse_each_other_across_regions(theirs, region, refused):
    said = objection_across("a", "east", member(cluster=theirs, region=region))
    assert bool(said) == bool(refused)


def test_two_servers_of_one_name_are_reported_but_not_a_server_with_a_wiped_disk():
    twin = replace(RECORD, id="other", rpc_address="10.0.0.2:4647")
    found = same_name(twin, [twin, RECORD])
    assert f"{RECORD.id} at 10.0.0.1:4647 and other at 10.0.0.2:4647" in found
    assert same_name(replace(twin, name="server-2"), [RECORD]) is None
    assert same_name(replace(twin, rpc_address=RECORD.rpc_address), [RECORD]) is None
    assert same_name(replace(twin, id=RECORD.id), [RECORD]) is None
