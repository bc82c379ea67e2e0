"""Planned work beside other planned work, and beside failing instances, as the clients of a route see it."""

import asyncio
from dataclasses import replace
from itertools import permutations

import pytest

from daemon.api import catalog as api
from daemon.model.policies import SECOND, START_FIRST
from daemon.server.controllers.volumes import rules as volume_rules
from tests.sim.mixed import operations
from tests.sim.mixed.applications import LARGE, Application, service_job
from tests.sim.mixed.operator import Refused
from tests.sim.mixed.story import story
from tests.support.banks import bank

SHOP = Application("shop", count=3, start_s=20, request_s=15, has_variable=True, deadline_s=120)
QUICK = Application("shop", count=3, start_s=4, has_variable=True)
SINGLE = replace(QUICK, count=1)
REPLICAS = Application("kv", count=3, start_s=15, volume_names=("shard",))

# ---- each of these returns when its operation has had its effect ----


async def deploy(user, **changes):
    before = user.tasks
    await user.deploy(user.app, **changes)
    await user.until_gone(before)


async def start_first(user):
    await deploy(user, order=START_FIRST)


async def restart(user, **options):
    before = user.tasks
    await user.restart(user.app, timeout_s=300, **options)
    await user.until_gone(before)


async def reschedule(user):
    await restart(user, reschedule=True)


async def template(user):
    before = user.tasks
    await user.perform(operations.change_variable)
    await user.until_gone(before)


async def drain(user):
    task = user.tasks[-1]
    await user.drain(task)
    await user.until(lambda: all(other.machine is not task.machine for other in user.tasks))


async def scale_up(user):
    await asyncio.sleep(1)  # a request for a group that is being renamed at this instant is refused
    await user.scale(4)


async def rename_group(user):
    await deploy(user, group="renamed")


OPERATIONS = (deploy, start_first, restart, reschedule, template, drain, scale_up, rename_group)
FREQUENT_PAIRS = [(deploy, drain), (restart, deploy), (template, drain), (drain, restart), (deploy, scale_up)]
OTHER_PAIRS = [pair for pair in permutations(OPERATIONS, 2) if pair not in FREQUENT_PAIRS]


@pytest.mark.sampled
@pytest.mark.parametrize("delay_s", [0, 25])
@pytest.mark.parametrize(("first", "second"), bank(FREQUENT_PAIRS, OTHER_PAIRS))
@story(SHOP)
async def test_two_operations_finish_and_leave_two_instances(user, first, second, delay_s):
    begun = asyncio.ensure_future(first(user))
    await asyncio.sleep(delay_s)
    await asyncio.gather(begun, second(user))
    await user.until_deployed()
    await user.until(lambda: len(user.reached()) == len(user.tasks) >= 3)
    assert user.fewest >= 2


@pytest.mark.sampled
@pytest.mark.parametrize("operation", OPERATIONS)
@story(SHOP)
async def test_a_failing_instance_goes_first(user, operation):
    await user.hang(user.tasks[-1])
    await operation(user)
    await user.until(lambda: len(user.reached()) >= 3)
    assert user.fewest == 2


@pytest.mark.sampled
@pytest.mark.parametrize("operation", [deploy, start_first, restart, reschedule, template, drain])
@story(QUICK)
async def test_a_job_whose_instances_all_hang_can_be_worked_on(user, operation):
    await user.hang(*user.tasks)
    await operation(user)
    await user.until(user.reached)


@pytest.mark.thorough
@pytest.mark.parametrize("operation", [restart, reschedule, template, drain])
@story(QUICK)
async def test_an_operation_finishes_although_no_instance_ever_passes_its_check(user, operation):
    user.world.broken_paths.add("/health")
    await user.hang(*user.tasks)
    user.observer.on_sample.clear()
    user.world.on_stop_signal.clear()
    await operation(user)


@pytest.mark.thorough
@story(SHOP)
async def test_the_correction_of_a_version_that_never_starts_does_not_wait_for_its_deadline(user):
    other = replace(SHOP, name="other", has_variable=False)
    await user.deploy(other, is_broken=True)
    await asyncio.sleep(10)
    await user.deploy(other)
    await user.until(lambda: user.reached(other.host), limit_s=35)


