"""A real server, and the cores of nodes that follow it or are cut off from it, in virtual time."""

import asyncio
import base64
import random
import re

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.networking.private_network import Attachment, Directory, Roster
from daemon.model.node import BROKEN_PEERS, PRIVATE_NETWORK_BLOCKED, NodeNetwork
from daemon.model.policies import Constraint
from daemon.model.resources import Network, Segment
from daemon.model.write import WriteId
from daemon.node.network.private.core import MemberCore, Stored
from daemon.node.network.private.layout import Names
from daemon.node.network.private.peers import peer_changes
from daemon.node.network.private.rules import router_rules
from daemon.server.config import ServerConfig
from tests.support.banks import sample
from tests.support.serverkit import Kit, make_job, make_node


class Member:
    def __init__(self, kit, node):
        self.kit, self.node = kit, node
        self.identity = {"node_id": node.id, "secret_id": node.secret_id}
        self.key = base64.b64encode(node.name.encode().ljust(32)).decode()
        self.core = MemberCore(node.id, Stored(bridge_name="encamp"), 0)
        self.answer = api.NetworkWatchResponse()
        self.parts = Roster(), Directory()

    async def follow(self, wait_s=0):
        request = api.NetworkWatchRequest(
            **self.identity,
            roster_version=self.answer.roster_version,
            directory_version=self.answer.directory_version,
            max_query_time_ns=wait_s * 10**9,
        )
        self.answer = await self.kit.call(api.NODE_WATCH_NETWORK, request)
        self.parts = self.answer.roster or self.parts[0], self.answer.directory or self.parts[1]
        self.core.hear(*self.parts, 0)

    async def report(self, **fields):
        usual = {"known_index": self.answer.index, "public_key": self.key}
        request = api.NetworkReportRequest(**self.identity, **(usual | fields))
        return await self.kit.call(api.NODE_REPORT_NETWORK, request)

    async def tell(self):
        if claims := self.core.claims(self.key, (), self.core.leases):
            await self.report(**claims._asdict())

    async def sync(self):
        await self.follow()
        await self.tell()
        await self.follow()

    def peers(self):
        return self.core.tunnel_peers(self.core.place)

    def forwards(self, source, destination):
        """By the text of its rules for segments."""
        core = self.core
        rules = router_rules(core.place, Names("encamp"), core.confirmed, core.remote, {}, core.redirects(0))
        accepted = re.findall(r"admit ip saddr \{ (.*?) \} ip daddr \{ (.*?) \}", rules)
        return any(
            source in sources.split(", ") and destination in targets.split(", ")
            for sources, targets in accepted
        )


@pytest.fixture
async def kit():
    config = ServerConfig(data_dir=None)
    kit = await Kit(replace(config, server=replace(config.server, heartbeat_grace_s=600))).start()
    await kit.until("the feature level", lambda: kit.server.context.state.feature_level == LEVEL)
    await kit.call(api.NETWORK_ENABLE, api.NetworkEnableRequest())
    yield kit
    await kit.close()


async def registered(kit, number):
    resources = make_node().node_resources
    networks = (*resources.networks, NodeNetwork(device="vethx-encamp", ip="", mode="private"))
    resources = replace(resources, networks=networks, cpu_shares=10**5, memory_mb=10**5)
    return Member(
        kit, await kit.node(f"n{number}", attributes={ATTRIBUTE: str(LEVEL)}, node_resources=resources)
    )


async def joined(kit, count):
    members = [await registered(kit, number) for number in range(1, count + 1)]
    for member in members:
        await member.report()
    for member in members:
        await member.follow()
    return members


async def placed(kit, member, job_id, segment):
    network = Network(mode="private", segments=(Segment(name=segment, aliases=(job_id,)),))
    there = Constraint(l_target="${node.unique.name}", r_target=member.node.name)
    await kit.run_and_settle(make_job(job_id, group={"networks": (network,)}, constraints=(there,)))
    (alloc,) = kit.live(job_id)
    return alloc.id


