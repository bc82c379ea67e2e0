"""Work that failed: when it is replaced, where, and how often."""

import msgspec
import pytest

from daemon.model.alloc import RescheduleEvent, RescheduleTracker
from daemon.model.enums import (
    Eligibility,
    EvalStatus,
    JobType,
)
from daemon.model.job import Job
from daemon.model.policies import (
    ReschedulePolicy,
)
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.plan import Attempt
from daemon.scheduler.reconcile.reschedule import next_delay_ns
from tests.support.fleetkit import (
    NOW,
    SECOND,
    complete,
    fail,
    make_group,
    make_job,
    newer,
    world,
)

EXPONENTIAL = ReschedulePolicy()
ONCE = ReschedulePolicy(
    unlimited=False, attempts=1, interval_ns=86_400 * SECOND, delay_ns=5 * SECOND, delay_function="constant"
)


def service(policy: ReschedulePolicy | None = EXPONENTIAL, count: int = 1) -> Job:
    return make_job(make_group(count=count, reschedule_policy=policy))


def follow_ups(attempt: Attempt) -> list[Evaluation]:
    return [e for e in attempt.new_evals if e.wait_until_ns]


def test_rf1_a_failed_service_allocation_waits_then_is_replaced_elsewhere() -> None:
    w = world(2)
    job = service()
    w.run(job)
    [alloc] = w.live()
    fail(w, alloc.id)
    attempt = w.run(job)
    [later] = follow_ups(attempt)
    assert later.wait_until_ns == NOW + 30 * SECOND
    assert w.allocs[alloc.id].followup_eval_id == later.id
    assert w.run(job).plan.empty
    w.now = later.wait_until_ns
    attempt = w.run(job, evaluation=later)
    [fresh] = w.live()
    assert fresh.name == alloc.name and fresh.node_id != alloc.node_id
    assert fresh.previous_allocation == alloc.id
    assert fresh.reschedule_tracker is not None
    assert [e.prev_alloc_id for e in fresh.reschedule_tracker.events] == [alloc.id]


def test_rf2_close_due_times_share_an_evaluation() -> None:
    w = world(8)
    job = service(count=7)
    w.run(job)
    for i, alloc in enumerate(w.live()):
        fail(w, alloc.id, NOW if i < 5 else NOW - 10 * SECOND)
    assert len(follow_ups(w.run(job))) == 2


@pytest.mark.parametrize(
    ("function", "expected"),
    [
        ("constant", [5, 5, 5, 5, 5, 5]),
        ("exponential", [5, 10, 20, 40, 40, 40]),
        ("fibonacci", [5, 5, 10, 15, 25, 40]),
    ],
)
def test_rf4_delays(function: str, expected: list[int]) -> None:
    policy = ReschedulePolicy(delay_ns=5 * SECOND, max_delay_ns=40 * SECOND, delay_function=function)
    events: tuple[RescheduleEvent, ...] = ()
    at = NOW
    for seconds in expected:
        delay = next_delay_ns(policy, events, at + 1)
        assert delay == seconds * SECOND
        events += (RescheduleEvent(reschedule_time_ns=at, prev_alloc_id="", prev_node_id="", delay_ns=delay),)
    assert next_delay_ns(policy, events, at + 3600 * SECOND) == 5 * SECOND


def test_rf5_at_most_five_older_moves_are_carried() -> None:
    w = world(2)
    job = service()
    w.run(job)
    [alloc] = w.live()
    events = tuple(
        RescheduleEvent(reschedule_time_ns=NOW, prev_alloc_id=f"p{i}", prev_node_id="x", delay_ns=1)
        for i in range(9)
    )
    w.change(alloc.id, reschedule_tracker=RescheduleTracker(events=events))
    fail(w, alloc.id, NOW - 3600 * SECOND)
    w.run(job)
    tracker = w.live()[0].reschedule_tracker
    assert tracker is not None
    assert [e.prev_alloc_id for e in tracker.events] == ["p4", "p5", "p6", "p7", "p8", alloc.id]


