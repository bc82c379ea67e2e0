"""Wall clocks that jump by hours and days, on a server that runs and before it is started again."""

from collections.abc import AsyncIterator
from pathlib import Path

import msgspec
import pytest

from daemon.api import catalog as api
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, DeploymentStatus, JobType
from daemon.model.job import Job
from daemon.model.policies import ReschedulePolicy, UpdateStrategy
from daemon.server.clock import TICK_S
from daemon.server.config import ServerConfig
from tests.support.launchkit import Time, children, cron
from tests.support.serverkit import Kit, make_job

HOUR_S = 3600
DAY_S = 24 * HOUR_S


class Host:
    """A server that can be started again."""

    def __init__(self, data_dir: Path) -> None:
        self.time = Time()
        self._data_dir = data_dir
        self.kit: Kit

    async def start(self, level: int = 2) -> Kit:
        config = ServerConfig(data_dir=self._data_dir, feature_level=level)
        self.kit = Kit(config, clock=self.time.clock())
        return await self.kit.start()


@pytest.fixture
async def host(tmp_path: Path) -> AsyncIterator[Host]:
    host = Host(tmp_path)
    await host.start()
    yield host
    await host.kit.close()


async def due_in_s(host: Host) -> float:
    answer = await host.kit.call(api.JOB_GET, api.IdQuery(id="cron"))
    return answer.next_launch_ns / NS_PER_S - host.time.wall_s()


async def until_due_soon(host: Host) -> None:
    """Every ten seconds means within ten seconds, by the clock of now."""
    row = host.kit.server.context.state.launches

    def is_soon() -> bool:
        found = row("default", "cron")
        return found is not None and -2 < found.next_ns / NS_PER_S - host.time.wall_s() <= 10

    await host.kit.until("the next launch to be soon", is_soon)


async def test_cron_follows_a_clock_that_is_set_forward_and_back(host: Host) -> None:
    await host.kit.run(cron(spec="*/10 * * * * * *"))
    for ahead_s in (3 * HOUR_S, 0, -2 * HOUR_S, 0):
        host.time.ahead_s = ahead_s
        await until_due_soon(host)
        known = len(children(host.kit, "cron"))
        host.time.ahead_s += 10
        await host.kit.until("a launch", lambda known=known: len(children(host.kit, "cron")) > known)


@pytest.mark.parametrize("level", [1, 2])
async def test_a_server_that_was_ten_days_ahead_before_its_restart(tmp_path: Path, level: int) -> None:
    """Also one of the first version, which wrote that time into the log."""
    host = Host(tmp_path)
    host.time.ahead_s = 10 * DAY_S
    await host.start(level)
    await host.kit.run(cron(spec="*/10 * * * * * *"))
    host.time.ahead_s += 10
    await host.kit.until("a launch", lambda: children(host.kit, "cron"))
    await host.kit.close()
    host.time.ahead_s = 0
    await host.start()
    try:
        await until_due_soon(host)
        await host.kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="cron", purge=True))
        await host.kit.run(cron(spec="*/10 * * * * * *"))
        assert 0 <= await due_in_s(host) <= 10
        await host.kit.run(make_job("web"))
        shown = await host.kit.call(api.JOB_GET, api.IdQuery(id="web"))
        assert abs(shown.job.submit_time_ns / NS_PER_S - host.time.wall_s()) < 5
    finally:
        await host.kit.close()


async def test_a_job_that_came_while_the_clock_was_ahead_is_not_forgotten_by_the_next_leader(
    host: Host,
) -> None:
    host.time.ahead_s = 3 * HOUR_S
    await host.kit.run(cron(spec="*/10 * * * * * *"))
    await host.kit.close()
    host.time.ahead_s = 0
    await host.start()
    await until_due_soon(host)


def rolling(job_id: str, deadline_s: float) -> Job:
    update = UpdateStrategy(
        progress_deadline_ns=int(deadline_s * NS_PER_S), healthy_deadline_ns=NS_PER_S, min_healthy_time_ns=0
    )
    return make_job(job_id, group={"update": update})


async def until_failed(host: Host, job_id: str) -> None:
    state = host.kit.server.context.state

    def failed() -> bool:
        row = state.latest_deployment("default", job_id)
        return row is not None and row.status == DeploymentStatus.FAILED

    await host.kit.until(f"the rollout of {job_id} to fail", failed)


async def test_a_rollout_fails_when_its_time_has_passed_and_not_when_the_clock_was_set(host: Host) -> None:
    await host.kit.node()
    for job_id, deadline_s in (("quick", 60), ("slow", 600)):
        await host.kit.run_and_settle(rolling(job_id, deadline_s))
    host.time.ahead_s = 3 * HOUR_S
    host.time.passed_s = 70
    await until_failed(host, "quick")
    slow = host.kit.server.context.state.latest_deployment("default", "slow")
    assert slow is not None and slow.status == DeploymentStatus.RUNNING
    host.time.ahead_s = -3 * HOUR_S
    host.time.passed_s = 610
    await until_failed(host, "slow")


