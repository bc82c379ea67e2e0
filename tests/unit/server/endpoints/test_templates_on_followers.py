"""What nodes ask for their tasks is answered by any server that hears the leader, also when it cannot ask it."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.api.templates import (
    NODE_SOURCES,
    NODE_TOKENS,
    SourceKind,
    SourcesRequest,
    TokensRequest,
    Want,
)
from daemon.api.variables import VARIABLE_PUT, VariablePutRequest
from daemon.model.enums import ClientStatus, TaskStateName
from daemon.model.errors import Unavailable
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.releases.enclosure import Enclosure, TaskValues
from daemon.model.security.credentials import Identity
from daemon.model.tasks import TaskState
from tests.support.clusterkit import Network, until
from tests.support.serverkit import make_job, make_node


@pytest.fixture
async def network():
    network = Network()
    yield network
    await network.close()


async def test_a_follower_signs_tokens_and_reads_variables_by_itself(network):
    hosts = await network.three()
    leader = await network.leader()
    near = next(host for host in hosts if host is not leader)
    await until("the level", lambda: near.server.context.state.feature_level >= 2)
    node = make_node("n1")
    node = replace(node, attributes={**node.attributes, ATTRIBUTE: str(LEVEL)})
    # nodes get no detour by way of a third server
    caller = Caller(role=Role.NODE, node_id=node.id, transport="tcp")
    await near.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node), caller)
    await near.call(
        api.NODE_HEARTBEAT, api.NodeHeartbeatRequest(node_id=node.id, secret_id=node.secret_id), caller
    )
    job = make_job("web", task={"identities": (Identity(name="api", env=True),)})
    await near.call(api.JOB_REGISTER, api.JobRegisterRequest(job=job))
    state = leader.server.context.state
    (alloc,) = await until("the placement", lambda: list(state.allocs_by_node(node.id)))
    ask = TokensRequest(
        node_id=node.id, secret_id=node.secret_id, alloc_id=alloc.id, task="t", state_index=state.index
    )
    # only the leader can make the first key
    assert (await near.call(NODE_TOKENS, ask, caller)).tokens["api"]
    await near.call(VARIABLE_PUT, VariablePutRequest(path="nomad/jobs/web", items={"password": "new"}))
    known = state.index
    network.cut.add((near.name, leader.name))
    assert (await near.call(NODE_TOKENS, replace(ask, state_index=known), caller)).tokens["api"]
    want = Want(kind=SourceKind.VARIABLE, name="nomad/jobs/web", alloc_id=alloc.id, task="t")
    request = SourcesRequest(node_id=node.id, secret_id=node.secret_id, state_index=known, wants=(want,))
    (found,) = (await near.call(NODE_SOURCES, request, caller)).found
    assert found.variables[0].items == {"password": "new"}


async def test_a_server_without_a_quorum_sends_the_encrypted_values_of_what_has_run(network):
    hosts = await network.three()
    leader = await network.leader()
    near = next(host for host in hosts if host is not leader)
    state = near.server.context.state
    await until("the level", lambda: state.feature_level == LEVEL)
    node = make_node("n1", attributes={ATTRIBUTE: str(LEVEL)})
    caller = Caller(role=Role.NODE, node_id=node.id, transport="tcp")
    own = {"node_id": node.id, "secret_id": node.secret_id}
    await near.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node), caller)
    await near.call(api.NODE_HEARTBEAT, api.NodeHeartbeatRequest(**own), caller)
    enclosure = Enclosure(tasks=(TaskValues(group="g", task="t", values={"A": "1"}),))
    job = make_job("web", count=2, task={"encrypted_env": ("A",)}, enclosure=enclosure)
    await near.call(api.JOB_REGISTER, api.JobRegisterRequest(job=job))
    await until("the placements", lambda: len(list(state.allocs_by_node(node.id))) == 2)
    begun, waiting = state.allocs_by_node(node.id)
    running = {"t": TaskState(state=TaskStateName.RUNNING, started_at_ns=1)}
    update = replace(begun, client_status=ClientStatus.RUNNING, task_states=running)
    await near.call(api.NODE_UPDATE_ALLOC, api.NodeUpdateAllocRequest(updates=(update,), **own), caller)
    await until("the report", lambda: state.alloc(begun.id).began)
    network.cut.update(pair for host in hosts for pair in ((near.name, host.name), (host.name, near.name)))
    await until("the loss of the leader", lambda: not near.log.leader)
    query = api.TaskQuery(alloc_id=begun.id, task="t", allow_stale=True, **own)
    assert (await near.call(api.NODE_ENCRYPTED_ENV, query, caller)).values == {"A": "1"}
    with pytest.raises(Unavailable, match="has not run yet"):
        await near.call(api.NODE_ENCRYPTED_ENV, replace(query, alloc_id=waiting.id), caller)
