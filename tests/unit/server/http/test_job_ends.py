"""What Nomad's tools expect when they plan a launch, stop an allocation, and delete a namespace."""

import pytest

from daemon.api import catalog as api
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, JobType
from daemon.model.policies import ParameterizedConfig, PeriodicConfig, ReschedulePolicy
from daemon.model.resources import Resources
from daemon.nomad_json.write import to_nomad
from tests.support.httpkit import HttpKit
from tests.support.serverkit import Kit, make_job

NIGHTLY = {"periodic": PeriodicConfig(specs=("0 3 * * *",)), "type": JobType.BATCH}


@pytest.fixture
async def kit():
    kit = await Kit().start()
    await kit.node(attributes={"encamp.feature_level": "6"})
    kit.http, kit.state = HttpKit(kit), kit.server.context.state
    yield kit
    await kit.close()


async def test_a_namespace_is_deleted_with_its_jobs_when_their_tasks_have_ended(kit):
    http = kit.http
    await http.put("/v1/namespace/team", {})
    await kit.run_and_settle(make_job(namespace="team"))
    await kit.run(make_job("cron", namespace="team", **NIGHTLY))
    await kit.settled((await http.put("/v1/job/cron/periodic/force?namespace=team"))["EvalID"])
    await http.delete("/v1/job/cron?namespace=team&purge=true")
    await kit.settled((await http.delete("/v1/job/web?namespace=team"))["EvalID"])
    assert "has non-terminal" in (await http.refusal("DELETE", "/v1/namespace/team"))[1]
    [launched] = [each for each in kit.state.allocs() if each.job_id != "web"]
    await kit.report(kit.nodes[launched.node_id], launched, ClientStatus.COMPLETE)
    await kit.until("the end", lambda: all(job.status == "dead" for job in kit.state.jobs()))
    refusal = await http.refusal("DELETE", "/v1/namespace/team")
    assert refusal == (500, 'namespace "team" has non-terminal allocations')
    await kit.end_stopped()
    await kit.until("the end", lambda: all(job.status == "dead" for job in kit.state.jobs()))
    await http.delete("/v1/namespace/team")
    await http.put("/v1/namespace/team", {})
    for kind in ("jobs", "allocations", "evaluations", "deployments"):
        assert await http.get(f"/v1/{kind}?namespace=team") == []


@pytest.mark.parametrize(
    "kind", [NIGHTLY, {"parameterized_job": ParameterizedConfig(), "type": JobType.BATCH}]
)
async def test_the_plan_of_a_parent_is_that_of_one_launch(kit, kind):
    huge = make_job(task={"resources": Resources(cpu=100, memory_mb=10**6)}, **kind)
    plan = await kit.http.put("/v1/job/web/plan", {"Job": to_nomad(huge)})
    assert plan["FailedTGAllocs"]["g"]["DimensionExhausted"] == {"memory": 1}
    request = api.JobPlanRequest(job=make_job(**kind))
    assert (await kit.call(api.JOB_PLAN, request)).annotations["g"].place == 1
    await kit.run(request.job)
    assert not (await kit.call(api.JOB_PLAN, request)).annotations


@pytest.mark.parametrize("attempts", [0, 2])
async def test_a_stop_with_reschedule_uses_up_the_attempts_of_a_batch_job(kit, attempts):
    policy = ReschedulePolicy(
        unlimited=False,
        attempts=attempts,
        interval_ns=3600 * NS_PER_S,
        delay_ns=5 * NS_PER_S,
        delay_function="constant",
    )
    await kit.run_and_settle(make_job(type=JobType.BATCH, group={"reschedule_policy": policy}))
    for _ in range(attempts + 1):
        [alloc] = kit.live("web")
        await kit.settled((await kit.http.put(f"/v1/allocation/{alloc.id}/stop?reschedule=true"))["EvalID"])
    await kit.settled((await kit.http.put("/v1/job/web/evaluate"))["EvalID"])
    assert (len(kit.allocs("web")), kit.live("web")) == (attempts + 1, [])
