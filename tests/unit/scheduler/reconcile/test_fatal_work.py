"""Work that ends the machines it is placed on does not run through the cluster."""

import msgspec
import pytest

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, NodeStatus, TaskStateName, Trigger
from daemon.model.job import Job
from daemon.model.policies import ReschedulePolicy
from daemon.model.tasks import TaskState
from tests.support.fleetkit import SECOND, MiniWorld, make_group, make_job, make_node

#: also a job that never reschedules what fails is replaced when its machines are lost.
POLICIES = (ReschedulePolicy(), ReschedulePolicy(attempts=0, unlimited=False), None)


def job_of(policy: ReschedulePolicy | None) -> Job:
    return make_job(make_group(count=1, reschedule_policy=policy))


def lose(w: MiniWorld, alloc: Allocation) -> None:
    w.set_node(msgspec.structs.replace(w.nodes[alloc.node_id], status=NodeStatus.DOWN))


def waits_after(w: MiniWorld, job: Job) -> int:
    """Lose the node of what runs, and look on until it is replaced: how long after it was placed, in seconds."""
    [alloc] = w.live()
    w.now += 20 * SECOND
    lose(w, alloc)
    attempt = w.run(job)
    if w.allocs[alloc.id].client_status != ClientStatus.LOST:
        [follow_up] = attempt.new_evals
        assert follow_up.triggered_by == Trigger.ALLOC_RESCHEDULE
        assert not w.run(job).new_evals, "one follow-up is enough"
        assert w.live() == [w.allocs[alloc.id]], "nothing is placed before its time"
        w.now = follow_up.wait_until_ns
        w.run(job, evaluation=follow_up)
    assert w.allocs[alloc.id].client_status == ClientStatus.LOST
    [successor] = w.live()
    assert successor.previous_allocation == alloc.id
    return (successor.create_time_ns - alloc.create_time_ns) // SECOND


@pytest.mark.parametrize("policy", POLICIES)
def test_each_further_node_is_tried_after_a_longer_wait(policy: ReschedulePolicy | None) -> None:
    job = job_of(policy)
    w = MiniWorld([make_node(str(i)) for i in range(12)])
    w.run(job)
    assert [waits_after(w, job) for _ in range(10)] == [20, 60, 120, 240, 480, 960, 1920, 3600, 3600, 3600]


def test_work_that_had_begun_is_replaced_at_once() -> None:
    job = job_of(ReschedulePolicy())
    w = MiniWorld([make_node(str(i)) for i in range(9)])
    w.run(job)
    for _ in range(6):
        [alloc] = w.live()
        began = {"main": TaskState(state=TaskStateName.RUNNING, started_at_ns=w.now)}
        w.change(alloc.id, task_states=began)
        assert waits_after(w, job) == 20


def test_a_changed_job_is_tried_at_once_and_a_node_that_returns_keeps_its_work() -> None:
    job = job_of(ReschedulePolicy())
    w = MiniWorld([make_node(str(i)) for i in range(9)])
    w.run(job)
    waits_after(w, job)
    [alloc] = w.live()
    lose(w, alloc)
    [follow_up] = w.run(job).new_evals

    w.set_node(msgspec.structs.replace(w.nodes[alloc.node_id], status=NodeStatus.READY))
    w.now = follow_up.wait_until_ns
    w.run(job, evaluation=follow_up)
    assert [each.id for each in w.live()] == [alloc.id]

    lose(w, alloc)
    w.change(alloc.id, followup_eval_id="", create_time_ns=w.now)
    w.run(job)
    assert [each.id for each in w.live()] == [alloc.id]
    newer = msgspec.structs.replace(job, version=job.version + 1, job_modify_index=job.job_modify_index + 1)
    w.run(newer)
    assert w.allocs[alloc.id].client_status == ClientStatus.LOST
    assert [each.job_version for each in w.live()] == [newer.version]
