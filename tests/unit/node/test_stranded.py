"""What the servers hear of a task whose process has ended while its engine does not respond."""

import asyncio

import pytest

from daemon.model.enums import JobType
from daemon.model.policies import SECOND, EphemeralDisk, Lifecycle, ReschedulePolicy, RestartPolicy
from plugins.driver import ExitResult, Stranded
from plugins.mock_driver.driver import MockDriver
from tests.support.nodekit import Server, make_job, make_task, running, until

ALWAYS = RestartPolicy(mode="delay", attempts=10, interval_ns=30 * SECOND, delay_ns=SECOND // 100)
UNLIMITED = ReschedulePolicy()
NEVER = ReschedulePolicy(attempts=0, unlimited=False)


@pytest.fixture
def engine(monkeypatch):
    monkeypatch.setattr("daemon.node.runner.task_runner.DRIVER_GRACE_S", 0.05)
    monkeypatch.setattr("daemon.node.runner.task_runner._STRANDED_POLL_S", 0.01)

    class Engine(MockDriver):
        """When it goes away, its tasks complete."""

        name = "engine"
        is_away = False
        refusals = 0
        ended = frozenset()

        async def wait(self, task_id):
            await until(lambda: Engine.is_away or task_id in Engine.ended)
            Engine.ended |= {task_id}
            await self._respond()
            return ExitResult()

        async def destroy(self, task_id):
            await self._respond()
            await super().destroy(task_id)

        async def _respond(self):
            await asyncio.sleep(0.01)
            if Engine.is_away:
                Engine.refusals += 1
                raise Stranded("no engine")

    return Engine


def job_of(*others, **group):
    group.setdefault("reschedule_policy", UNLIMITED)
    return make_job(make_task(driver="engine"), *others, restart_policy=ALWAYS, **group)


async def strand(server, engine, job):
    alloc_id = server.place(job)
    await server.status(alloc_id, "running")
    engine.is_away = True
    return alloc_id


CLEAN_UP = make_task("clean-up", driver="engine", lifecycle=Lifecycle(hook="poststop"))


@pytest.mark.parametrize("job", [job_of(), job_of(CLEAN_UP), job_of(keep_anonymous_volumes=True)])
async def test_it_fails_although_it_has_restarts_left(tmp_path, engine, job, monkeypatch):
    monkeypatch.setattr("daemon.node.runner.task_runner._EXIT_CODE_WAIT_S", 0.05)
    async with running(tmp_path, server := Server(), extra=[engine]):
        alloc = await server.status(await strand(server, engine, job), "failed")
        assert "has not come back: no engine" in str(alloc.task_states["web"].events)


STAYING = [
    job_of(reschedule_policy=NEVER),
    job_of(reschedule_policy=None, type=JobType.SYSTEM),
    job_of(ephemeral_disk=EphemeralDisk(sticky=True)),
    job_of(sticky_node=True),
]


@pytest.mark.parametrize("job", STAYING)
async def test_what_cannot_leave_starts_again_when_the_engine_is_back(tmp_path, engine, job):
    async with running(tmp_path, server := Server(), extra=[engine]):
        alloc_id = await strand(server, engine, job)
        await until(lambda: engine.refusals > 20)
        engine.is_away = False
        await until(
            lambda: (task := server.allocs[alloc_id].task_states["web"]).restarts and task.state == "running"
        )
        engine.is_away = True


@pytest.mark.parametrize("job", [*STAYING, job_of(type=JobType.BATCH)])
async def test_a_stop_does_not_wait_for_the_engine(tmp_path, engine, job):
    async with running(tmp_path, server := Server(), extra=[engine]):
        alloc_id = await strand(server, engine, job)
        await until(lambda: engine.refusals > 2)
        server.stop(alloc_id)
        await server.status(alloc_id, "complete")


async def test_work_that_has_completed_meanwhile_does_not_run_again(tmp_path, engine):
    async with running(tmp_path, server := Server(), extra=[engine]):
        alloc_id = await strand(server, engine, job_of(type=JobType.BATCH))
        await until(lambda: engine.refusals > 20)
        engine.is_away = False
        alloc = await server.status(alloc_id, "complete")
        assert alloc.task_states["web"].restarts == 0
