"""Search, scaling policies, and the services of jobs."""

import asyncio

from daemon.api.access import Role
from daemon.model.networking.service import Service
from daemon.model.scheduling.scaling import ScalingPolicy, TaskScaling
from tests.support.aclkit import add_node, everything_in, new_token, populate, token_for
from tests.support.httpkit import HttpKit
from tests.support.serverkit import make_job
from tests.support.servicekit import instance, new_node, offer


def elastic(most=3, **changes):
    task = {"scaling_policies": (TaskScaling(type="vertical_cpu", max=500),)}
    return make_job("elastic", group={"scaling": ScalingPolicy(min=1, max=most)}, task=task, **changes)


async def test_search_finds_only_what_the_token_may_read(guarded, monkeypatch):
    http, node = HttpKit(guarded, Role.HTTP), await add_node(guarded)
    theirs, ours = [await populate(guarded, node, name) for name in ("team-a", "team-b")]
    await guarded.run(elastic(namespace="team-a"))
    token = (await token_for(guarded, "b", everything_in("team-b"))).secret_id
    root = (await new_token(guarded, type="management")).secret_id
    monkeypatch.setattr("daemon.server.endpoints.search.PREFIX_MATCHES_MAX", 1)

    async def search(token, way="", **body):
        return await http.put(f"/v1/search{way}", {"Namespace": "*", **body}, token=token)

    found = await search(token)
    assert "team-a" not in str(found) and "nodes" not in found["Matches"] and not found["Truncations"]["jobs"]
    assert found["Matches"]["allocs"] == [ours.id] and found["Matches"]["scaling_policy"] is None
    assert (await search(root))["Truncations"]["jobs"]
    for who, ids in ((token, None), (root, [theirs.id])):
        assert (await search(who, Prefix=theirs.id[:8], Context="allocs"))["Matches"] == {"allocs": ids}
    found = (await search(token, "/fuzzy", Text="AM-"))["Matches"]
    assert "team-a" not in str(found) and found["namespaces"] == [{"ID": "team-b"}]
    assert found["allocs"] == [{"ID": ours.name, "Scope": ["team-b", ours.id]}]
    assert [len(found[kind][0]["Scope"]) for kind in ("jobs", "groups", "tasks", "services", "vars")] == [
        2,
        2,
        3,
        3,
        2,
    ]
    lister = (await token_for(guarded, "l", 'namespace "*" { capabilities = ["list-jobs"] }')).secret_id
    assert (await search(lister, "/fuzzy", Text="team", Context="jobs"))["Matches"].keys() == {"jobs"}
    for body, status in (
        ({"Context": "nodes"}, 403),
        ({"Namespace": "team-a"}, 403),
        ({"Context": "x"}, 400),
    ):
        assert (await http.refusal("POST", "/v1/search", body, token=token))[0] == status
    policy = (await http.get("/v1/scaling/policies?namespace=*", token=root))[0]["ID"]
    assert await http.get("/v1/scaling/policies?namespace=*", token=token) == []
    assert await http.refusal("GET", f"/v1/scaling/policy/{policy}", token=token) == (404, "policy not found")


async def test_a_scaling_policy_keeps_its_id_and_can_be_waited_for(kit):
    http = HttpKit(kit)
    await kit.run(elastic())
    (stub,) = await http.get("/v1/scaling/policies?type=horizontal")
    (of_task,) = await http.get("/v1/scaling/policies?job=elastic&type=vertical")
    assert of_task["Target"] == stub["Target"] | {"Task": "t"} and not await http.get(
        "/v1/scaling/policies?job=e"
    )
    assert (await http.get("/v1/job/elastic"))["TaskGroups"][0]["Scaling"]["ID"] == stub["ID"]
    waiting = asyncio.ensure_future(http.get(f"/v1/scaling/policy/{stub['ID']}?index={stub['ModifyIndex']}"))
    await kit.run(make_job("other"))
    assert not (await asyncio.wait([waiting], timeout=1))[0]
    await kit.run(elastic(5))
    assert ((await waiting)["Max"], (await waiting)["Enabled"]) == (5, True)
    await http.delete("/v1/job/elastic")
    assert not (await http.get(f"/v1/scaling/policy/{stub['ID']}"))["Enabled"]


async def test_services_by_job_by_allocation_and_by_filter(kit):
    http, node = HttpKit(kit), await new_node(kit)
    await kit.run_and_settle(make_job("web", count=2, group={"services": (Service(name="web"),)}))
    first, second = kit.allocs("web")
    await offer(kit, node, first, instance(first, port=1, tags=("a",)), instance(first, "db"))
    await offer(kit, node, second, instance(second, port=2))
    assert len(await http.get("/v1/job/web/services")) == 3
    (only,) = await http.get(f"/v1/allocation/{second.id}/services")
    for port in (1, 2):
        assert [
            each["Port"] for each in await http.get(f"/v1/service/web?choose=1|k&filter=Port=={port}")
        ] == [port]
    assert (await http.get("/v1/services?filter=a+in+Tags"))[0]["Services"] == [
        {"ServiceName": "web", "Tags": ["a"]}
    ]
    token = (await http.send("GET", "/v1/services?per_page=1")).headers["x-nomad-nexttoken"]
    assert (await http.get(f"/v1/services?next_token={token}"))[0]["Services"][0]["ServiceName"] == "web"
    await http.delete(f"/v1/service/web/{only['ID']}")
    assert await http.get(f"/v1/allocation/{second.id}/services") == []
    assert (await http.refusal("DELETE", f"/v1/service/web/{only['ID']}"))[0] == 404