@pytest.mark.thorough
@story(replace(SHOP, count=5, size=LARGE))
async def test_start_first_keeps_the_old_instance_if_others_fail_meanwhile_and_needs_no_more_room(user):
    before = user.tasks
    await user.deploy(user.app, order=START_FIRST)
    await user.until(lambda: len(user.tasks) == 6)
    [new] = set(user.tasks) - set(before)
    await user.hang(*[task for task in before if task.config.alloc_name != new.config.alloc_name][:2])
    await user.until_gone(before)
    await user.until_deployed()


@pytest.mark.thorough
@story(replace(SHOP, count=9, order=START_FIRST))
async def test_a_start_first_drain_moves_the_failing_instances_that_it_waits_for(user):
    before = user.tasks
    leaving = [task for task in before if task.machine is before[0].machine]
    await user.drain(before[0])
    await user.until(lambda: len(user.tasks) == 10)
    [new] = set(user.tasks) - set(before)
    first, second = (task for task in leaving if task.config.alloc_name != new.config.alloc_name)
    await user.hang(first, second)
    await user.until_gone(leaving)


@story(QUICK)
async def test_a_drain_waits_for_a_failing_instance_elsewhere_and_says_so(user):
    failing, _, healthy = user.tasks
    await user.hang(failing)
    await user.drain(healthy)
    await asyncio.sleep(20)
    [wait] = (await user.why()).waits
    assert "The drain waits" in wait
    assert "2 of 3 instances are available (1 failing)" in wait
    assert "job/default/shop/waiting" not in await user.alert_ids()
    await asyncio.sleep(90)
    assert "job/default/shop/waiting" in await user.alert_ids()
    assert healthy.responds

    failing.resume()
    await user.until_gone([healthy])
    assert (await user.why()).waits == ()
    assert user.fewest == 2


@pytest.mark.thorough
@story(QUICK)
async def test_the_deadline_of_a_drain_passes_the_budget(user):
    failing, _, healthy = user.tasks
    await user.hang(failing)
    with user.timeline.during("drain-deadline", healthy.machine.name):
        await user.drain(healthy, deadline_ns=10 * SECOND)
        await user.until(lambda: not healthy.is_running, limit_s=20)


@pytest.mark.thorough
@story(QUICK)
async def test_a_restart_stops_at_an_instance_that_stays_broken(user):
    await user.deploy(QUICK, is_broken=True)
    await user.until_deployed("failed")
    broken, *healthy = user.tasks
    with pytest.raises(Refused, match=r"2 of 3 instances are available.*-batch-size, or -all"):
        await user.restart(QUICK, timeout_s=20)
    assert not broken.is_running
    assert all(task.responds for task in healthy)

    user.world.on_stop_signal.clear()
    await user.call(api.JOB_RESTART, api.JobRestartRequest(job_id="shop", batch_size="100%"))
    await user.until_gone(healthy)


@pytest.mark.thorough
@story(QUICK)
async def test_a_restart_ends_with_its_client(user):
    before = user.tasks
    await user.call(api.JOB_RESTART, api.JobRestartRequest(job_id="shop"))
    await asyncio.sleep(40)
    assert [task.is_running for task in before] == [False, True, True]


@pytest.mark.thorough
@story(QUICK)
async def test_the_cursor_of_a_restart_is_of_no_use_for_another_job(user):
    await user.deploy(replace(QUICK, name="other", has_variable=False))
    before = user.tasks
    step = await user.call(api.JOB_RESTART, api.JobRestartRequest(job_id="shop"))
    while step.cursor:
        step = await user.call(api.JOB_RESTART, api.JobRestartRequest(job_id="other", cursor=step.cursor))
        assert step.begun == step.finished == ()
    await asyncio.sleep(10)
    assert [task.is_running for task in before] == [False, True, True]
    with pytest.raises(Refused, match="the cursor is not"):
        await user.call(api.JOB_RESTART, api.JobRestartRequest(job_id="shop", cursor="ä"))


@pytest.mark.thorough
@story(replace(SINGLE, request_s=3600))
async def test_an_endless_request_delays_the_signal_for_30_seconds(user):
    user.world.on_stop_signal.clear()
    [task] = user.tasks
    ordered_s = user.observer.now_s
    await deploy(user)
    assert task.signalled_s - ordered_s == pytest.approx(30, abs=1)


@pytest.mark.thorough
@story(replace(SINGLE, request_s=3600, shutdown_delay_s=5))
async def test_a_shutdown_delay_of_the_file_is_exact(user):
    user.world.on_stop_signal.clear()
    [task] = user.tasks
    ordered_s = user.observer.now_s
    await deploy(user)
    assert task.signalled_s - ordered_s == pytest.approx(5, abs=1)


