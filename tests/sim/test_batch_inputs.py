"""Each input of a batch job runs once, unless a power loss cuts it off."""

import asyncio
from collections import Counter

import pytest

from daemon.api.batch import BATCH_STATUS
from daemon.model.enums import JobType
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.policies import ReschedulePolicy, RestartPolicy
from daemon.model.resources import Resources
from tests.sim.mixed.applications import LARGE, Application
from tests.sim.mixed.story import story

pytestmark = pytest.mark.thorough

SHOP = Application("shop", count=2, start_s=2)
INPUTS = tuple(map(str, range(20)))


def survey_job(max_running):
    """With the policies of `batch run`. Two inputs fit on a node."""
    resources = Resources(cpu=LARGE, memory_mb=LARGE)
    task = Task(name="main", driver="mock_driver", config={"run_for": "8s"}, resources=resources)
    group = TaskGroup(
        name="inputs",
        count=len(INPUTS),
        inputs=INPUTS,
        max_running=max_running,
        tasks=(task,),
        restart_policy=RestartPolicy(attempts=0, mode="fail"),
        reschedule_policy=ReschedulePolicy(attempts=0, unlimited=False),
    )
    return Job(id="survey", type=JobType.BATCH, task_groups=(group,))


@pytest.mark.parametrize(("max_running", "off_s", "loses_leader"), [(0, 1, False), (5, 30, True)])
@story(SHOP, plan="mixed")
async def test_only_the_inputs_that_a_power_loss_cuts_off_run_again(user, max_running, off_s, loses_leader):
    await user.run_job(survey_job(max_running))
    await asyncio.sleep(12)
    running = user.observer.running("survey")
    node = next(node for node in user.cluster.nodes if node.machine is running[0].machine)
    cut_off = {task.config.alloc_name for task in running if task.machine is node.machine}
    node.reboot()
    if loses_leader:
        next(server for server in user.cluster.servers if server.leads).machine.kill(power_cut=True)
    await asyncio.sleep(off_s)
    node.boot()

    for _ in range(100):
        status = await user.call(BATCH_STATUS, BATCH_STATUS.request(id="survey"))
        if status.is_over:
            break
        await asyncio.sleep(2)
    await asyncio.sleep(20)
    assert (status.is_over, status.succeeded, status.failed) == (True, len(INPUTS), 0)
    runs = Counter(task.config.alloc_name for task in user.cluster.world.started["survey"])
    assert len(runs) == len(INPUTS)
    assert {name: count for name, count in runs.items() if count > 1} == dict.fromkeys(cut_off, 2)
