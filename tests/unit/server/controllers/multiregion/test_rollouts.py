"""A job in three regions: order, failures, rights, and regions that cannot be reached."""

import asyncio
import re

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.config.settings import AclSettings
from daemon.jobspec.render import render_diff
from daemon.jobspec.validate import validate_job
from daemon.model.defaults import canonicalize
from daemon.model.errors import Conflict, InvalidInput, PermissionDenied, Unavailable
from daemon.model.policies import UpdateStrategy
from daemon.model.releases.multiregion import Multiregion, MultiregionRegion, MultiregionStrategy
from daemon.model.write import WriteId
from daemon.server.controllers.multiregion.controller import POLL_S
from daemon.server.controllers.replication import WAIT_S
from tests.support.aclkit import add_node, ask, everything_in, new_token, token_for
from tests.support.clusterkit import Network, until
from tests.support.serverkit import make_job

NAMES = ("a", "b", "c")
KEY = ("default", "web")


class Regions:
    def __init__(self, hosts):
        self.hosts = dict(zip(NAMES, hosts, strict=True))
        self.a, self.b, self.c = hosts

    def job(self, mark="1", max_parallel=1, on_failure="", names=NAMES):
        regions = tuple(
            MultiregionRegion(name=name, count=number, meta={"where": name})
            for number, name in enumerate(names, 1)
        )
        strategy = MultiregionStrategy(max_parallel=max_parallel, on_failure=on_failure)
        return make_job(
            count=0,
            group={"update": UpdateStrategy(max_parallel=3, auto_revert=True)},
            task={"env": {"MARK": mark}},
            multiregion=Multiregion(strategy=strategy, regions=regions),
        )

    async def run(self, write_id=None, **job):
        return await self.b.call(
            api.JOB_REGISTER, api.JobRegisterRequest(job=self.job(**job), write_id=write_id)
        )

    def row(self, name):
        return self.hosts[name].log.state.table("rollouts").get(KEY)

    def marks(self):
        jobs = [host.log.state.job(*KEY) for host in self.hosts.values()]
        return [job and job.task_groups[0].tasks[0].env["MARK"] for job in jobs]

    async def reach(self, phases):
        """Wait for the phases, and see that they last."""

        def are_reached():
            return [row and row.phase for row in map(self.row, NAMES)] == phases.split()

        await until(phases, are_reached)
        await asyncio.sleep(3 * POLL_S)
        assert are_reached(), [self.row(name) for name in NAMES]

    def deployment(self, name):
        return self.hosts[name].log.state.latest_deployment(*KEY)

    async def judge(self, name, healthy=True):
        """Say how the new allocations of a region are."""
        host = self.hosts[name]

        def placed():
            found = self.deployment(name)
            is_new = found and found.active and found.job_version == self.row(name).job_version
            allocs = list(host.log.state.allocs_by_job(*KEY)) if is_new else []
            ids = tuple(each.id for each in allocs if each.deployment_id == found.id)
            return len(ids) == NAMES.index(name) + 1 and ids

        ids = await until(f"allocations in {name}", placed)
        field = "healthy_allocation_ids" if healthy else "unhealthy_allocation_ids"
        operation = api.DEPLOYMENT_HEALTH
        await host.call(operation, operation.request(deployment_id=self.deployment(name).id, **{field: ids}))

    async def deploy(self, **job):
        await self.run(**job)
        for name in NAMES:
            await self.judge(name)
        await self.reach("successful successful successful")

    async def unblock(self, name):
        request = api.DeploymentFailRequest(deployment_id=self.deployment(name).id)
        await self.hosts[name].call(api.DEPLOYMENT_UNBLOCK, request)


@pytest.fixture
async def regions(request):
    network = Network()
    with_acls = {"acl": AclSettings(enabled=True), "authoritative_region": "a"}
    try:
        hosts = [
            await network.in_region(name, name, **with_acls if getattr(request, "param", "") else {})
            for name in NAMES
        ]
        await until("leaders", lambda: all(host.leads and host.log.state.feature_level > 1 for host in hosts))
        nodes = [await add_node(host) for host in hosts]

        async def beat():
            while True:
                for host, node in zip(hosts, nodes, strict=True):
                    request = api.NodeHeartbeatRequest(node_id=node.id, secret_id=node.secret_id)
                    await host.call(api.NODE_HEARTBEAT, request)
                await asyncio.sleep(2 * POLL_S)

        beating = asyncio.create_task(beat())
        yield Regions(hosts)
        beating.cancel()
        await asyncio.wait([beating])
    finally:
        await network.close()


