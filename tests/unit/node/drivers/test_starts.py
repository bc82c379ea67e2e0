"""A driver that ends the agent in `start`: not again and again, and no other task suffers for it."""

import asyncio
import subprocess
import sys
import textwrap

import pytest

from contrib.cluster.local import end_relatives
from daemon.model.alloc import Allocation
from daemon.model.policies import ReschedulePolicy
from daemon.model.tasks import EventType, TaskState
from daemon.node.drivers.starts import EndedAgent, StartMarks, Starts
from daemon.node.runner import task_events
from daemon.scheduler.reconcile.reschedule import due_at_ns
from tests import ROOT
from tests.support.nodekit import until

HEARD = asyncio.Event()
HEARD.set()

CHILD = """
    import asyncio, os, sys
    from pathlib import Path
    from daemon.model.policies import RestartPolicy
    from plugins.mock_driver.driver import MockDriver
    from tests.support.nodekit import Server, make_job, make_task, running

    class Fatal(MockDriver):
        name = "fatal"
        async def start(self, task):
            os._exit(9)

    async def main():
        server = Server()
        policy = RestartPolicy(attempts=3, delay_ns=10**7)
        # an agent that comes back reports at once, so its server must know them before it starts
        bad = server.place(make_job(make_task(driver="fatal", restart_policy=policy), job_id="bad"), "b" * 36)
        good = server.place(make_job(job_id="good"), "a" * 36)
        async with running(Path(sys.argv[1]), server, extra=[Fatal]):
            await server.status(good, "running")
            alloc = await server.status(bad, "failed")
            state = alloc.task_states["web"]
            print(state.ended_agent, [event.message for event in state.events if event.type == "Driver Failure"])

    asyncio.run(main())
"""


@pytest.mark.thorough
def test_a_start_that_ends_the_agent_is_given_up_and_the_rest_runs(tmp_path, request):
    # as root, the agents leave the secrets of their tasks mounted
    request.addfinalizer(lambda: end_relatives(tmp_path))
    ends = []
    for _ in range(4):
        done = subprocess.run(
            [sys.executable, "-c", textwrap.dedent(CHILD), str(tmp_path)],
            cwd=ROOT,
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
        ends.append(done.returncode)
        if done.returncode != 9:
            break
    assert ends == [9, 9, 0], done.stderr
    assert done.stdout.startswith("True [\"the node's agent exited 2 times while starting this task")


async def test_suspects_start_one_after_the_other(tmp_path):
    marks = StartMarks(tmp_path / "starts")
    for name in ("a", "b"):
        marks.put(f"{name}/web/1", 1)
    starts, under_way, gate = Starts(marks, rebooted=False, heard=HEARD), [], asyncio.Event()

    async def start(name):
        under_way.append(name)
        await gate.wait()
        return name

    work = [
        asyncio.ensure_future(starts.run(f"{name}/web/1", lambda name=name: start(name))) for name in "abc"
    ]
    await until(lambda: len(under_way) == 2)
    assert under_way == ["c", "a"]
    assert marks.load() == {"a/web/1": 2, "b/web/1": 1, "c/web/1": 1}, (
        "what would be known if the agent ended now"
    )
    gate.set()
    assert await asyncio.gather(*work) == ["a", "b", "c"]
    assert marks.load() == {}


async def test_a_power_cut_is_no_drivers_fault_and_a_second_end_is(tmp_path):
    async def start():
        return "runs"

    marks = StartMarks(tmp_path / "starts")
    marks.put("a/web/1", 2)
    with pytest.raises(EndedAgent, match="exited 2 times"):
        await Starts(marks, rebooted=False, heard=HEARD).run("a/web/1", start)
    marks.put("a/web/1", 2)
    assert await Starts(marks, rebooted=True, heard=HEARD).run("a/web/1", start) == "runs"


def test_what_ended_an_agent_is_not_tried_on_the_next_node():
    def failed(**facts):
        event = task_events.driver_failure(1, "no", **facts)
        assert event.type == EventType.DRIVER_FAILURE
        states = {"web": TaskState(failed=True, events=(event,))}
        return Allocation(
            id="a",
            name="j.g[0]",
            job_id="j",
            task_group="g",
            node_id="n",
            modify_time_ns=5,
            task_states=states,
        )

    policy = ReschedulePolicy(unlimited=True, delay_ns=10)
    assert due_at_ns(failed(), policy) is not None
    assert due_at_ns(failed(ended_agent=True), policy) is None
