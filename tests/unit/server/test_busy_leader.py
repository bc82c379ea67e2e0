"""A follower can apply an entry before a busy leader does. What its nodes then report is not lost."""

import asyncio

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus
from tests.support.clusterkit import Network, until
from tests.support.serverkit import make_job, make_node


async def test_the_report_of_an_allocation_that_the_leader_has_not_applied_yet_counts():
    network = Network()
    try:
        hosts, node = await network.three(), make_node()
        leader = await network.leader()
        follower = next(host for host in hosts if host is not leader)
        await leader.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node))
        applier, held = leader.log.membership.member.applier, []
        await leader.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job()))
        applier.put = held.extend
        (alloc,) = await until("the placement", lambda: list(follower.log.state.allocs_by_node(node.id)))
        assert leader.log.state.alloc(alloc.id) is None

        running = replace(alloc, client_status=ClientStatus.RUNNING)
        request = api.NodeUpdateAllocRequest(node_id=node.id, secret_id=node.secret_id, updates=(running,))
        report = asyncio.create_task(follower.call(api.NODE_UPDATE_ALLOC, request))
        await until(
            "the report to arrive", lambda: report.done() or leader.log.membership.member.read_index._open
        )
        del applier.put
        applier.put(held)
        await report
        assert leader.log.state.alloc(alloc.id).client_status == ClientStatus.RUNNING
    finally:
        await network.close()
