"""Which requests are answered, by their origin, their host name, their address and their token."""

import pytest
from msgspec.structs import replace

from daemon.agent.endpoints import AgentEndpoints
from daemon.agent.http_setup import HttpSetup
from daemon.api.access import Role
from daemon.api.catalog import ALLOC_LIST, JOB_SUMMARY, NAMESPACE_LIST, OPERATIONS
from daemon.http.connections import OF_TASK_MAX, Limits
from daemon.server.config import ServerConfig
from tests.support.aclkit import WITH_ACLS, everything_in, new_token, token_for
from tests.support.httpkit import HttpKit
from tests.support.serverkit import Kit, make_job

SETUP = HttpSetup(agent="", sockets=(), address="127.0.0.1", networks=("10.0.0.0/8",))
STATES = {"basic": None, "open": ServerConfig(data_dir=None, is_http_open=True), "acl": WITH_ACLS}
FAR = {"x-forwarded-for": "10.0.0.9"}


@pytest.fixture
async def kit(request):
    kit = await Kit(STATES[request.param]).start()
    await kit.until("the feature level", lambda: kit.server.context.state.feature_level > 2)
    yield kit
    await kit.close()


def http(kit, **setup):
    return HttpKit(kit, Role.HTTP, replace(SETUP, **setup))


@pytest.mark.parametrize("kit", ["basic"], indirect=True)
async def test_by_default_only_the_basic_routes_answer(kit):
    for path in ("/v1/services", "/v1/service/web", "/v1/status/leader", "/.well-known/jwks.json"):
        await http(kit).get(path, token="ignored", headers=FAR)
    others = [("GET", "/v1/jobs"), ("GET", "/v1/acl/auth-methods")]
    for method, path in (*others, ("PUT", "/v1/acl/identity/client-introduction-token")):
        status, text = await http(kit).refusal(method, path)
        assert status == 403 and "acl { enabled = true }" in text and 'access = "open"' in text, path


@pytest.mark.parametrize("kit", ["open"], indirect=True)
async def test_only_listed_pages_of_other_sites_may_ask(kit):
    api = http(kit, origins=("https://ours.example",), headers={"X-Team": "a"})
    for origin in ("https://other.example", "null", "http://localhost:8080"):
        answer = await api.send("GET", "/v1/jobs", headers={"origin": origin})
        assert answer.status == 403 and "access-control-allow-origin" not in answer.headers
    await api.get("/v1/jobs", headers={"origin": "http://localhost"})
    for method, status in (("OPTIONS", 204), ("GET", 200)):
        answer = await api.send(method, "/v1/jobs", headers={"origin": "https://ours.example"})
        assert (answer.status, answer.headers["access-control-allow-origin"]) == (
            status,
            "https://ours.example",
        )
        assert answer.headers["x-team"] == "a"


@pytest.mark.parametrize("kit", STATES, indirect=True)
async def test_a_host_name_needs_to_be_listed_or_a_token_that_acls_accept(kit):
    named, has_acls = {"host": "Encamp.example:4646"}, kit.server.context.has_acls
    for token in ("", "made-up"):
        assert (await http(kit).send("GET", "/v1/status/leader", token=token, headers=named)).status == 403
    await http(kit, hosts=("encamp.example",)).get("/v1/status/leader", headers=named)
    if has_acls:
        await http(kit).get(
            "/v1/jobs", token=(await new_token(kit, type="management")).secret_id, headers=named
        )


@pytest.mark.parametrize("kit", ["basic"], indirect=True)
async def test_names_of_consul_are_allowed_where_the_agent_serves_them(kit):
    named = {"host": "nomad.service.consul:4646"}
    assert (await http(kit).send("GET", "/v1/status/leader", headers=named)).status == 403
    await http(kit, has_consul_names=True).get("/v1/status/leader", headers=named)


@pytest.mark.parametrize("kit", ["acl"], indirect=True)
async def test_a_token_from_another_machine_needs_tls(kit):
    token = (await new_token(kit, type="management")).secret_id
    for method, path, secret in (("GET", "/v1/jobs", token), ("PUT", "/v1/acl/token/onetime/exchange", "")):
        status, text = await http(kit).refusal(
            method, path, {"OneTimeSecretID": "x"}, token=secret, headers=FAR
        )
        assert status == 403 and "only over TLS" in text
    await http(kit).get("/v1/status/leader", headers=FAR)
    await http(kit, behind_tls_proxy=True).get("/v1/jobs", token=token, headers=FAR)


