"""Migrations, which are groups with `once`, on a whole cluster: each runs to its end, and a failed one runs again."""

import asyncio

import pytest

from daemon.api import catalog as api
from daemon.jobspec.parse import parse_job
from plugins.driver import ExitResult
from tests.sim.mixed.applications import Application
from tests.sim.mixed.on_call import OnCall
from tests.sim.mixed.story import story

BYSTANDER = Application("other", count=1, start_s=0)
thorough = pytest.mark.thorough

_JOB = """
job "stack" {{
  update {{
    min_healthy_time = "1s"
    auto_revert      = {auto_revert}
  }}
  group "db" {{
    task "db" {{
      driver = "mock_driver"
      config {{ run_for = "1000h" }}
      env {{ MARK = "{db}" }}
    }}
  }}
  group "{name}" {{
    once = true
    depends_on {{ group = "db" }}
    update {{
      {limit}
    }}
    restart {{
      {restart}
    }}
    reschedule {{
      attempts  = 0
      unlimited = false
    }}
    task "migrate" {{
      driver = "mock_driver"
      config {{ run_for = "1000h" }}
      env {{ MARK = "{migrate}" }}
    }}
  }}
  group "web" {{
    depends_on {{ group = "{name}" }}
    task "web" {{
      driver = "mock_driver"
      config {{ run_for = "1000h" }}
      env {{ MARK = "{web}" }}
    }}
  }}
}}
"""


class Stack:
    """A database, a migration that ends when the test says so, and a service."""

    def __init__(self, user):
        self._user = user

    async def submit(self, mark, **changes):
        values = {"db": "same", "migrate": mark, "web": mark, "name": "migrate", "limit": ""}
        values |= {"restart": "attempts = 0", "auto_revert": "false"}
        parsed = parse_job(_JOB.format(**values | changes), filename="stack.nomad.hcl")
        assert parsed.job is not None, parsed.diagnostics
        await self._user.run_job(parsed.job)
        await asyncio.sleep(10)

    async def deploy(self, mark, **changes):
        await self.submit(mark, **changes)
        await self.finish()
        assert await self.status() == "successful"

    def runs(self, task):
        return [run for run in self._user.world.started["stack"] if run.config.task == task]

    def running(self, task):
        return [run.config.env["MARK"] for run in self.runs(task) if run.is_running]

    @property
    def migration(self):
        [run] = [run for run in self.runs("migrate") if run.is_running]
        return run

    async def finish(self, exit_code=0):
        self.migration.end(ExitResult(exit_code=exit_code))
        await asyncio.sleep(15)

    async def stop_migration(self):
        await self._user.call(api.ALLOC_STOP, api.AllocStopRequest(id=self.migration.config.alloc_id))
        await asyncio.sleep(15)

    async def deployment(self):
        return (await self._user.call(api.JOB_LATEST_DEPLOYMENT, api.IdQuery(id="stack"))).deployment

    async def status(self):
        return (await self.deployment()).status

    async def why(self):
        return await self._user.call(api.JOB_WHY, api.IdQuery(id="stack"))


@pytest.mark.parametrize("ending", ["fails", "is stopped"])
@pytest.mark.parametrize("repair", [{"db": "repaired"}, pytest.param({}, marks=thorough)])
@story(BYSTANDER)
async def test_an_unfinished_migration_runs_again_in_the_next_deployment(user, ending, repair):
    stack = Stack(user)
    await stack.deploy("1")
    await stack.submit("2")
    await (stack.finish(exit_code=1) if ending == "fails" else stack.stop_migration())
    await user.call(api.SYSTEM_GC, api.Write())
    await user.call(api.JOB_EVALUATE, api.JobEvaluateRequest(id="stack"))
    await asyncio.sleep(60)
    assert (await stack.status(), stack.running("migrate"), stack.running("web")) == ("failed", [], ["1"])
    assert "reschedule" not in str(await stack.why())
    assert ("has failed" if ending == "fails" else "was stopped") in (
        await stack.deployment()
    ).status_description
    assert (await stack.why()).groups[1].missing == 1, "the run of version 0 does not count as complete"
    await stack.deploy("2", **repair)
    assert stack.running("web") == ["2"]
    assert len(stack.runs("migrate")) == 3


@pytest.mark.parametrize(
    "changes",
    [{}, {"db": "new"}, pytest.param({"name": "renamed"}, marks=thorough)],
    ids=["changed", "with its database", "renamed"],
)
@story(BYSTANDER)
async def test_a_newer_deployment_awaits_a_running_migration(user, changes):
    stack = Stack(user)
    await stack.submit("1")
    first = stack.migration
    await stack.submit("2", **changes)
    await asyncio.sleep(60)
    assert (stack.running("migrate"), stack.running("db")) == (["1"], ["same"])
    waits_for = (await stack.why()).groups[1].waits_for[0]
    assert 'migration "migrate" of version 0 is still running' in waits_for
    assert f"encamp alloc stop {first.config.alloc_id[:8]}" in waits_for
    await stack.finish()
    assert first.signalled_s is None
    assert stack.running("migrate") == ["2"]
    await stack.finish()
    assert (await stack.status(), stack.running("web")) == ("successful", ["2"])