@pytest.mark.thorough
async def test_the_last_node_that_fits_changes_one_peer_on_each_other_node(kit):
    members = await joined(kit, 249)
    before = [member.peers() for member in members]
    waiting = [asyncio.ensure_future(member.follow(60)) for member in members]
    last = await registered(kit, 250)
    index_before = kit.server.context.state.index
    await last.sync()
    await asyncio.gather(*waiting)
    for member, present in zip(members, before, strict=True):
        removed, added = peer_changes(present, member.peers())
        assert not removed and list(added) == [last.key]
        assert added[last.key].allowed_ips == {"10.83.250.0/24", "10.83.0.250/32"}
        await member.report(sightings={last.node.id: "203.0.113.7:4651"})
    # its report, and the first sighting of it
    assert kit.server.context.state.index - index_before == 2
    with pytest.raises(Conflict, match="limit of 250 nodes"):
        await (await registered(kit, 251)).report()


@pytest.mark.parametrize("seed", sample([0], range(1, 6)))
async def test_no_packet_crosses_segments_while_addresses_are_reused_and_maps_are_old(kit, seed):
    source = random.Random(seed)
    members = await joined(kit, 2)
    #: for each node, the segment of the allocation that really has each address.
    owners = {member: {} for member in members}
    crossings = 0
    for number in range(150):
        member = source.choice(members)
        step = source.choice(("replace", "follow", "follow", "tell", "tell"))
        if step == "replace":
            name, segment = source.choice("ab"), source.choice(("red", "blue"))
            member.core.release(
                [alloc_id for alloc_id, lease in member.core.leases.items() if lease.name == name]
            )
            lease = member.core.lease(await placed(kit, member, f"job{number}", segment), name)
            owners[member][lease.address] = segment
        elif step == "follow":
            await member.follow()
        else:
            try:
                await member.tell()
            except Conflict:
                await member.follow()
        left, right = members
        for sender, sender_segment in owners[left].items():
            for receiver, receiver_segment in owners[right].items():
                if left.forwards(sender, receiver) and right.forwards(sender, receiver):
                    assert sender_segment == receiver_segment
                    crossings += 1
    assert crossings


async def test_a_node_gets_only_its_own_addresses_and_allocations_and_hears_only_of_its_segments(kit):
    first, second, third = await joined(kit, 3)
    db, web = await placed(kit, first, "db", "back"), await placed(kit, second, "web", "back")
    other = await placed(kit, third, "other", "front")
    first.core.lease(db, "db")
    second.core.lease(web, "web")
    for member in (first, second, first):
        await member.sync()
    assert {attachment.job_id: attachment.address for attachment in first.parts[1].attachments} == {
        "db": "10.83.1.2",
        "web": "10.83.2.2",
    }
    for alloc_id, address in (
        (web, "10.83.3.2"),
        (other, "10.83.2.3"),
        (other, "10.83.3.1"),
        (other, "} drop"),
    ):
        await third.report(attachments=(Attachment(alloc_id=alloc_id, address=address),))
        await third.follow()
        assert not third.parts[1].attachments
    await third.report(
        attachments=(Attachment(alloc_id=other, address="10.83.3.2", segments={"back": ("db",)}),)
    )
    for member in (first, third):
        await member.follow()
    assert first.answer.directory is None
    assert [attachment.segments for attachment in third.parts[1].attachments] == [{"front": ("other",)}]
    for fields in (
        {"public_key": "x\n[Peer]"},
        {"endpoints": ("example.com:1",)},
        {"endpoints": ("127.0.0.1:1",)},
    ):
        with pytest.raises(InvalidInput):
            await third.report(**fields)
    with pytest.raises(Conflict, match="another node has this WireGuard key"):
        await third.report(public_key=first.key)
    with pytest.raises(Conflict, match="overtaken"):
        await third.report(known_index=1)