async def test_regions_deploy_in_order_each_with_its_own_count_and_meta(regions):
    await regions.run()
    await regions.reach("running pending pending")
    assert regions.marks() == ["1", None, None] and regions.row("c").description == 'waiting for region "a"'
    await regions.judge("a")
    await regions.reach("blocked running pending")
    assert regions.deployment("a").status == "blocked" and not regions.a.log.state.job(*KEY).stable
    await regions.judge("b")
    await regions.judge("c")
    await regions.reach("successful successful successful")
    for count, (name, host) in enumerate(regions.hosts.items(), 1):
        job = host.log.state.job(*KEY)
        assert (job.region, job.meta["where"], job.task_groups[0].count, job.stable) == (
            name,
            name,
            count,
            True,
        )
        assert regions.deployment(name).status == "successful"
    await regions.run()
    await regions.reach("successful successful successful")
    assert [host.log.state.job(*KEY).version for host in regions.hosts.values()] == [0, 0, 0]


@pytest.mark.parametrize(
    ("limit", "phases"), [(2, "running running pending"), (0, "running running running")]
)
async def test_max_parallel_regions_deploy_at_a_time(regions, limit, phases):
    await regions.run(max_parallel=limit)
    await regions.reach(phases)


@pytest.mark.parametrize(
    ("on_failure", "phases", "marks"),
    [
        ("", "blocked failed failed", ["2", "1", "1"]),
        ("fail_all", "failed failed failed", ["1", "1", "1"]),
        ("fail_local", "blocked failed running", ["2", "1", "2"]),
    ],
)
async def test_a_failure_in_the_middle_follows_on_failure(regions, on_failure, phases, marks):
    await regions.deploy()
    await regions.run(mark="2", on_failure=on_failure)
    await regions.judge("a")
    await regions.judge("b", healthy=False)
    await regions.reach(phases)
    assert regions.marks() == marks
    if on_failure != "fail_local":
        assert regions.c.log.state.job(*KEY).version == 0, "the version never existed there"


async def test_unblock_keeps_the_version_in_all_blocked_regions(regions):
    await regions.run(on_failure="fail_local")
    await regions.judge("a")
    with pytest.raises(Conflict, match="does not wait for other regions"):
        await until("b to start", lambda: regions.deployment("b"))
        await regions.unblock("b")
    await regions.judge("b", healthy=False)
    await regions.judge("c")
    await regions.reach("blocked failed blocked")
    assert 'region "b" has failed' in regions.deployment("c").status_description
    await regions.unblock("c")
    await regions.reach("successful failed successful")
    assert regions.a.log.state.job(*KEY).stable


async def test_a_blocked_deployment_can_be_unblocked_after_a_later_version_failed_elsewhere(regions):
    await regions.run(on_failure="fail_local")
    await regions.judge("a", healthy=False)
    await regions.judge("b")
    await regions.reach("failed blocked running")
    await regions.run(mark="2")
    await regions.judge("a", healthy=False)
    await regions.reach("failed failed failed")
    await regions.unblock("b")
    assert regions.deployment("b").status == "successful"


async def test_a_region_that_is_cut_off_is_named_and_waited_for(regions):
    await regions.run()
    regions.b.is_cut = True
    await regions.judge("a")
    await regions.reach("blocked pending pending")
    for name in "ac":
        await until(
            "the reason", lambda name=name: 'region "b", which does not' in regions.row(name).description
        )
    with pytest.raises(Unavailable, match="region 'b'"):
        await regions.a.call(api.JOB_REGISTER, api.JobRegisterRequest(job=regions.job("2")))
    regions.b.is_cut = False
    await regions.judge("b")
    await regions.judge("c")
    await regions.reach("successful successful successful")
    assert regions.marks() == ["1", "1", "1"]


async def test_a_rollout_goes_on_after_a_restart(regions):
    await regions.run()
    await regions.c.restart()
    regions.c.network.join(regions.c)
    await regions.judge("a")
    await regions.judge("b")
    await regions.reach("blocked blocked running")


async def test_a_late_copy_of_a_submission_does_not_undo_a_later_one(regions):
    write = WriteId(writer="me", number=1)
    first = await regions.run(write)
    await regions.run(mark="2")
    assert (await regions.run(write)).rollout_id == first.rollout_id
    await regions.reach("running pending pending")
    assert regions.marks()[0] == "2" and regions.row("c").id != first.rollout_id