@story(BYSTANDER)
async def test_a_running_migration_that_has_not_changed_serves_the_newer_deployment(user):
    stack = Stack(user)
    await stack.submit("1")
    await stack.deploy("1", web="2", db="new")
    assert len(stack.runs("migrate")) == 1
    assert (stack.running("web"), stack.running("db")) == (["2"], ["new"])


@thorough
@story(BYSTANDER)
async def test_stopping_the_awaited_migration_starts_the_newer_one(user):
    stack = Stack(user)
    await stack.submit("1")
    await stack.submit("2")
    await stack.stop_migration()
    assert stack.running("migrate") == ["2"]
    await stack.finish()
    assert await stack.status() == "successful"


@thorough
@story(BYSTANDER)
async def test_a_migration_that_keeps_crashing_is_not_awaited(user):
    stack = Stack(user)
    restart = 'attempts = 100\ndelay = "1s"'
    await stack.submit("1", restart=restart)
    for _ in range(2):
        await stack.finish(exit_code=1)
    await stack.submit("2", restart=restart)
    assert stack.running("migrate") == ["2"]


@thorough
@story(BYSTANDER)
async def test_a_long_migration_has_no_deadline_but_an_alert(user):
    stack = Stack(user)
    on_call = await OnCall.begin(user)
    await stack.submit("1")
    await on_call.hears_nothing(29 * 60)
    assert await stack.status() == "running"
    assert "will fail" not in str(await stack.why())
    await user.until(lambda: on_call.alerts, 180)
    [alert] = on_call.alerts
    assert alert["id"] == "job/default/stack/migration"
    assert f"encamp alloc stop {stack.migration.config.alloc_id[:8]}" in str(alert["details"])
    await stack.finish()
    assert (await stack.status(), stack.running("web")) == ("successful", ["1"])
    await on_call.hears_of_recovery(300)


@pytest.mark.parametrize(("deadline", "deadline_s"), [("1m", 60), pytest.param("5m", 300, marks=thorough)])
@story(BYSTANDER)
async def test_a_written_deadline_fails_the_deployment_and_a_retry_adopts_the_migration(
    user, deadline, deadline_s
):
    stack = Stack(user)
    limit = f'healthy_deadline = "{deadline}"'
    await stack.submit("1", limit=limit)
    await asyncio.sleep(deadline_s + 5)
    assert f"still running after {deadline}" in (await stack.deployment()).status_description
    await stack.deploy("1", limit=limit)
    assert len(stack.runs("migrate")) == 1


@story(BYSTANDER)
async def test_on_probation_a_failed_migration_is_reverted_but_a_late_one_is_not(user):
    stack = Stack(user)
    release = {"auto_revert": "true", "limit": 'probation = "2m"\nhealthy_deadline = "1m"'}

    async def marks():
        job = (await user.call(api.JOB_GET, api.IdQuery(id="stack"))).job
        return job.task("web", "web").env["MARK"], stack.running("migrate"), stack.running("web")

    await stack.deploy("1", **release)
    for _ in range(2):
        await stack.submit("2", **release)
        await stack.finish(exit_code=1)
        assert await marks() == ("1", [], ["1"])
    await stack.submit("2", **release)
    await asyncio.sleep(70)
    assert await marks() == ("2", ["2"], ["1"])
    assert "may still complete" in (await stack.deployment()).status_description


@story(BYSTANDER)
async def test_a_revert_neither_awaits_nor_stops_a_migration_but_job_stop_does(user):
    stack = Stack(user)
    await stack.deploy("1")
    await stack.submit("2", db="new")
    await user.call(api.JOB_REVERT, api.JobRevertRequest(job_id="stack", job_version=0))
    await asyncio.sleep(20)
    assert await stack.status() == "successful"
    assert (stack.running("migrate"), stack.running("db"), stack.running("web")) == (["2"], ["same"], ["1"])
    await stack.submit("3")
    assert stack.running("migrate") == ["2"]
    await user.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="stack"))
    await asyncio.sleep(15)
    assert stack.running("migrate") == []


@thorough
@story(BYSTANDER)
async def test_a_drain_awaits_a_long_migration(user):
    stack = Stack(user)
    await stack.submit("1")
    await user.drain(stack.migration)
    await asyncio.sleep(400)
    await stack.finish()
    assert await stack.status() == "successful"
    assert len(stack.runs("migrate")) == 1


@story(BYSTANDER)
async def test_a_migration_that_a_quick_reboot_cuts_off_starts_again(user):
    stack = Stack(user)
    await stack.submit("1")
    user.observer.on_sample.clear()
    node = next(node for node in user.cluster.nodes if node.machine is stack.migration.machine)
    node.reboot()
    user.cluster.faults.boot(node)
    await asyncio.sleep(30)
    assert stack.running("migrate") == ["1"]
    await stack.finish()
    assert await stack.status() == "successful"


@thorough
@pytest.mark.parametrize("mark", ["1", "2"])
@story(BYSTANDER)
async def test_a_migration_that_is_lost_after_a_long_run_starts_again(user, mark):
    stack = Stack(user)
    await stack.submit("1")
    await stack.submit(mark)
    await asyncio.sleep(650)
    user.observer.on_sample.clear()
    next(node for node in user.cluster.nodes if node.machine is stack.migration.machine).reboot()
    await asyncio.sleep(120)
    assert stack.running("migrate") == [mark]
    await stack.finish()
    assert await stack.status() == "successful"