async def test_a_job_for_the_network_is_warned_of_a_broken_pair(kit):
    member, _ = await joined(kit, 2)
    private = make_job("web", group={"networks": (Network(mode="private"),)})
    assert "cut off" not in str((await kit.run(private)).warnings)
    attributes = member.node.attributes | {PRIVATE_NETWORK_BLOCKED: "it does not reach n2"}
    await kit.call(
        api.NODE_REGISTER, api.NodeRegisterRequest(node=replace(member.node, attributes=attributes))
    )
    assert "on node n1, it does not reach n2" in str((await kit.run(private)).warnings)
    assert "cut off" not in str((await kit.run(make_job("other"))).warnings)


async def test_a_broken_pair_that_carries_no_work_yet_is_warned_of_too(kit):
    first, second = await joined(kit, 2)
    attributes = first.node.attributes | {BROKEN_PEERS: second.node.id}
    await kit.call(
        api.NODE_REGISTER, api.NodeRegisterRequest(node=replace(first.node, attributes=attributes))
    )
    private = make_job("web", group={"networks": (Network(mode="private"),)})
    assert "n1 and n2 do not reach each other" in str((await kit.run(private)).warnings)


async def test_a_forgotten_node_keeps_its_network_and_gets_its_addresses_back(kit):
    first, second = await joined(kit, 2)
    lease = second.core.lease(await placed(kit, second, "db", "back"), "db")
    await second.sync()
    await kit.call(api.NODE_PURGE, api.NodeWrite(node_id=second.node.id))
    await first.follow()
    assert not first.peers()
    third = await registered(kit, 3)
    await third.sync()
    assert third.core.place.subnet == "10.83.3.0/24"
    await kit.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=second.node))
    await second.follow()
    assert [attachment.address for attachment in second.core.confirmed] == [lease.address]
    await second.sync()
    assert [attachment.address for attachment in second.core.confirmed] == [lease.address]
    assert len(second.peers()) == 2


async def test_a_node_is_behind_nat_if_any_other_sees_it_so(kit):
    rented, neighbour, home = await joined(kit, 3)
    await home.report(endpoints=("192.168.1.3:4651",))

    async def is_behind_nat_after(observer, endpoint):
        await observer.report(sightings={home.node.id: endpoint})
        await home.follow()
        return home.core.own.is_behind_nat

    assert not await is_behind_nat_after(neighbour, "192.168.1.3:4651")
    assert await is_behind_nat_after(rented, "203.0.113.7:61000")
    assert await is_behind_nat_after(neighbour, "192.168.1.3:4651")
    await home.report(endpoints=("192.168.1.3:4651", "203.0.113.7:4651"))
    assert not await is_behind_nat_after(rented, "203.0.113.7:4651")


@pytest.mark.parametrize(
    "subnet",
    ["10.0.0.1/16", "10.0.0.0/24", "10.0.0.0/8", "8.8.0.0/16", "fd00::/16", "x", "10.1.0.0/255.255.0.0"],
)
async def test_a_bad_subnet_is_refused(kit, subnet):
    with pytest.raises(InvalidInput, match="cannot be the subnet"):
        await kit.call(api.NETWORK_ENABLE, api.NetworkEnableRequest(subnet=subnet))


async def test_a_write_that_arrives_again_after_its_opposite_has_no_effect(kit):
    (member,) = await joined(kit, 1)
    with pytest.raises(Conflict, match="disable"):
        await kit.call(api.NETWORK_ENABLE, api.NetworkEnableRequest(port=5000))
    disable = api.NetworkDisableRequest(write_id=WriteId(writer="01", number=1))
    await kit.call(api.NETWORK_DISABLE, disable)
    await member.follow()
    assert member.core.is_switched_off
    enable = api.NetworkEnableRequest(force=True, write_id=WriteId(writer="02", number=1))
    await kit.call(api.NETWORK_ENABLE, enable)
    await kit.call(api.NETWORK_DISABLE, disable)
    assert (await kit.call(api.NETWORK_STATUS, api.Query())).is_enabled
    await kit.call(api.NETWORK_DISABLE, api.NetworkDisableRequest())
    await kit.call(api.NETWORK_ENABLE, enable)
    assert not (await kit.call(api.NETWORK_STATUS, api.Query())).is_enabled
