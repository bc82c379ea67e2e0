"""The routes of nodes."""

import pytest

from daemon.api import catalog as api
from daemon.model.node import NodeReserved
from tests.support.aclkit import add_node, populate
from tests.support.httpkit import HttpKit
from tests.support.serverkit import make_job


@pytest.fixture
def http(kit):
    return HttpKit(kit)


async def test_a_node_has_nomads_nesting_and_neither_its_secret_nor_an_address_of_its_choice(kit, http):
    reserved = NodeReserved(memory_mb=100, ports=(22, 80, 81, 82))
    node = await kit.node(reserved=reserved, http_addr="10.9.9.9:4646")
    one = await http.send("GET", f"/v1/node/{node.id}")
    assert one.json["NodeResources"]["Cpu"] == {
        "CpuShares": 4000,
        "TotalCpuCores": 2,
        "ReservableCpuCores": [0, 1],
    }
    assert one.json["ReservedResources"]["Networks"] == {"ReservedHostPorts": "22,80-82"}
    assert one.json["Drivers"]["mock_driver"]["UpdateTime"] == "0001-01-01T00:00:00Z"
    assert one.json["StatusUpdatedAt"] == kit.server.context.state.node(node.id).status_updated_at_ns // 10**9
    listed = await http.send("GET", "/v1/nodes?resources=true")
    assert listed.json[0]["ReservedResources"]["Memory"] == {"MemoryMB": 100}
    assert "NodeResources" not in (await http.get("/v1/nodes"))[0]
    for text in (one.text, listed.text, repr(await kit.call(api.NODE_LIST, api.NodeListRequest(whole=True)))):
        assert node.secret_id not in text and ("10.9.9.9" not in text or text.startswith("NodeList"))


async def test_the_allocations_of_a_node_are_whole_and_of_all_namespaces(kit, http):
    node = await add_node(kit)
    for name in ("a", "b"):
        await populate(kit, node, name)
    found = await http.get(f"/v1/node/{node.id}/allocations")
    assert sorted(each["Job"]["Meta"].popitem()[0] for each in found) == ["a", "b"]
    assert await http.get("/v1/node/ffffffff-0000-4000-8000-000000000000/allocations") == []


async def test_a_drain_begins_although_the_client_also_sends_mark_eligible(kit, http):
    node = await kit.node()
    await kit.run_and_settle(make_job())
    await http.put(f"/v1/node/{node.id}/drain", {"DrainSpec": {"Deadline": 10**12}, "MarkEligible": True})
    found = await http.get(f"/v1/node/{node.id}")
    assert (found["Drain"], found["SchedulingEligibility"]) == (True, "ineligible")
    assert found["DrainStrategy"]["ForceDeadline"] > found["DrainStrategy"]["StartedAt"]
    assert (await http.refusal("PUT", f"/v1/node/{node.id}/eligibility", {"Eligibility": "eligible"}))[
        0
    ] == 500
    await http.put(f"/v1/node/{node.id}/drain", {"DrainSpec": None, "MarkEligible": True})
    [stub] = await http.get("/v1/nodes")
    assert (stub["SchedulingEligibility"], stub["LastDrain"]["Status"]) == ("eligible", "canceled")


async def test_evaluate_names_an_evaluation_for_each_job_of_the_node(kit, http):
    node, state = await kit.node(), kit.server.context.state
    for name in ("a", "b"):
        await kit.run_and_settle(make_job(name))
    answer = await http.put(f"/v1/node/{node.id}/evaluate")
    assert sorted(state.eval(each).job_id for each in answer["EvalIDs"]) == ["a", "b"]
    assert await http.refusal("PUT", "/v1/node/ffffffff/evaluate") == (404, "node not found")


async def test_the_work_and_the_services_of_a_purged_node_go_and_it_may_register_again(kit, http):
    node, state = await add_node(kit), kit.server.context.state
    alloc = await populate(kit, node, "a")
    other = await add_node(kit, "n2")
    assert await http.get("/v1/service/a?namespace=a")
    await http.put(f"/v1/node/{node.id}/purge")
    assert await http.get("/v1/service/a?namespace=a") == []
    await kit.until("the replacement", lambda: list(state.allocs_by_node(other.id)))
    assert state.alloc(alloc.id).client_status == "lost"
    assert (await kit.beat(node)).register_again
