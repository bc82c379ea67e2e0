"""The queue of a Compose project keeps moving while an old worker finishes a long job."""

import asyncio
from math import inf
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.node import LEAVE_MARK, PATCH_MARK
from daemon.model.policies import SECOND
from daemon.model.storage.backup_policy import BackupPolicy
from tests.sim.compose.developer import USUAL_S, Developer
from tests.sim.compose.project import NAME, Program, Project, job_of, release_of
from tests.sim.guarantees.observer import Observer
from tests.sim.mixed.scenario import INSTALL_S, add_proxies
from tests.sim.plan import PLANS
from tests.sim.run import Cluster, running
from tests.sim.world import World

pytestmark = pytest.mark.thorough

#: longer than every deadline, and shorter than the worker's grace period.
JOB_S = 700
#: for how long no worker may take new jobs.
GAP_MAX_S = 8


class Team(Developer):
    """Also sees for how long the queue stands, and which alerts there are."""

    def __init__(self, cluster, project):
        add_proxies(cluster, [])
        super().__init__(Observer(cluster, [NAME]), project)
        self.longest_gap_s = 0.0
        self._worked_s = inf
        self.observer.on_sample.append(self._watch_queue)

    def _watch_queue(self):
        if any(task.responds and task.signalled_s is None for task in self.containers("worker")):
            self._worked_s = self.observer.now_s
        self.longest_gap_s = max(self.longest_gap_s, self.observer.now_s - self._worked_s)

    def occupy_worker(self):
        [worker] = [task for task in self.containers("worker") if task.signalled_s is None]
        worker.works_until_s = self.observer.now_s + JOB_S
        return worker

    async def outlast(self, worker):
        """Its job must be completed, and alarm nobody."""
        while worker.is_running:
            assert not (await self.call(api.ALERT_LIST, api.ALERT_LIST.request())).alerts
            await asyncio.sleep(20)
        assert worker.ended_s >= worker.works_until_s


def tell(story, **settings):
    world = World(1, story=True)
    cluster = Cluster(world, PLANS["compose_alone"])
    outcomes = []

    async def main():
        await user.begin()
        outcomes.extend(await asyncio.gather(story(user), return_exceptions=True))
        await asyncio.Event().wait()

    with running(world):
        cluster.boot()
        user = Team(cluster, Project(**settings))
        world.at(INSTALL_S, world.machine("developer").boot, main)
        while not (outcomes or world.violations):
            world.run_until(world.loop.time() + 1)
    print("\n".join(world.story))
    assert not [*world.violations, *world.broken_guarantees]
    if outcomes != [None]:
        raise outcomes[0]


@pytest.mark.parametrize("is_spread", [False, True])
def test_two_releases_and_a_rollback_pass_the_workers_that_are_finishing(is_spread):
    async def story(user):
        first = user.occupy_worker()
        await user.ship()
        await user.expect("successful", USUAL_S)
        outcome = (await user.call(api.JOB_OUTCOME, api.JobOutcomeQuery(id=NAME, skips_routes=True))).outcome
        assert first.config.alloc_id in outcome.finishing and '"worker" of version 0' in str(outcome.details)

        second = user.occupy_worker()
        await user.ship(web=Program(run_s=40, exit_code=1))
        await asyncio.sleep(3 * USUAL_S)
        assert await user.status() == "failed"
        assert first.is_running and second.is_running
        assert [release_of(task) for task in user.containers("worker") if task.signalled_s is None] == [1]
        assert [release_of(task) for task in user.checker.reached()] == [1]
        assert user.longest_gap_s < GAP_MAX_S

    tell(story, is_spread=is_spread, has_uploads=True, failure_action="rollback", worker_needs_web=True)