async def test_a_night_without_servers_takes_no_time_from_anybody_and_people_read_true_times(
    host: Host,
) -> None:
    await host.kit.node()
    await host.kit.run_and_settle(rolling("slow", 600))
    before = host.time.wall_s()
    await host.kit.close()
    host.time.passed_s = 8 * HOUR_S
    await host.start()
    host.time.passed_s += 60  # the rollout's deadline has been looked at when this one's has passed
    await host.kit.node()
    await host.kit.run_and_settle(rolling("quick", 60))
    host.time.passed_s += 70
    await until_failed(host, "quick")
    slow = host.kit.server.context.state.latest_deployment("default", "slow")
    assert slow is not None and slow.status == DeploymentStatus.RUNNING
    shown = await host.kit.call(api.JOB_GET, api.IdQuery(id="slow"))
    assert abs(shown.job.submit_time_ns / NS_PER_S - before) < 5
    answer = await host.kit.run(make_job("new"))
    found = await host.kit.call(api.EVAL_GET, api.IdQuery(id=answer.eval_id))
    assert abs(found.evaluation.create_time_ns / NS_PER_S - host.time.wall_s()) < 5


async def test_the_log_of_an_idle_cluster_knows_the_time(host: Host) -> None:
    state = host.kit.server.context.state
    before = state.time_ns
    host.time.passed_s = TICK_S + 1
    await host.kit.until("an entry", lambda: state.time_ns > before + TICK_S * NS_PER_S)


async def test_a_nodes_clock_takes_no_time_from_a_rollout(host: Host) -> None:
    kit = host.kit
    node = await kit.node()
    await kit.run_and_settle(msgspec.structs.replace(rolling("web", 600), type=JobType.SERVICE))
    host.time.passed_s = 500
    [alloc] = kit.live("web")
    await kit.report(node, alloc, ClientStatus.RUNNING, healthy=True, ahead_s=500 - 2 * HOUR_S)
    row = kit.server.context.state.latest_deployment("default", "web")
    assert row is not None
    left_s = (row.task_groups["g"].require_progress_by_ns - kit.server.context.clock.now_ns()) / NS_PER_S
    assert 590 < left_s <= 600


@pytest.mark.parametrize("ahead_s", [2 * HOUR_S, -2 * HOUR_S])
async def test_a_nodes_clock_has_no_say_in_when_its_work_is_replaced(host: Host, ahead_s: float) -> None:
    kit = host.kit
    node = await kit.node()
    policy = ReschedulePolicy(unlimited=True, delay_ns=30 * NS_PER_S, delay_function="constant")
    await kit.run_and_settle(make_job(group={"reschedule_policy": policy}))
    [alloc] = kit.live("web")
    await kit.report(node, alloc, ClientStatus.FAILED, exit_code=1, ahead_s=ahead_s)
    state = kit.server.context.state
    [waiting] = await kit.until(
        "the evaluation that replaces it",
        lambda: [each for each in state.evals_by_job("default", "web") if each.wait_until_ns],
    )
    assert 20 < (waiting.wait_until_ns - kit.server.context.clock.now_ns()) / NS_PER_S <= 30
    shown = await kit.call(api.ALLOC_GET, api.IdQuery(id=alloc.id))
    assert abs(shown.allocation.task_states["t"].finished_at_ns / NS_PER_S - host.time.wall_s()) < 5


async def test_root_keys_grow_old_by_the_time_that_passes(host: Host) -> None:
    """Tokens are worth nothing without the key that has signed them, so a wrong clock must not remove it."""
    await host.kit.call(api.VARIABLE_PUT, api.VariablePutRequest(path="a", items={"k": "v"}))
    keeper, variables = host.kit.server.leader.key_rotation, host.kit.server.context.state.variables

    async def keys_after_a_pass() -> list[str]:
        await keeper.reconcile()
        return [key.id for key in variables.root_keys]

    (first,) = await keys_after_a_pass()
    host.time.ahead_s = 365 * DAY_S
    assert await keys_after_a_pass() == [first]
    host.time.ahead_s, host.time.passed_s = -365 * DAY_S, 31 * DAY_S
    second, old = await keys_after_a_pass()
    assert old == first
    host.time.ahead_s = 365 * DAY_S
    assert await keys_after_a_pass() == [second, first]
    host.time.ahead_s, host.time.passed_s = -365 * DAY_S, 62 * DAY_S
    assert (await keys_after_a_pass())[1:] == [second]


async def test_people_read_the_time_of_day_at_which_a_root_key_was_made(host: Host) -> None:
    await host.kit.run(make_job("web"))
    await host.kit.close()
    host.time.passed_s = 8 * HOUR_S
    await host.start()
    state = host.kit.server.context.state
    await host.kit.until("the calendar", lambda: state.calendar.steps)
    await host.kit.call(api.VARIABLE_PUT, api.VariablePutRequest(path="a", items={"k": "v"}))
    (key,) = (await host.kit.call(api.ROOT_KEY_LIST, api.Query())).keys
    assert abs(key.create_time_ns / NS_PER_S - host.time.wall_s()) < 60