# ---- scaling ----


@pytest.mark.sampled
@pytest.mark.parametrize(("failing", "count"), [([0], 1), ([0, 1], 2), ([1], 2), ([2], 1), ([0, 1, 2], 1)])
@story(QUICK)
async def test_scaling_down_keeps_what_works_and_ends_with_the_first_indexes(user, failing, count):
    await user.hang(*(user.tasks[index] for index in failing))
    await user.scale(count)
    await user.until_deployed()
    await user.until(lambda: len(user.tasks) == len(user.reached()) == count)
    assert [task.config.alloc_name for task in user.tasks] == [
        f"shop.group[{index}]" for index in range(count)
    ]
    assert user.fewest == min(count, 3 - len(failing))


@pytest.mark.thorough
@story(SHOP)
async def test_a_scale_down_can_be_taken_back(user):
    failing, surplus, _ = user.tasks
    await user.hang(failing)
    await user.scale(1)
    await asyncio.sleep(5)
    assert "The scale-down waits" in (await user.why()).waits[0]
    await user.scale(3)
    await user.until_deployed()
    assert len(user.reached()) == 3
    assert surplus.responds


@pytest.mark.thorough
@story(SHOP)
async def test_a_lower_count_does_not_resume_a_paused_deployment(user):
    _, old, _ = user.tasks
    await user.deploy(SHOP)
    await asyncio.sleep(5)
    deployment = await user.latest_deployment(SHOP)
    await user.call(api.DEPLOYMENT_PAUSE, api.DeploymentPauseRequest(deployment_id=deployment.id, pause=True))
    await user.scale(2)
    await asyncio.sleep(80)
    assert user.tasks[1:] == [old]
    await user.call(
        api.DEPLOYMENT_PAUSE, api.DeploymentPauseRequest(deployment_id=deployment.id, pause=False)
    )
    await user.until_deployed()
    assert not old.is_running


@pytest.mark.thorough
@story(QUICK)
async def test_scaling_down_after_a_failed_deployment_ends_with_the_stable_version(user):
    await user.deploy(QUICK, is_broken=True)
    await user.until_deployed("failed")
    await user.scale(1)
    await user.until(lambda: len(user.tasks) == 1, limit_s=30)
    assert [task.config.alloc_name for task in user.reached()] == ["shop.group[0]"]
    assert user.fewest == 1


@pytest.mark.thorough
@story(SHOP, plan="mixed")
async def test_a_new_leader_continues_a_scale_down(user):
    user.tasks[0].hang()
    await asyncio.sleep(5)
    await user.scale(1)
    await asyncio.sleep(5)
    # without a deployment, nothing else would evaluate the job again
    deployment = await user.latest_deployment(SHOP)
    await user.call(api.DEPLOYMENT_FAIL, api.DeploymentFailRequest(deployment_id=deployment.id))
    await asyncio.sleep(2)
    user.world.later(0, user.cluster.leader.machine.kill)
    await user.until(lambda: len(user.tasks) == 1, limit_s=80)
    assert user.fewest == 1


@pytest.mark.thorough
@pytest.mark.parametrize("auto_revert", [False, True])
@pytest.mark.parametrize("delay_s", [5, 70])
@story(QUICK)
async def test_a_group_grows_with_the_stable_version_beside_a_broken_canary(user, delay_s, auto_revert):
    await user.deploy(QUICK, is_broken=True, canaries=1, auto_revert=auto_revert)
    await asyncio.sleep(delay_s)
    await user.scale(5)
    await user.until(lambda: len(user.reached()) == 5, limit_s=15)
    await asyncio.sleep(80 - delay_s)
    assert len(user.reached()) == len(user.tasks) == 5


@pytest.mark.thorough
@story(replace(QUICK, count=2, is_autoscaled=True))
async def test_autoscaling_adds_instances_after_a_failed_canary(user):
    await user.deploy(user.app, is_broken=True, canaries=1)
    await user.until_deployed("failed")
    user.world.cpu_percent = lambda task: 100
    await user.until(lambda: len(user.reached()) == 4, limit_s=60)


# ---- slow starts ----