@pytest.mark.parametrize("meta", [{}, pytest.param({LEAVE_MARK: "1"}, marks=pytest.mark.long)])
def test_a_drain_or_a_shutdown_starts_the_next_worker_at_once(meta):
    async def story(user):
        def node_id(task):
            return user.node_of_task(task).identity.node_id

        [database] = user.containers("db")
        with user.timeline.during("drain", NAME):
            # so that the worker leaves the database, which cannot move
            await user.call(
                api.NODE_DRAIN, api.NodeDrainRequest(node_id=node_id(database), drain_spec=api.DrainSpec())
            )
            await asyncio.sleep(30)
            await user.call(
                api.NODE_DRAIN, api.NodeDrainRequest(node_id=node_id(database), mark_eligible=True)
            )
            await asyncio.sleep(USUAL_S)
            worker = user.occupy_worker()
            request = api.NodeDrainRequest(node_id=node_id(worker), drain_spec=api.DrainSpec(), meta=meta)
            await user.call(api.NODE_DRAIN, request)
            await user.outlast(worker)
        assert user.longest_gap_s < GAP_MAX_S

    tell(story, is_spread=True)


@pytest.mark.parametrize(
    ("spec", "meta", "is_spread"),
    [
        ({"deadline_ns": 120 * SECOND}, {LEAVE_MARK: "true"}, False),
        ({"deadline_ns": -1}, {LEAVE_MARK: "true"}, False),
        ({"deadline_ns": 120 * SECOND}, {LEAVE_MARK: "true"}, True),
        ({"move_volumes": True}, {}, False),
    ],
    ids=["reboot", "reboot of the only node", "reboot with spread", "move"],
)
def test_what_leaves_a_machine_with_a_busy_worker_serves_until_that_has_finished(spec, meta, is_spread):
    async def story(user):
        worker = user.occupy_worker()
        beside = [task for task in user.world.running(NAME) if task.machine is worker.machine]
        beside.remove(worker)
        assert beside
        node_id = user.node_of_task(worker).identity.node_id
        with user.timeline.during("drain", NAME):
            await user.call(
                api.NODE_DRAIN,
                api.NodeDrainRequest(node_id=node_id, drain_spec=api.DrainSpec(**spec), meta=meta),
            )
            await asyncio.sleep(30)
            assert worker.signalled_s is not None
            while worker.is_running:
                assert user.checker.reached() and all(task.responds for task in beside)
                await asyncio.sleep(5)
            await asyncio.sleep(USUAL_S)
        assert worker.ended_s >= worker.works_until_s and not any(task.is_running for task in beside)
        assert (await user.call(api.NODE_GET, api.IdQuery(id=node_id))).node.drain_strategy is None
        if not meta:
            await user.expect_running(0, despite_upheaval=True)

    tell(story, is_spread=is_spread, has_uploads=True)


@pytest.mark.parametrize("is_spread", [False, True])
def test_a_restart_starts_the_next_worker_at_once(is_spread):
    async def story(user):
        worker = user.occupy_worker()
        await user.restart(SimpleNamespace(name=NAME), USUAL_S, group="worker")
        assert worker.is_running and worker.signalled_s is not None
        await user.outlast(worker)
        assert user.longest_gap_s < GAP_MAX_S

    tell(story, is_spread=is_spread)


def test_a_restart_on_an_ineligible_node_starts_the_next_worker_at_once():
    async def story(user):
        worker = user.occupy_worker()
        node_id = user.node_of_task(worker).identity.node_id
        await user.call(
            api.NODE_ELIGIBILITY, api.NodeEligibilityRequest(node_id=node_id, eligibility="ineligible")
        )
        await user.restart(SimpleNamespace(name=NAME), USUAL_S, group="worker")
        [successor] = [task for task in user.containers("worker") if task is not worker]
        assert worker.is_running and successor.responds

    tell(story)


@pytest.mark.parametrize("is_spread", [False, True])
def test_no_worker_brings_a_job_from_the_old_data_into_the_restored_one(is_spread):
    async def story(user):
        [name] = (request.source for request in job_of(user.project).group("db").volumes.values())
        volume = (await user.call(api.VOLUME_GET, api.IdQuery(id=name))).volume
        volume = replace(volume, host_path="", backup=BackupPolicy(target="target"))
        await user.call(api.VOLUME_PUT, api.VolumePutRequest(volume=volume))
        await user.operate(api.VOLUME_BACKUP, api.VolumeBackupRequest(id=name))
        worker, [database] = user.occupy_worker(), user.containers("db")
        worker.works_until_s = user.observer.now_s + 150
        with user.timeline.during("drain", NAME):
            # the checker of writes names a volume by its mount
            snapshots = user.world.volume_data.snapshots
            snapshots["data[0]"] = snapshots[name]
            user._writes.restore_ordered("data[0]", force=False)
            await user.operate(api.VOLUME_RESTORE, api.VolumeRestoreRequest(id=name))
            await user.expect_running(0, despite_upheaval=True)
        [successor] = user.containers("worker")
        assert worker.works_until_s <= worker.ended_s <= database.signalled_s
        assert database.ended_s <= successor.started_s

    tell(story, is_spread=is_spread)


