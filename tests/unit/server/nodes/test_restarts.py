"""Agents that restart slowly, and nodes that return after they were given up."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.nodes import STARTING, STOPPING
from daemon.config.settings import ServerSettings
from daemon.consensus.logstore import StoreFull
from daemon.model.enums import ClientStatus, JobType, NodeStatus
from daemon.model.errors import Unavailable
from daemon.model.node import DriverInfo
from daemon.model.policies import SECOND, Constraint, DisconnectStrategy
from daemon.model.scheduling.plan import AllocStop
from daemon.rpc.timeouts import BEAT_S, START_MAX_S
from daemon.server.config import ServerConfig
from daemon.server.controllers.gc.rules import Ages, collectable
from daemon.server.controllers.heartbeats.controller import INTERVAL_S
from daemon.state.commands import PlanApply
from tests.support.quotakit import attach, put_quota
from tests.support.serverkit import Kit, make_job
from tests.support.servicekit import new_node
from tests.support.virtual_time import monotonic


class Site(Kit):
    """Nodes send heartbeats unless they are `silent`."""

    async def begin(self):
        await self.start()
        self.state, self.silent = self.server.context.state, set()
        await self.until("the level", lambda: self.state.feature_level >= 4)
        self.first = await new_node(self)
        return self

    async def running(self, job):
        await self.run_and_settle(job)
        for alloc in self.live(job.id):
            await self.report(self.nodes[alloc.node_id], alloc, ClientStatus.RUNNING, healthy=True)
        return self.live(job.id)[0]

    async def says(self, status):
        self.silent.add(self.first.id)
        beat = api.NodeHeartbeatRequest(node_id=self.first.id, secret_id=self.first.secret_id, status=status)
        await self.call(api.NODE_HEARTBEAT, beat)

    async def passes(self, seconds):
        for _ in range(2 * seconds):
            await asyncio.sleep(INTERVAL_S)
            for node in self.nodes.values():
                if node.id not in self.silent:
                    await self.beat(node)

    async def loses(self, alloc):
        self.silent.add(self.first.id)
        await self.passes(13)
        assert self.state.alloc(alloc.id).client_status == ClientStatus.LOST

    async def returns(self, **changes):
        self.silent.clear()
        answer = await self.call(
            api.NODE_REGISTER, api.NodeRegisterRequest(node=replace(self.first, **changes))
        )
        await self.passes(2)
        return answer

    @property
    def status(self):
        return self.state.node(self.first.id).status

    async def seconds_until_down(self):
        began_s = monotonic()
        await self.until("the loss", lambda: self.status == NodeStatus.DOWN, 1000)
        return monotonic() - began_s


@pytest.fixture
async def site():
    site = await Site().begin()
    yield site
    await site.close()


@pytest.mark.parametrize("full_s", [2, 30])
async def test_a_full_disk_of_the_server_does_not_shorten_the_time_for_a_restart(site, monkeypatch, full_s):
    await site.running(make_job())

    def refuse(*_):
        raise StoreFull("no space left")

    with monkeypatch.context() as full:
        full.setattr(site.server._log.membership.store, "append", refuse)
        await site.says(STOPPING)
        await site.passes(full_s)
    assert 88 < full_s + await site.seconds_until_down() < 92


async def test_a_stopped_agent_keeps_its_work_and_gets_no_more(site):
    alloc = await site.running(make_job())
    await site.says(STOPPING)
    await site.run_and_settle(make_job("later"))
    await site.run_and_settle(make_job("everywhere", type=JobType.SYSTEM))
    await site.passes(85)
    assert site.status == NodeStatus.READY and site.live("web") == [site.state.alloc(alloc.id)]
    assert not site.live("later") and not site.live("everywhere")
    assert "restarting" in str(await site.why("later"))
    assert (await site.beat(site.first)).register_again, "it may be a late heartbeat of the old agent"
    await site.returns()
    assert site.live("later") and site.live("everywhere") and len(site.allocs("web")) == 1


@pytest.mark.parametrize(
    ("settings", "status", "expected_s"),
    [
        (ServerSettings(), "ready", 10),
        (ServerSettings(), STARTING, 10),
        (ServerSettings(), STOPPING, 90),
        (ServerSettings(node_restart_grace_s=30), STOPPING, 30),
        (ServerSettings(node_restart_grace_s=0), STOPPING, 10),
        (ServerSettings(heartbeat_grace_s=60), "ready", 63),
        (ServerSettings(min_heartbeat_ttl_s=20), "ready", 27),
        (ServerSettings(heartbeat_grace_s=0), "ready", 4),
    ],
)
async def test_how_long_a_node_may_be_silent(settings, status, expected_s):
    site = await Site(ServerConfig(data_dir=None, server=settings)).begin()
    try:
        assert (await site.beat(site.first)).heartbeat_ttl_ns == settings.min_heartbeat_ttl_s * SECOND
        await site.says(status)
        assert expected_s <= await site.seconds_until_down() <= expected_s + 1
    finally:
        await site.close()


async def test_a_new_leader_waits_for_a_restart_and_for_the_failover_time():
    site = await Site(ServerConfig(data_dir=None, server=ServerSettings(failover_heartbeat_ttl_s=40))).begin()
    try:
        for status, expected_s in ((STOPPING, 90), ("ready", 40)):
            await site.returns()
            await site.says(status)
            await site.server.without_services(lambda: asyncio.sleep(0))
            assert expected_s - 1 <= await site.seconds_until_down() <= expected_s + 1
    finally:
        await site.close()


async def test_an_agent_that_never_finishes_its_start_is_given_up(site):
    began_s = monotonic()
    while site.status == NodeStatus.READY:
        await site.says(STARTING)
        await asyncio.sleep(BEAT_S)
    assert START_MAX_S < monotonic() - began_s < START_MAX_S + 30
    await site.says(STARTING)
    assert site.status == NodeStatus.DOWN


@pytest.mark.parametrize("is_first", [True, False])
async def test_only_a_forced_drain_ends_the_wait(site, is_first):
    await site.running(make_job())
    drain = api.NodeDrainRequest(node_id=site.first.id, drain_spec=api.DrainSpec())
    if is_first:
        await site.call(api.NODE_DRAIN, drain)
    await site.says(STOPPING)
    if not is_first:
        await site.call(api.NODE_DRAIN, drain)
    await site.passes(30)
    assert site.status == NodeStatus.READY
    forced = api.NodeDrainRequest(node_id=site.first.id, drain_spec=api.DrainSpec(deadline_ns=-1))
    await site.call(api.NODE_DRAIN, forced)
    assert await site.seconds_until_down() <= 11


async def test_a_disconnect_block_does_not_wait_with_the_other_groups(site):
    plain = await site.running(make_job())
    patient = await site.running(
        make_job("patient", group={"disconnect": DisconnectStrategy(lost_after_ns=600 * SECOND)})
    )
    hasty = await site.running(make_job("hasty", group={"disconnect": DisconnectStrategy()}))
    await site.says(STOPPING)
    await site.passes(13)
    statuses = [site.state.alloc(each.id).client_status for each in (plain, patient, hasty)]
    assert statuses == [ClientStatus.RUNNING, ClientStatus.UNKNOWN, ClientStatus.LOST]
    assert (await site.returns()).report_all
    await site.report(site.first, patient, ClientStatus.RUNNING)
    await site.passes(2)
    assert [site.live(each.job_id)[0].id for each in (plain, patient, hasty)] == [
        plain.id,
        patient.id,
        hasty.id,
    ]


async def test_an_unknown_allocation_is_not_replaced_between_the_return_of_its_node_and_the_report(site):
    alloc = await site.running(make_job(group={"disconnect": DisconnectStrategy(lost_after_ns=600 * SECOND)}))
    await site.says(STOPPING)
    await site.passes(13)
    await site.returns()
    await site.report(site.first, alloc, ClientStatus.RUNNING)
    await site.passes(2)
    assert [(each.id, each.client_status) for each in site.allocs("web")] == [(alloc.id, "running")]


async def test_a_system_job_outlasts_a_hanging_engine_and_an_update_during_a_restart(site):
    needs = (Constraint(l_target="${attr.driver.mock_driver.version}", operand="is_set"),)
    job = make_job(type=JobType.SYSTEM, constraints=needs)
    await site.returns(attributes=site.first.attributes | {"driver.mock_driver.version": "1"})
    alloc = await site.running(job)
    await site.says(STOPPING)
    await site.run_and_settle(replace(job, priority=60))
    assert site.live("web")[0].id == alloc.id
    await site.returns(attributes=site.first.attributes | {"driver.mock_driver.version": "1"})
    await site.returns(drivers={"mock_driver": DriverInfo(detected=True)})
    assert site.live("web")[0].id == alloc.id


@pytest.mark.parametrize("type_", list(JobType))
async def test_what_nothing_has_replaced_is_revived(site, type_):
    alloc = await site.running(make_job(type=type_))
    await site.loses(alloc)
    whose = {"node_id": site.first.id, "secret_id": site.first.secret_id}
    with pytest.raises(Unavailable, match="heartbeat first"):
        await site.call(api.NODE_ALLOCS, api.NodeAllocsRequest(**whose))
    with pytest.raises(Unavailable, match="heartbeat first"):
        await site.call(api.NODE_FETCH, api.FetchAllocsRequest(alloc_ids=(alloc.id,), **whose))
    assert (await site.returns()).report_all
    [after] = site.allocs("web")
    assert (after.id, after.desired_status, after.client_status) == (alloc.id, "run", "running")
    assert after.task_states == alloc.task_states
    assert not [each for each in site.state.evals() if not each.terminal]


async def _replace(site):
    await new_node(site, "n2")
    await site.passes(2)


async def _scale_to_zero(site):
    await site.run_and_settle(make_job(count=0))


async def _stop(site):
    await site.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web"))


async def _drain(site):
    await site.call(api.NODE_DRAIN, api.NodeDrainRequest(node_id=site.first.id, drain_spec=api.DrainSpec()))


async def _use_up_the_quota(site):
    await put_quota(site, cpu=50)
    await attach(site)


async def _shrink(site):
    site.first = replace(site.first, node_resources=replace(site.first.node_resources, memory_mb=10))


@pytest.mark.parametrize("change", [_replace, _scale_to_zero, _stop, _drain, _use_up_the_quota, _shrink])
async def test_what_has_lost_its_place_stays_lost(site, change):
    alloc = await site.running(make_job())
    await site.loses(alloc)
    await change(site)
    await site.returns()
    assert site.state.alloc(alloc.id).client_status == ClientStatus.LOST


async def test_a_node_that_returns_with_a_full_disk_keeps_its_tasks(site):
    alloc = await site.running(make_job())
    assert alloc.allocated_resources.shared.disk_mb
    await site.loses(alloc)
    await site.returns(node_resources=replace(site.first.node_resources, disk_mb=0))
    assert [each.id for each in site.live("web")] == [alloc.id]


async def test_what_its_node_has_stopped_stays_lost(site):
    itself = DisconnectStrategy(stop_on_client_after_ns=SECOND)
    fenced = await site.running(make_job("fenced", group={"disconnect": itself}))
    await site.loses(fenced)
    await site.returns()
    assert site.state.alloc(fenced.id).terminal


async def test_an_earlier_absence_does_not_count(site):
    alloc = await site.running(make_job())
    await site.loses(alloc)
    await site.returns(node_resources=replace(site.first.node_resources, memory_mb=10))
    await site.loses(alloc)
    await site.returns()
    assert site.state.alloc(alloc.id).terminal and len(site.live("web")) == 1


async def test_a_plan_that_was_made_for_the_loss_is_refused_after_the_return(site):
    alloc = await site.running(make_job())
    await site.loses(alloc)
    await site.returns()
    lost = AllocStop(
        alloc_id=alloc.id, node_id=alloc.node_id, desired_description="", client_status=ClientStatus.LOST
    )
    another = replace(alloc, id="0" * 8 + alloc.id[8:], task_states={})
    plan = PlanApply(time_ns=site.state.time_ns, eval_id="e", namespace="default", job_id="web", job_version=0,
                     node_epochs={alloc.node_id: site.state.node(alloc.node_id).epoch})  # fmt: skip
    for stale in (replace(plan, stops=(lost,)), replace(plan, allocs=(another,), presumed_lost=(alloc.id,))):
        assert not (await site.server.propose(stale)).result.full
        assert [each.id for each in site.live("web")] == [alloc.id]


@pytest.mark.parametrize("type_", list(JobType))
async def test_what_may_be_revived_is_not_collected_before_its_node(site, type_):
    alloc = await site.running(make_job(type=type_))
    await site.loses(alloc)
    context, ages = site.server.context, replace(Ages.now(), node_ns=10**15)
    for command in filter(None, list(collectable(site.state, context.clock.now_ns(), ages))):
        await context.propose(command)
    await site.returns()
    assert [each.id for each in site.live("web")] == [alloc.id]
