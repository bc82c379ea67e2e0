"""Commands about services and checks against a scripted agent."""

import json
from typing import Any

import pytest

from daemon.api import catalog as api
from daemon.model.errors import NotFound
from daemon.model.job import TaskGroup
from daemon.model.networking.service import Check, Health, Service, ServiceInstance
from tests.support.cli.records import ALLOC, NODE, make_job, running
from tests.support.cli.scripted_agent import Encamp, ScriptedAgent

INSTANCE = ServiceInstance(
    id="one",
    service_name="web",
    namespace="default",
    node_id=NODE,
    job_id="shop",
    alloc_id=ALLOC,
    address="fd00::1",
    port=8080,
    tags=("a", "b"),
    status=Health.FAILING,
)


@pytest.fixture
def with_web(agent: ScriptedAgent) -> ScriptedAgent:
    stub = api.ServiceStub(
        service_name="web", namespace="default", tags=("a", "b"), instances={"passing": 2, "failing": 1}
    )
    agent.on(
        api.SERVICE_LIST,
        lambda request: api.ServiceListResponse(
            services=(stub,) if stub.service_name.startswith(request.prefix) else ()
        ),
    )
    agent.on(
        api.SERVICE_GET,
        lambda request: api.ServiceGetResponse(
            instances=(INSTANCE,) if request.name == "web" else (), node_names={INSTANCE.node_id: "rack-1"}
        ),
    )
    return agent


def test_all_services_are_listed_with_the_tags_of_their_instances(
    with_web: ScriptedAgent, encamp: Encamp
) -> None:
    header, row = encamp("service", "list").out.splitlines()
    assert header.split("  ")[0] == "Service Name" and row.split()[:2] == ["web", "[a,b]"]
    assert "2 passing, 1 failing" in row
    assert "Namespace" in encamp("service", "list", "-namespace", "*").out
    assert json.loads(encamp("service", "list", "-json").out)[0]["ServiceName"] == "web"


def test_an_unhealthy_instance_is_shown_with_its_address(with_web: ScriptedAgent, encamp: Encamp) -> None:
    row = encamp("service", "info", "web").out.splitlines()[1]
    assert row.split() == ["shop", "[fd00::1]:8080", "unhealthy", "[a,b]", NODE[:8], ALLOC[:8], "rack-1"]
    assert "ID           = one" in encamp("service", "info", "-verbose", "web").out


@pytest.mark.parametrize(("name", "words"), [("wob", "there are: web"), ("nosuch", "`encamp service list`")])
def test_a_service_that_does_not_exist_is_not_another_one(
    with_web: ScriptedAgent, encamp: Encamp, name: str, words: str
) -> None:
    result = encamp("service", "info", name)
    assert result.code == 1 and f"no service '{name}'" in result.err and words in result.err


def test_an_instance_is_deleted_once(with_web: ScriptedAgent, encamp: Encamp) -> None:
    with_web.on(api.SERVICE_DELETE, api.Empty())
    assert encamp("service", "delete", "web", "one").code == 0
    assert with_web.called(api.SERVICE_DELETE)[0].id == "one"

    def gone(_: Any) -> None:
        raise NotFound("there is no instance")

    with_web.on(api.SERVICE_DELETE, gone)
    assert encamp("service", "delete", "web", "one").code == 1


def test_the_status_of_an_allocation_has_a_table_of_its_checks(agent: ScriptedAgent, encamp: Encamp) -> None:
    check = Check(name="alive", type="tcp", interval_ns=10**9, timeout_ns=10**9)
    service = Service(name="web", port_label="http", checks=(check,))
    group = TaskGroup(name="front", tasks=make_job().task_groups[0].tasks, services=(service,))
    agent.on(api.ALLOC_LIST, api.AllocListResponse(allocations=(running(),)))
    agent.on(api.ALLOC_GET, api.AllocResponse(allocation=running(), job=make_job(task_groups=(group,))))
    result = api.CheckResult(id="x", status="failure", output="refused\n", service="web", check="alive")
    agent.on(api.ALLOC_CHECKS, api.AllocChecksResponse(checks={"x": result}))
    for command in ("status", "checks"):
        out = encamp("alloc", command, "8a1f").out
        assert "web      (group)  alive  healthiness  failure  refused" in out
    assert json.loads(encamp("alloc", "checks", "-json", "8a1f").out)["x"]["Status"] == "failure"


def test_an_empty_list_is_checked_for_an_unknown_namespace(agent: ScriptedAgent, encamp: Encamp) -> None:
    def missing(request: Any) -> None:
        raise NotFound(f"there is no namespace {request.name!r}")

    agent.on(api.SERVICE_LIST, api.ServiceListResponse())
    agent.on(api.NAMESPACE_GET, missing)
    result = encamp("service", "list", "-namespace", "prdo")
    assert result.code == 1 and "no namespace 'prdo'" in result.err