@pytest.mark.thorough
@pytest.mark.parametrize("start_s", [40, 70])
@story(SINGLE)
async def test_an_instance_that_missed_its_deadline_can_still_become_healthy(user, start_s):
    slow = service_job(replace(SINGLE, start_s=start_s))
    await user.run_job(slow)
    await asyncio.sleep(10)
    client = Application("client", count=1, start_s=1, depends_on="shop")
    await user.deploy(client)
    await user.until(lambda: user.reached(client.host), limit_s=start_s + 10)
    [task] = user.tasks
    await user.run_job(slow)
    await user.until_deployed()
    assert task.responds


# ---- volumes ----


@pytest.mark.thorough
@story(REPLICAS)
async def test_replicas_take_turns_when_their_volumes_move(user):
    *drained, _ = user.tasks
    for task in drained:
        await user.drain(task, move_volumes=True)
    await user.until(lambda: len({task.machine for task in user.tasks}) == 1 and len(user.reached()) == 3)
    assert user.fewest == 2


@story(REPLICAS)
async def test_replicas_take_turns_in_backups(user):
    await asyncio.gather(*(user.back_up(REPLICAS, index) for index in range(3)))
    assert user.fewest == 2


@pytest.mark.thorough
@story(replace(REPLICAS, backup_cron="*/3 * * * *"))
async def test_an_overdue_scheduled_backup_proceeds_one_replica_at_a_time(user, monkeypatch):
    monkeypatch.setattr(volume_rules, "BACKUP_WAIT_NS", 120 * SECOND)
    await user.until(lambda: len(user.reached()) == 3)
    user.world.on_stop_signal.clear()
    # the fourth has no volume, so it is never placed
    await user.scale(4)
    before = user.tasks
    while "job/default/kv/waiting" not in await user.alert_ids():
        assert all(task.responds for task in before)
        await asyncio.sleep(5)
    await user.until_gone(before)
    assert user.fewest == 2


# ---- what is said beforehand, and afterwards ----


@pytest.mark.thorough
@story(SINGLE)
async def test_plans_and_drains_name_unavoidable_outages(user):
    async def warnings(**changes):
        job = service_job(replace(SINGLE, release=9, **changes))
        return " ".join((await user.call(api.JOB_PLAN, api.JobPlanRequest(job=job))).warnings)

    assert "will be unavailable during the update" in await warnings()
    assert await warnings(order=START_FIRST) == await warnings(canaries=1) == await warnings(count=2) == ""
    [warning] = (await user.drain(user.tasks[0])).warnings
    assert warning.endswith("will be available while they move: shop.group")


@pytest.mark.thorough
@story(QUICK)
async def test_an_unmet_spread_is_reported_until_it_is_repaired(user):
    node_id = user.node_id(user.tasks[-1])
    await drain(user)
    await asyncio.sleep(15)
    assert (await user.why()).notes == (), "no node could take an instance"
    await user.call(api.NODE_DRAIN, api.NodeDrainRequest(node_id=node_id, mark_eligible=True))
    await asyncio.sleep(15)
    assert "encamp operator rebalance -repair" in (await user.why()).notes[0]
    assert (await user.call(api.REBALANCE_UNMET_SPREADS, api.Query())).groups == ("shop.group",)

    await user.perform(operations.rebalance)
    await asyncio.sleep(20)
    assert len({task.machine for task in user.reached()}) == 3
    assert (await user.why()).notes == ()


@pytest.mark.thorough
@pytest.mark.parametrize("operation", [deploy, drain])
@story(replace(SHOP, health_check="task_states"))
async def test_the_checks_of_a_routed_group_count_although_its_deployment_ignores_them(user, operation):
    await operation(user)
    assert user.fewest == 2


@pytest.mark.thorough
@story(QUICK)
async def test_a_canary_that_has_begun_to_fail_is_not_promoted(user):
    stable = user.tasks
    await user.deploy(QUICK, canaries=1)
    await asyncio.sleep(20)
    [canary] = set(user.tasks) - set(stable)
    await user.hang(canary)
    deployment = await user.latest_deployment(QUICK)
    request = api.DeploymentPromoteRequest(deployment_id=deployment.id, all=True)
    with pytest.raises(Refused, match="no longer healthy"):
        await user.call(api.DEPLOYMENT_PROMOTE, request)
    canary.resume()
    await asyncio.sleep(5)
    await user.call(api.DEPLOYMENT_PROMOTE, request)
    await user.until_deployed()