def test_rf6_no_node_now_is_noted_and_a_later_try_keeps_the_history() -> None:
    w = world(1)
    job = service()
    w.run(job)
    [alloc] = w.live()
    fail(w, alloc.id, NOW - 60 * SECOND)
    node = w.nodes["node-0"]
    w.set_node(msgspec.structs.replace(node, scheduling_eligibility=Eligibility.INELIGIBLE))
    attempt = w.run(job)
    tracker = w.allocs[alloc.id].reschedule_tracker
    assert tracker is not None and tracker.last_reschedule == "no placement"
    [blocked] = attempt.new_evals
    w.set_node(node)
    attempt = w.run(job, evaluation=blocked)
    assert attempt.evaluation.status == EvalStatus.COMPLETE
    assert w.live()[0].previous_allocation == alloc.id


def test_rf8_a_completed_service_allocation_is_replaced_a_batch_one_is_not() -> None:
    for kind, placed in ((JobType.SERVICE, 1), (JobType.BATCH, 0)):
        w = world()
        job = make_job(type=kind)
        w.run(job)
        complete(w, w.live()[0].id)
        assert w.run(job).plan.placements == placed


def test_rf9_one_attempt_a_day() -> None:
    w = world(3)
    job = make_job(make_group(reschedule_policy=ONCE), type=JobType.BATCH)
    w.run(job)
    first = w.live()[0]
    fail(w, first.id)
    [later] = follow_ups(w.run(job))
    assert later.wait_until_ns == NOW + 5 * SECOND
    w.now += 5 * SECOND
    w.run(job, evaluation=later)
    second = w.live()[0]
    fail(w, second.id, w.now)
    w.now += 100 * SECOND
    attempt = w.run(job)
    assert attempt.plan.empty and not attempt.new_evals and not w.live()


def test_rf10_batch_reruns_after_a_change_of_its_spec_only() -> None:
    w = world()
    job = make_job(make_group(count=2), type=JobType.BATCH)
    w.run(job)
    for alloc in w.live():
        complete(w, alloc.id)
    assert w.run(job).plan.empty
    assert w.run(newer(job)).plan.placements == 2


def test_a_failed_allocation_without_policy_keeps_its_slot_until_the_job_is_fixed() -> None:
    w = world()
    job = service(policy=None)
    w.run(job)
    fail(w, w.live()[0].id)
    assert w.run(job).plan.empty
    attempt = w.run(newer(job, task_groups=(make_group(cpu=700),)))
    assert attempt.plan.placements == 1 and len(attempt.plan.stops) == 1


def test_an_older_nodes_clock_that_is_ahead_holds_up_no_replacement() -> None:
    """Nobody can have told of a failure before it: what is later than the report does not count."""
    w = world(2)
    job = service(count=1)
    w.run(job)
    [alloc] = w.live()
    fail(w, alloc.id, NOW + 7200 * SECOND)
    w.allocs[alloc.id] = msgspec.structs.replace(w.allocs[alloc.id], modify_time_ns=NOW)
    [later] = follow_ups(w.run(job))
    assert later.wait_until_ns == NOW + 30 * SECOND


def test_a_try_without_room_is_followed_by_another_however_wrong_the_nodes_clock_is() -> None:
    """The note about the try moves the time that counts as the failure, if the node's clock is ahead."""
    w = world(1)
    job = service(count=1)
    w.run(job)
    [alloc] = w.live()
    fail(w, alloc.id, NOW + 7200 * SECOND)
    w.allocs[alloc.id] = msgspec.structs.replace(w.allocs[alloc.id], modify_time_ns=NOW)
    [later] = follow_ups(w.run(job))
    node = w.nodes["node-0"]
    w.set_node(msgspec.structs.replace(node, scheduling_eligibility=Eligibility.INELIGIBLE))
    w.now = later.wait_until_ns
    [blocked] = w.run(job, evaluation=later).new_evals
    w.allocs[alloc.id] = msgspec.structs.replace(w.allocs[alloc.id], modify_time_ns=w.now)
    w.set_node(node)
    [again] = follow_ups(w.run(job, evaluation=blocked))
    w.now = again.wait_until_ns
    w.run(job, evaluation=again)
    assert [each.name for each in w.live()] == [alloc.name]