@pytest.mark.parametrize("kit", ["acl"], indirect=True)
@pytest.mark.parametrize("obstacle", ["none", "a proxy", "a job"])
async def test_a_bootstrap_over_http_needs_loopback_and_a_cluster_without_jobs(kit, obstacle):
    api = http(kit, behind_tls_proxy=True)
    if obstacle == "a job":
        await kit.run_and_settle(make_job())
    status, text = await api.refusal(
        "PUT", "/v1/acl/bootstrap", headers=FAR if obstacle == "a proxy" else None
    )
    if obstacle != "none":
        assert status == 403 and "encamp acl bootstrap" in text
        await HttpKit(kit).put("/v1/acl/bootstrap")
    status, text = await api.refusal("PUT", "/v1/acl/bootstrap")
    assert status == 400 and text.startswith("ACL bootstrap already done (reset index: ")


class Transport:
    def __init__(self, unsent=0):
        self.transport, self.unsent, self.is_closed = self, unsent, False

    def get_write_buffer_size(self):
        return self.unsent

    def is_closing(self):
        return self.is_closed

    def abort(self):
        self.is_closed = True


def test_a_task_has_a_limited_number_of_connections():
    limits, mine = Limits(total_max=1000), [Transport() for _ in range(OF_TASK_MAX)]
    assert all(limits.admit(1, each, 1) for each in mine)
    assert not limits.admit(1, Transport(), 1) and limits.admit(2, Transport(), 1000)
    assert not limits.admit("127.0.0.1", Transport(), 1001)
    mine[0].abort()
    assert limits.admit(1, Transport(), 1)


def test_only_a_client_that_reads_nothing_loses_its_connection():
    limits, (idle, slow, stalled) = Limits(), (Transport(), Transport(9), Transport(9))
    for _ in range(2):
        assert not stalled.is_closed
        limits.sweep([idle, slow, stalled])
        slow.unsent -= 1
    assert [each.is_closed for each in (idle, slow, stalled)] == [False, False, True]


@pytest.mark.parametrize("kit", ["acl"], indirect=True)
async def test_a_token_gets_no_less_than_none_and_metrics_can_require_one(kit):
    async def figures():
        return []

    kit.dispatcher.add(AgentEndpoints(None, figures, None))
    team = (await token_for(kit, "team", everything_in("default"))).secret_id
    monitor = (await token_for(kit, "monitor", 'agent { policy = "read" }')).secret_id
    for path in ("/v1/metrics", "/.well-known/jwks.json"):
        await http(kit, serves_metrics=True).get(path, token=team)
    strict = http(kit, serves_metrics=True, metrics_need_token=True, metrics_as_json=True)
    statuses = [(await strict.send("GET", "/v1/metrics", token=each)).status for each in ("", team, monitor)]
    assert statuses == [403, 403, 200]
    assert (await strict.get("/v1/metrics", token=monitor))["Gauges"] == []
    assert await strict.get("/v1/metrics", token=monitor, headers={"accept": "text/plain;q=0.5,*/*"}) is None


@pytest.mark.parametrize("kit", ["open"], indirect=True)
async def test_loopback_answers_beside_another_address_only_if_that_is_set(kit):
    assert (await http(kit, address="10.0.0.5").send("GET", "/v1/jobs")).status == 403
    await http(kit, address="10.0.0.5", has_loopback=True).get("/v1/jobs")


@pytest.mark.parametrize("kit", ["open"], indirect=True)
async def test_a_request_that_a_server_does_not_know_is_not_taken_for_a_missing_object(kit, monkeypatch):
    for operation in (JOB_SUMMARY, NAMESPACE_LIST, ALLOC_LIST):
        monkeypatch.delitem(OPERATIONS, operation.name)
    for path in ("/v1/job/web/summary", "/v1/namespaces", "/v1/job/web/allocations"):
        status, text = await http(kit).refusal("GET", path)
        assert status == 501 and "finish the upgrade of " in text, path