@pytest.mark.parametrize("everywhere", [True, False])
async def test_stop_covers_all_regions_only_when_global(regions, everywhere):
    await regions.deploy()
    await regions.b.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web", global_=everywhere))
    assert [host.log.state.job(*KEY).stop for host in regions.hosts.values()] == [
        everywhere,
        True,
        everywhere,
    ]


async def test_a_global_stop_cancels_versions_that_still_wait(regions):
    await regions.run()
    await regions.reach("running pending pending")
    await regions.b.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web", global_=True))
    await regions.reach("failed failed failed")
    assert regions.marks() == ["1", None, None] and regions.a.log.state.job(*KEY).stop


async def test_nothing_is_stored_when_one_region_refuses(regions):
    with pytest.raises(InvalidInput, match="there is no region 'mars'; this server knows: a, b, c"):
        await regions.run(names=("a", "mars"))
    job = regions.job()
    *first, last = job.multiregion.regions
    job = replace(
        job, multiregion=replace(job.multiregion, regions=(*first, replace(last, node_pool="none")))
    )
    with pytest.raises(Exception, match=r"region 'c'.*none"):
        await regions.a.call(api.JOB_REGISTER, api.JobRegisterRequest(job=job))
    assert not any(map(regions.row, NAMES))


@pytest.mark.parametrize("regions", ["ACLs"], indirect=True)
async def test_each_region_judges_the_submitter(regions):
    await asyncio.sleep(WAIT_S)
    everywhere = await token_for(regions.a, "all", everything_in("default"), global_=True)
    local = await new_token(regions.a, "all")
    with pytest.raises(PermissionDenied, match=r"region 'b'.*needs a global token"):
        await ask(regions.a, api.JOB_REGISTER, local, job=regions.job())
    assert not any(map(regions.row, NAMES))
    await asyncio.sleep(WAIT_S)
    await ask(regions.a, api.JOB_REGISTER, everywhere, job=regions.job(max_parallel=0))
    await regions.reach("running running running")
    with pytest.raises(PermissionDenied, match="needs a global token"):
        await ask(regions.a, api.JOB_DEREGISTER, local, id="web", global_=True)
    assert not any(host.log.state.job(*KEY).stop for host in regions.hosts.values())


async def test_a_job_that_is_read_and_submitted_again_changes_no_region(regions):
    written = regions.job(max_parallel=0)
    first, *others = written.multiregion.regions
    first = replace(first, datacenters=("dc1", "own"), meta={"where": "a", "only": "here", "both": "own"})
    written = replace(
        written, meta={"both": "general"}, multiregion=replace(written.multiregion, regions=(first, *others))
    )
    await regions.a.call(api.JOB_REGISTER, api.JobRegisterRequest(job=written))

    async def jobs():
        await asyncio.sleep(3 * POLL_S)
        return [host.log.state.job(*KEY) for host in regions.hosts.values()]

    before = await jobs()
    assert (
        await regions.b.call(api.JOB_PLAN, api.JobPlanRequest(job=before[0], region="b", diff=True))
    ).diff.type == "None"
    await regions.a.call(api.JOB_REGISTER, api.JobRegisterRequest(job=before[0]))
    assert [each.version for each in await jobs()] == [0, 0, 0]
    edited = replace(
        written, multiregion=replace(written.multiregion, regions=(replace(first, count=7), *others))
    )
    plan = await regions.a.call(api.JOB_PLAN, api.JobPlanRequest(job=edited, diff=True))
    assert re.search(r'Name: +"a"\n.*Count: "1" => "7"', render_diff(plan.diff))


def test_a_count_that_the_regions_give_is_not_compared_with_max_parallel():
    assert not [
        each for each in validate_job(canonicalize(Regions((None,) * 3).job())) if "max_parallel" in str(each)
    ]


async def test_each_region_has_its_own_values_and_keeps_them_through_a_deployment(regions):
    change = api.EnvChangeRequest(job_id="web", values={"KEY": "of b"})
    await regions.deploy()
    await regions.b.call(api.ENV_CHANGE, change)
    await regions.run(mark="2")
    with pytest.raises(Conflict, match="being deployed in its regions"):
        await regions.c.call(api.ENV_CHANGE, change)
    for name in NAMES:
        await regions.judge(name)
    await regions.reach("successful successful successful")
    reveal = api.EnvRevealRequest(job_id="web")
    entries = [(await host.call(api.ENV_REVEAL, reveal)).entries for host in regions.hosts.values()]
    assert [[entry.value for entry in each] for each in entries] == [[], ["of b"], []]