@pytest.mark.thorough
@pytest.mark.parametrize("operation", [deploy, start_first, restart, rename_group])
@story(QUICK)
async def test_planned_work_waits_for_an_ingress_node_whose_agent_restarts(user, operation):
    before = user.tasks
    ingress = user.cluster.nodes[0]
    ingress.machine.terminate()
    await asyncio.sleep(2)
    running = asyncio.ensure_future(operation(user))
    await asyncio.sleep(40)
    assert all(task.responds for task in before)
    assert (await user.why()).waits
    user.world.later(0, ingress.boot)
    await running


@pytest.mark.thorough
@pytest.mark.parametrize("drain_at_s", [0, 5])
@story(QUICK)
async def test_a_drain_outlasts_a_restart_of_the_agent(user, drain_at_s):
    for task in user.tasks:
        if task.machine is not user.cluster.nodes[1].machine:
            await user.drain(task)
    await user.until(lambda: [task.machine.name for task in user.reached()] == ["node2"] * 3)
    await asyncio.sleep(10)
    spare = user.cluster.nodes[2].identity.node_id
    await user.call(api.NODE_DRAIN, api.NodeDrainRequest(node_id=spare, mark_eligible=True))
    before = user.tasks
    user.world.later(2, user.cluster.nodes[1].machine.terminate)
    user.world.later(30, user.cluster.nodes[1].boot)
    await asyncio.sleep(drain_at_s)
    await user.drain(before[0])
    await user.until_gone(before)
    assert user.fewest == 2


@pytest.mark.thorough
@story(replace(QUICK, deadline_s=300))
async def test_the_restart_of_a_broken_job_does_not_delay_its_correction(user):
    user.world.broken_paths.add("/health")
    # to the checkers, instances that respond are not broken
    user.observer.on_sample.clear()
    user.world.on_stop_signal.clear()
    await asyncio.sleep(5)
    await user.restart(user.app, timeout_s=60)
    await user.deploy(user.app, check_path="/repaired")
    await user.until(lambda: len(user.reached()) == 3, limit_s=60)


BLUE_GREEN = replace(QUICK, canaries=3, max_parallel=3)


@pytest.mark.thorough
@story(BLUE_GREEN)
async def test_a_blue_green_job_is_reverted_without_a_gap_or_a_promotion(user):
    await user.perform(operations.promote_canary)
    await user.until_deployed()
    await user.call(api.JOB_REVERT, api.JobRevertRequest(job_id="shop", job_version=0))
    await user.until_deployed()
    await user.until(lambda: [task.config.env["RELEASE"] for task in user.tasks] == ["0"] * 3)
    assert user.fewest > 0


@pytest.mark.thorough
@story(BLUE_GREEN)
async def test_a_rolling_template_of_a_blue_green_job_restarts_one_instance_at_a_time(user):
    await template(user)
    assert user.fewest == 2


@pytest.mark.thorough
@story(QUICK)
async def test_the_templates_of_a_group_stay_current_after_its_renaming_has_failed(user):
    before = user.tasks
    await user.deploy(QUICK, group="renamed", is_broken=True)
    await user.until_deployed("failed")
    user.world.on_stop_signal.clear()
    await user.perform(operations.change_variable)
    await user.until_gone(before)
    assert user.fewest == 2


@pytest.mark.thorough
@story(replace(QUICK, count=2), plan="mixed")
async def test_an_instance_that_died_while_there_was_no_leader_does_not_count(user):
    survivor = user.tasks[0]
    user.node_of(user.app, 1).reboot()
    for server in user.cluster.servers:
        server.machine.kill()
        user.world.later(5, server.boot)
    await asyncio.sleep(25)
    await user.drain(survivor)
    await asyncio.sleep(15)
    assert survivor.responds
    assert "1 on a silent node" in (await user.why()).waits[0]
    await user.until_gone([survivor])


@pytest.mark.thorough
@story(replace(QUICK, count=2))
async def test_a_reschedule_that_has_waited_asks_the_budget_again(user):
    database = replace(QUICK, name="db", count=1, has_variable=False)
    await user.deploy(database)
    await user.deploy(user.app, depends_on="db")
    await user.until_deployed()
    marked, other = user.tasks
    await user.hang(user.instance(database, 0))
    with pytest.raises(Refused):
        await user.restart(user.app, timeout_s=10, reschedule=True)
    await user.hang(other)
    user.instance(database, 0).resume()
    await asyncio.sleep(30)
    assert marked.responds
    await deploy(user)
    assert user.fewest == 1