@pytest.mark.parametrize("obstacle", [{"worker_order": "stop-first"}, {"worker_memory_mb": 5000}])
def test_a_successor_that_must_wait_misses_no_deadline(obstacle):
    async def story(user):
        worker = user.occupy_worker()
        await user.ship()
        await user.outlast(worker)
        await user.expect("successful", USUAL_S)
        [successor] = user.containers("worker")
        assert successor.started_s >= worker.ended_s

    tell(story, **obstacle)


def test_a_release_says_that_it_has_killed_a_worker():
    async def story(user):
        worker = user.occupy_worker()
        await user.ship()
        await user.expect("successful", USUAL_S)
        await asyncio.sleep(30)
        outcome = (await user.call(api.JOB_OUTCOME, api.JobOutcomeQuery(id=NAME, skips_routes=True))).outcome
        assert worker.ended_s < worker.works_until_s
        [warning] = outcome.warnings
        assert 'the old "worker" was killed 10s' in warning and "stop_grace_period" in warning

    tell(story, stop_grace_period_s=10)


@pytest.mark.parametrize("is_spread", [False, True])
@pytest.mark.parametrize("is_draining", [False, True])
def test_a_closed_node_takes_the_release_and_the_rollback_of_what_its_data_keeps_there(
    is_draining, is_spread
):
    async def story(user):
        node_id = user.node_of_task(user.containers("web")[0]).identity.node_id
        drain = api.NodeDrainRequest(node_id=node_id, drain_spec=api.DrainSpec())
        with user.timeline.during("drain", NAME):
            if is_draining:
                [warning, *_] = (await user.call(api.NODE_DRAIN, drain)).warnings
                assert NAME in warning and "-move-volumes" in warning
            else:
                request = api.NodeEligibilityRequest(node_id=node_id, eligibility="ineligible")
                await user.call(api.NODE_ELIGIBILITY, request)
            await asyncio.sleep(USUAL_S)
            await user.ship()
            await user.expect("successful", USUAL_S)
            await asyncio.sleep(10 * USUAL_S)
            await user.ship(web=Program(run_s=40, exit_code=1))
            await asyncio.sleep(3 * USUAL_S)
            assert await user.status() == "failed"
            assert [release_of(task) for task in user.checker.reached()] == [1]
            await user.call(api.NODE_DRAIN, replace(drain, drain_spec=api.DrainSpec(deadline_ns=-1)))
            await asyncio.sleep(2 * USUAL_S)
            await user.ship()
            await asyncio.sleep(USUAL_S)
            assert not user.containers("web")

    tell(story, is_spread=is_spread, has_uploads=True, failure_action="rollback")


@pytest.mark.parametrize(
    ("spec", "meta"), [({"move_volumes": True}, {}), ({}, {PATCH_MARK: "true"})], ids=["move", "patch"]
)
def test_a_stand_in_takes_the_jobs_while_a_worker_that_data_keeps_is_finishing(spec, meta):
    async def story(user):
        worker = user.occupy_worker()
        node_id = user.node_of_task(worker).identity.node_id
        with user.timeline.during("drain", NAME):
            request = api.NodeDrainRequest(node_id=node_id, drain_spec=api.DrainSpec(**spec), meta=meta)
            await user.call(api.NODE_DRAIN, request)
            await asyncio.sleep(30)
            [stand_in] = [task for task in user.containers("worker") if task.signalled_s is None]
            assert stand_in is not worker
            while worker.is_running:
                assert stand_in.signalled_s is None and user.longest_gap_s < GAP_MAX_S
                await asyncio.sleep(5)
            await asyncio.sleep(USUAL_S)
        assert worker.ended_s >= worker.works_until_s
        [last] = user.containers("worker")
        assert (last.machine is worker.machine) == bool(meta)

    tell(story, has_uploads=True)
