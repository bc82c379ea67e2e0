"""Autoscaling on a server, with a made-up node."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.jobspec.parse import parse_job
from daemon.model.enums import ClientStatus, NodeStatus
from daemon.model.errors import PermissionDenied
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.networking.ingress import IngressReport
from daemon.model.networking.service import Health
from daemon.model.scheduling.scaling import AllocLoad
from daemon.server.controllers.ingress.routes import RouteController
from tests.support.quotakit import attach, put_quota
from tests.support.servicekit import instance, offer

TARGET = 'target {\ncpu = 50\ndown_after = "20s"\n}'


def parsed(scaling=TARGET, most=8, mark="1", top="update { auto_revert = true }", cpu=100, group=""):
    task = f'task "t" {{\ndriver = "mock_driver"\nenv {{ MARK = "{mark}" }}\nresources {{ cpu = {cpu} }}\n}}'
    task += group
    text = (
        f'job "web" {{\n{top}\ngroup "g" {{\nscaling {{\nmin = 2\nmax = {most}\n{scaling}\n}}\n{task}\n}}\n}}'
    )
    return parse_job(text.encode(), filename="web.hcl")


class Site:
    def __init__(self, kit, node):
        self.kit, self.node, self.state = kit, node, kit.server.context.state

    async def run(self, **how):
        result = parsed(**how)
        await self.kit.call(
            api.JOB_REGISTER, api.JobRegisterRequest(job=result.job, submission=result.source)
        )

    async def load(self, instances, seconds=15, *, silent=0, healthy=True, reporter=None):
        """Returns the count afterwards."""
        kit, sender = self.kit, reporter or self.node
        for _ in range(seconds):
            await kit.beat(self.node)
            await kit.end_stopped()
            live = kit.live("web")
            for alloc in live:
                if alloc.deployment_status is None or alloc.deployment_status.healthy is None:
                    await kit.report(self.node, alloc, ClientStatus.RUNNING, healthy=healthy)
            loads = {each.id: AllocLoad(500 * instances // len(live)) for each in live[silent:]}
            await kit.call(
                api.NODE_REPORT_LOAD,
                api.ReportLoadRequest(node_id=sender.id, secret_id=sender.secret_id, loads=loads),
            )
            # sleep: virtual time
            await asyncio.sleep(1)
        return self.state.job("default", "web").task_groups[0].count

    async def why(self):
        return (await self.kit.why("web")).groups[0].autoscaling


@pytest.fixture
async def site(kit):
    await kit.until("the feature level", lambda: kit.server.context.state.feature_level == LEVEL)
    return Site(kit, await kit.node(attributes={"kernel.name": "linux", ATTRIBUTE: str(LEVEL)}))


async def test_decisions_are_events_and_make_no_versions(site):
    await site.run()
    assert [await site.load(2), await site.load(8), await site.load(12)] == [2, 8, 8]
    assert (await site.why()).endswith(
        "calls for a count of 12; the count is held at 8, because the group has reached its max"
    )
    assert await site.load(1, 10) == 8 and "down_after" in await site.why()
    assert await site.load(1, 20) == 2 == len(site.kit.live("web"))
    events = site.state.scaling("default", "web").groups["g"]
    assert [(each.count, each.data["cpu"]) for each in events] == [(2, 6.2), (None, 75), (8, 200)]
    assert [(each.version, each.stable) for each in site.state.job_versions("default", "web")] == [(0, True)]


async def test_missing_metrics_and_those_of_another_node_never_scale_down(site):
    await site.run()
    await site.load(6)
    assert await site.load(1, 40, silent=1) == 6 and "1 of 6 instances" in await site.why()
    assert await site.load(1, 40, reporter=await site.kit.node("n2")) == 6 and "6 of 6" in await site.why()
    with pytest.raises(PermissionDenied):
        await site.load(1, reporter=replace(site.node, secret_id="wrong"))


async def test_a_group_that_cannot_grow_says_why_and_still_shrinks(site):
    await site.run(cpu=1300)
    assert [await site.load(5), await site.load(8)] == [5, 5] and "room" in await site.why()
    assert await site.load(1, 30) == 2


async def test_a_group_grows_only_as_far_as_its_quota_allows(site):
    await put_quota(site.kit, cpu=350)
    await attach(site.kit)
    await site.run()
    assert await site.load(8, 30) == 3
    assert 'held at 3, because quota "team" has no room for another instance' in await site.why()
    assert [each.count for each in site.state.scaling("default", "web").groups["g"]] == [3]
    await put_quota(site.kit, cpu=500)
    assert await site.load(8) == 5
    await put_quota(site.kit, cpu=100)
    assert await site.load(8, 30) == 5
    assert await site.load(1, 30) == 2


async def test_groups_that_grow_together_share_the_room_in_their_quota(site):
    await put_quota(site.kit, cpu=700)
    await attach(site.kit)
    job = parsed().job
    (group,) = job.task_groups
    await site.kit.run(replace(job, task_groups=(group, replace(group, name="h"))))
    await site.load(8)
    assert [each.count for each in site.state.job("default", "web").task_groups] == [4, 3]


async def test_requests_are_summed_and_a_silent_ingress_node_holds_the_count_until_it_is_gone(
    site, monkeypatch
):
    reports = [IngressReport(rates={"shop.example.com": 150.0, "other.example.com": 900.0})] * 2
    monkeypatch.setattr(RouteController, "nodes", lambda _: [(site.node, each) for each in reports])
    monkeypatch.setattr(RouteController, "is_approved", lambda *_: True)
    group = '\nnetwork {\nport "p" {}\n}\nservice {\nport = "p"\nroute { host = "shop.example.com" }\n}'
    # this node reports no checks
    group += '\nupdate { health_check = "task_states" }'
    await site.run(scaling=TARGET.replace("cpu", "requests"), group=group)
    assert await site.load(0) == 6
    for missing in (None, IngressReport()):
        reports[1] = missing
        assert await site.load(0, 30) == 6 and "ingress node n1" in await site.why()
    reports[1] = IngressReport(rates={})
    assert await site.load(0, 30) == 3

    down = replace(
        site.node, status=NodeStatus.DOWN, status_updated_at_ns=site.kit.server.context.clock.now_ns()
    )
    monkeypatch.setattr(RouteController, "nodes", lambda _: [(site.node, reports[1]), (down, None)])
    assert await site.load(0, 110) == 3
    assert await site.load(0, 40) == 2


async def test_submissions_and_reverts_keep_the_count(site):
    await site.run()
    await site.load(4)
    await site.run()
    assert site.state.job("default", "web").version == 0
    await site.run(mark="2")
    assert await site.load(5, healthy=None) == 5
    assert await site.load(2, 30, healthy=None) == 5 and "in progress" in await site.why()
    assert await site.load(6, 20) == 6
    await site.kit.call(api.JOB_REVERT, api.JobRevertRequest(job_id="web", job_version=0))
    assert await site.load(6) == 6 and site.state.job_source("default", "web", 2).written_counts == {"g": 2}
    await site.run(mark="3", most=5)
    await site.load(5, 2, healthy=None)
    deployment = site.state.latest_deployment("default", "web")
    await site.kit.call(api.DEPLOYMENT_FAIL, api.DeploymentFailRequest(deployment_id=deployment.id))
    assert await site.load(5, 2) == 5 and site.state.job("default", "web").reverts_to == 2
    await site.run(scaling=f"{TARGET}\nenabled = false")
    assert await site.load(8) == 5 and "enabled = false" in await site.why()


@pytest.mark.parametrize(
    ("how", "said"),
    [
        ({"scaling": 'policy { cooldown = "1m" }'}, "no effect unless"),
        ({"scaling": "target {}"}, "needs cpu"),
        ({"scaling": "target { cpu = -1 }"}, "must be between"),
        ({"scaling": "target { requests = 5 }"}, "only for routes"),
        ({"scaling": TARGET.replace("20s", "1s")}, "at least 15s"),
        ({"top": 'type = "batch"'}, "only a service"),
    ],
)
def test_what_would_have_no_effect_is_reported(how, said):
    [found] = parsed(**how).diagnostics
    assert said in found.summary


async def test_instances_without_room_do_not_hold_up_a_deployment(site):
    await site.run(cpu=1300)
    await site.load(3)
    assert await site.load(8) == 8
    await site.run(cpu=1300, mark="2")
    assert await site.load(8, 25) == 8
    assert site.state.job("default", "web").stable and {
        each.job_version for each in site.kit.live("web")
    } == {1}


async def test_a_failing_instance_prevents_scaling_down(site):
    await site.run(group='\nservice { name = "web" }')
    await site.load(4)
    alloc = site.kit.live("web")[0]
    await offer(site.kit, site.node, alloc, instance(alloc, status=Health.FAILING))
    assert await site.load(1, 40) == 4 and "failing its checks" in await site.why()
    await offer(site.kit, site.node, alloc, instance(alloc))
    assert await site.load(1, 30) == 2
