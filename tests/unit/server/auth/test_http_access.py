"""What a request over HTTP may do in each state of a cluster, on a server and through the agent of a node."""

from types import SimpleNamespace

import pytest

from daemon.api import catalog as api
from daemon.api.access import Caller, Capable, Entry, Principal, Role
from daemon.config.settings import AclSettings
from daemon.model.errors import PermissionDenied
from daemon.model.security.credentials import Identity
from tests.support.aclkit import add_node, ask, populate, request_about, token_for
from tests.support.clusterkit import MemoryConnection, Network, until
from tests.support.serverkit import make_job
from tests.unit.server.auth.test_every_operation import answer_without_effect, node_agent, outcome

HTTP = Caller(Role.HTTP)
BASIC, FULL, TASK = ({"on_behalf_of": Principal(Role.HTTP, entry=each)} for each in Entry)
STATES = {"basic": {}, "open": {"is_http_open": True}, "acl": {"acl": AclSettings(enabled=True)}}


@pytest.fixture
async def site(request):
    network = Network()
    server = await network.host("a", **STATES[request.param])
    await until("the feature level", lambda: server.leads and server.log.state.feature_level > 2)
    node = await add_node(server)
    await populate(server, node, "ours")
    agent = node_agent(network, "agent", server)
    yield SimpleNamespace(state=request.param, server=server, agent=agent, node=node)
    await network.close()


@pytest.mark.parametrize("site", ["basic", "open"], indirect=True)
async def test_without_acls_the_setting_of_the_server_decides_about_every_operation(site):
    capable = [each for each in api.OPERATIONS.values() if isinstance(each.needs, Capable)]
    for operation in capable:
        if operation is not api.ACL_CHECK:
            site.server.dispatcher._handlers[operation.name] = answer_without_effect
    for host in (site.server, site.agent):
        connection = MemoryConnection(host, host.name, HTTP)
        for operation in api.OPERATIONS.values():
            request = request_about(site.server.log.state, operation, "ours", **FULL)
            got = await outcome(connection, operation, request)
            assert (got == "allowed") == (site.state == "open" and operation in capable), (
                host.name,
                operation,
            )


@pytest.mark.parametrize("site", ["basic"], indirect=True)
async def test_by_default_an_operation_answers_only_on_its_basic_route(site):
    await ask(site.server, api.ROOT_KEY_LIST, caller=HTTP, **BASIC)
    for host in (site.server, site.agent):
        with pytest.raises(PermissionDenied, match='acl { enabled = true }.*http { access = "open" }'):
            await ask(host, api.ROOT_KEY_LIST, "any token", HTTP, **FULL)


@pytest.mark.parametrize("site", ["open"], indirect=True)
async def test_open_access_gives_no_rights_to_keys(site):
    for role in (Role.READER, Role.GUEST, Role.STRANGER):
        with pytest.raises(PermissionDenied):
            await ask(site.server, api.SYSTEM_GC, caller=Caller(role), **FULL)
    with pytest.raises(PermissionDenied):
        await ask(site.server, api.SYSTEM_GC, caller=Caller(Role.NODE))


@pytest.mark.parametrize("site", ["acl"], indirect=True)
async def test_with_acls_the_token_decides_also_through_a_node(site):
    token = await token_for(site.server, "p", 'agent { policy = "read" }\nnode { policy = "read" }')
    for operation in (api.AGENT_SELF, api.NODE_LIST):
        await ask(site.agent, operation, token, HTTP, **FULL)
        for wrong in ("", "wrong"):
            with pytest.raises(PermissionDenied):
                await ask(site.agent, operation, wrong, HTTP, **FULL)
    await ask(site.server, api.ROOT_KEY_LIST, caller=HTTP, **BASIC)
    with pytest.raises(PermissionDenied):
        await ask(site.server, api.ROOT_KEY_LIST, caller=HTTP, **FULL)


@pytest.mark.parametrize("site", STATES, indirect=True)
async def test_the_socket_of_a_task_needs_a_token_in_every_state(site):
    node, state = site.node, site.server.log.state
    job = make_job("own", namespace="ours", task={"identities": (Identity(name="default"),)})
    await site.server.call(api.JOB_REGISTER, api.JobRegisterRequest(job=job))
    alloc, *_ = await until("a placement", lambda: list(state.allocs_by_job("ours", "own")))
    asked = api.TokensRequest(node_id=node.id, secret_id=node.secret_id, alloc_id=alloc.id, task="t")
    token = (await site.server.call(api.NODE_TOKENS, asked)).tokens["default"]
    for host in (site.server, site.agent):
        assert (await ask(host, api.SERVICE_LIST, token, HTTP, namespace="ours", **TASK)).services
        for wrong in ("", "wrong"):
            with pytest.raises(PermissionDenied):
                await ask(host, api.STATUS_LEADER, wrong, HTTP, **TASK)
        connection = MemoryConnection(host, host.name, HTTP)
        got = await outcome(connection, api.NODE_LIST, api.Query(token=token, **TASK))
        assert got == ("allowed" if site.state == "open" else "refused")
