"""Which mapped ports the servers make private, and whom the nodes are told to admit."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.errors import PermissionDenied
from daemon.model.levels import LEVEL
from daemon.model.resources import Network, Port
from daemon.model.server import ServerRecord
from daemon.state.commands.cluster import ClusterInit, FeatureLevelSet
from tests.support.serverkit import Kit, make_job
from tests.support.state_factory import World

CONTAINER = {"driver": "docker", "config": {"image": "db:1", "ports": ["db"]}}


@pytest.fixture
async def kit():
    kit = await Kit().start()
    yield kit
    await kit.close()


async def stored_port(kit, mode="bridge", task=None, **keys):
    network = Network(mode=mode, reserved_ports=(Port(label="db", value=5432, **keys),))
    await kit.run(make_job(group={"networks": (network,)}, task=task))
    job = (await kit.call(api.JOB_GET, api.JOB_GET.request(id="web"))).job
    return job.task_groups[0].networks[0].reserved_ports[0]


async def test_a_new_cluster_makes_each_mapped_port_without_an_address_private(kit):
    assert (await stored_port(kit)).private
    assert (await stored_port(kit, "host", CONTAINER)).private
    assert not (await stored_port(kit, "host")).private, "the firewall applies to the program's own port"
    for keys in (
        {"public": True},
        {"all_addresses": True},
        {"address": "198.51.100.1"},
        {"loopback": True},
    ):
        assert not (await stored_port(kit, **keys)).private


@pytest.mark.parametrize(("founded_at", "guards"), [(6, False), (LEVEL, True)])
def test_an_upgrade_closes_no_port(founded_at, guards):
    world = World()
    world.apply(
        ClusterInit(time_ns=1, cluster_id="a", servers=(ServerRecord(id="s", feature_level=founded_at),))
    )
    world.apply(FeatureLevelSet(time_ns=2, level=LEVEL))
    assert world.state.guards_ports == guards


@pytest.mark.parametrize("claimed", ["10.0.0.2", "0.0.0.0/0", "2001:db8::1%1 }; flush ruleset"])
async def test_nodes_learn_the_public_addresses_of_the_others_and_nothing_else(kit, claimed):
    first = await kit.node("n1")
    assert not (await kit.beat(first)).addresses_version
    listed = {"unique.network.public-addresses": f"198.51.100.2,{claimed}"}
    await kit.node("n2", attributes=first.attributes | listed)
    request = api.PublicAddressesRequest(node_id=first.id, secret_id=first.secret_id)
    answer = await kit.call(api.NODE_PUBLIC_ADDRESSES, request)
    assert answer.addresses == ("198.51.100.2",)
    assert (await kit.beat(first)).addresses_version == answer.version
    with pytest.raises(PermissionDenied, match="secret"):
        await kit.call(api.NODE_PUBLIC_ADDRESSES, replace(request, secret_id="wrong"))
