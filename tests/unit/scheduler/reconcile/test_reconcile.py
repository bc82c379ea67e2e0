"""Service and batch: scaling, updates, failures, lost nodes, batch; and properties over random histories."""

from typing import Any

import msgspec
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from daemon.model.alloc import Allocation, DesiredTransition
from daemon.model.enums import (
    ClientStatus,
    DeploymentStatus,
    Eligibility,
    EvalStatus,
    JobType,
    NodeStatus,
    Trigger,
)
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import (
    Constraint,
    DisconnectStrategy,
    EphemeralDisk,
    ReschedulePolicy,
    UpdateStrategy,
)
from tests.support.banks import examples
from tests.support.fleetkit import (
    SECOND,
    MiniWorld,
    complete,
    fail,
    make_eval,
    make_group,
    make_job,
    make_node,
    newer,
    world,
)

EXPONENTIAL = ReschedulePolicy()
ONCE = ReschedulePolicy(
    unlimited=False, attempts=1, interval_ns=86_400 * SECOND, delay_ns=5 * SECOND, delay_function="constant"
)


def names(world_: MiniWorld) -> list[str]:
    return [alloc.name for alloc in world_.live()]


def indexes(world_: MiniWorld) -> list[int]:
    return sorted(alloc.index for alloc in world_.live())


# -- scaling -------------------------------------------------------------------------------------------


def test_fresh_placements_fill_the_free_numbers() -> None:
    w = world()
    w.run(make_job(make_group(count=10)))
    assert indexes(w) == list(range(10))
    for alloc in w.live():
        if alloc.index in (2, 5):
            w.change(alloc.id, client_status=ClientStatus.COMPLETE)
    attempt = w.run(make_job(make_group(count=10)))
    assert attempt.plan.placements == 2
    assert indexes(w) == list(range(10))


def test_the_highest_numbers_stop() -> None:
    w = world(8)
    w.run(make_job(make_group(count=20)))
    job = newer(make_job(make_group(count=10)))
    attempt = w.run(job)
    assert indexes(w) == list(range(10))
    assert len(attempt.plan.in_place) == 10 and not attempt.plan.placements
    w.run(newer(job, task_groups=(make_group(count=0),)))
    assert names(w) == []


def test_duplicates_end_at_the_count() -> None:
    w = world()
    w.run(make_job(make_group(count=3)))
    twin = w.live()[0]
    w.set_alloc(msgspec.structs.replace(twin, id="twin"))
    w.run(make_job(make_group(count=3)))
    assert indexes(w) == [0, 1, 2]


def test_stopped_and_purged_jobs_and_removed_groups() -> None:
    job = make_job(make_group("a", 2), make_group("b", 1))
    w = world()
    w.run(job)
    w.run(newer(job, task_groups=(make_group("a", 2),)))
    assert names(w) == ["job.a[0]", "job.a[1]"]
    w.run(newer(job, stop=True))
    assert names(w) == []
    w = world()
    w.run(job)
    attempt = w.run(None, evaluation=make_eval(job, id="gone", type="service"))
    assert names(w) == [] and attempt.evaluation.status == EvalStatus.COMPLETE


# -- updates -------------------------------------------------------------------------------------------


def rolling(count: int, max_parallel: int, cpu: int = 500) -> TaskGroup:
    return make_group(count=count, cpu=cpu, update=UpdateStrategy(max_parallel=max_parallel))


def test_a_node_that_no_longer_meets_a_constraint_makes_it_destructive() -> None:
    w = MiniWorld([make_node("a", meta={"k": "x"}), make_node("b", meta={"k": "y"})])
    job = make_job(make_group(count=1), constraints=(Constraint(l_target="${meta.k}", r_target="x"),))
    w.run(job)
    [alloc] = w.live()
    assert alloc.node_id == "node-a"
    attempt = w.run(newer(job, constraints=(Constraint(l_target="${meta.k}", r_target="y"),)))
    assert not attempt.plan.in_place and len(attempt.plan.allocs) == 1
    assert w.live()[0].node_id == "node-b"


def test_rolling_by_health() -> None:
    w = world(8)
    job = make_job(rolling(10, 4))
    w.run(job)
    w.all_running(healthy=True)
    job = newer(job, task_groups=(rolling(10, 4, cpu=600),))
    attempt = w.run(job)
    assert [a.index for a in attempt.plan.allocs] == [0, 1, 2, 3]
    assert attempt.plan.deployment is not None
    assert attempt.plan.deployment.task_groups["web"].desired_total == 10
    assert len(w.live()) == 10
    assert w.run(job).plan.empty
    fresh = [a for a in w.live() if a.job_version == job.version]
    for alloc in fresh[:3]:
        w.judge(alloc.id, True, client_status=ClientStatus.RUNNING)
    assert [a.index for a in w.run(job).plan.allocs] == [4, 5, 6]
    w.judge(fresh[3].id, False, client_status=ClientStatus.RUNNING)
    for alloc in w.live():
        if alloc.job_version == job.version and alloc.id != fresh[3].id:
            w.judge(alloc.id, True)
    assert w.run(job).plan.empty


@pytest.mark.parametrize("update", [None, UpdateStrategy(max_parallel=0)])
def test_without_an_update_block_all_are_replaced_at_once(update: UpdateStrategy | None) -> None:
    w = world(8)
    job = make_job(make_group(count=6, update=update))
    w.run(job)
    attempt = w.run(newer(job, task_groups=(make_group(count=6, cpu=600, update=update),)))
    assert len(attempt.plan.allocs) == 6
    assert {stop.replaced_by for stop in attempt.plan.stops} == {alloc.id for alloc in attempt.plan.allocs}


def test_without_room_the_old_one_goes_on() -> None:
    w = world(1, memory=1000)
    job = make_job(make_group(count=1, memory=600))
    w.run(job)
    attempt = w.run(newer(job, task_groups=(make_group(count=1, memory=2000),)))
    assert not attempt.plan.stops and len(w.live()) == 1
    assert [e.status for e in attempt.new_evals] == [EvalStatus.BLOCKED]


def test_a_destructive_update_may_use_the_room_of_its_predecessor() -> None:
    w = world(1, memory=1000)
    job = make_job(make_group(count=1, memory=600))
    w.run(job)
    job = newer(job, task_groups=(make_group(count=1, memory=900),))
    assert w.run(job).plan.placements == 1
    # the predecessor still runs: a second update has to wait for it.
    job = newer(job, task_groups=(make_group(count=1, memory=800),))
    attempt = w.run(job)
    assert attempt.plan.empty and attempt.new_evals[0].status == EvalStatus.BLOCKED
    w.finish_stopping()
    assert w.run(job).plan.placements == 1


def test_what_still_stops_beside_it_is_no_reason_to_replace_what_may_stay() -> None:
    w = MiniWorld([make_node("a", cpu=2000)])
    job = make_job(make_group(count=2, cpu=1000))
    w.run(job)
    job = newer(job, task_groups=(make_group(count=2, cpu=900),))
    w.run(job)
    assert (w.tracker.fleet.used()[0] > 2000).any(), "the old ones still run beside their successors"
    attempt = w.run(newer(job, priority=60))
    assert len(attempt.plan.in_place) == 2 and not attempt.plan.stops and not attempt.plan.placements


def test_other_work_waits_until_what_stops_has_ended() -> None:
    w = world(1, memory=1000)
    job = make_job(make_group(count=1, memory=600))
    w.run(job)
    w.run(newer(job, stop=True))
    other = make_job(make_group(count=1, memory=600), id="other")
    kept, w.allocs = w.allocs, {}
    assert w.run(other).evaluation.failed_tg_allocs
    w.allocs = kept
    w.finish_stopping()
    w.allocs = {}
    assert w.run(other).plan.placements == 1


def test_stop_of_one_allocation_replaces_it() -> None:
    w = world()
    job = make_job(make_group(count=2, reschedule_policy=ReschedulePolicy()))
    w.run(job)
    victim = w.live()[0]
    w.change(victim.id, desired_transition=DesiredTransition(migrate=True))
    w.run(job)
    assert indexes(w) == [0, 1] and victim.id not in {a.id for a in w.live()}


# -- nodes ---------------------------------------------------------------------------------------------


@pytest.mark.parametrize("gone", [True, False])
def test_lost_nodes_lose_their_work_and_it_is_replaced(gone: bool) -> None:
    w = world(2)
    job = make_job(make_group(count=2))
    w.run(job)
    victim = w.live()[0]
    if gone:
        w.remove_node(victim.node_id)
    else:
        w.set_node(msgspec.structs.replace(w.nodes[victim.node_id], status=NodeStatus.DOWN))
    attempt = w.run(job)
    assert {s.client_status for s in attempt.plan.stops} == {ClientStatus.LOST}
    assert indexes(w) == [0, 1]
    assert victim.node_id not in {a.node_id for a in w.live()}


def test_stopping_work_of_a_lost_node_is_lost_too() -> None:
    w = world(2)
    job = make_job()
    w.run(job)
    victim = w.live()[0]
    w.run(newer(job, stop=True))
    w.set_node(msgspec.structs.replace(w.nodes[victim.node_id], status=NodeStatus.DOWN))
    w.run(newer(job, stop=True))
    assert w.allocs[victim.id].client_status == ClientStatus.LOST


def test_sticky_disk_goes_back_to_its_node_if_it_fits() -> None:
    w = world(5)
    disk = EphemeralDisk(size_mb=100, sticky=True)
    job = make_job(make_group(ephemeral_disk=disk, cpu=3000))
    w.run(job)
    home = w.live()[0].node_id
    job = newer(job, task_groups=(make_group(ephemeral_disk=disk, cpu=3500),))
    w.run(job)
    assert w.live()[0].node_id == home
    w.finish_stopping()
    w.set_node(msgspec.structs.replace(w.nodes[home], scheduling_eligibility=Eligibility.INELIGIBLE))
    w.run(newer(job, task_groups=(make_group(ephemeral_disk=disk, cpu=3400),)))
    assert w.live()[0].node_id != home


# -- blocked -------------------------------------------------------------------------------------------


def test_a_blocked_evaluation_that_still_fails_stays_itself() -> None:
    w = world(1, memory=300)
    job = make_job(make_group(count=3))
    first = w.run(job)
    [blocked] = first.new_evals
    assert first.evaluation.blocked_eval == blocked.id and blocked.triggered_by == Trigger.QUEUED_ALLOCS
    assert blocked.class_eligibility == {"c1": True} and not blocked.escaped_computed_class
    assert first.evaluation.queued_allocations == {"web": 2}
    again = w.run(job, evaluation=blocked)
    assert again.evaluation.id == blocked.id and again.evaluation.status == EvalStatus.BLOCKED
    assert not again.new_evals
    w.set_node(make_node("big"))
    last = w.run(job, evaluation=blocked)
    assert last.evaluation.status == EvalStatus.COMPLETE and len(w.live()) == 3


def test_classes_that_cannot_serve_are_recorded_and_unique_targets_escape() -> None:
    nodes = [
        make_node("a", computed_class="amd", attributes={"arch": "amd64"}),
        make_node("b", computed_class="arm", attributes={"arch": "arm64"}, memory=10),
    ]
    arm = Constraint(l_target="${attr.arch}", r_target="arm64")
    [blocked] = MiniWorld(nodes).run(make_job(constraints=(arm,))).new_evals
    assert blocked.class_eligibility == {"amd": False, "arm": True}
    here = Constraint(l_target="${node.unique.name}", r_target="nowhere")
    [blocked] = MiniWorld(nodes).run(make_job(constraints=(here,))).new_evals
    assert blocked.escaped_computed_class and blocked.class_eligibility == {}


# -- properties ----------------------------------------------------------------------------------------

EVENTS = st.lists(
    st.one_of(
        st.tuples(st.just("count"), st.integers(0, 6)),
        st.tuples(st.just("spec"), st.integers(0, 2)),
        st.tuples(st.just("fail"), st.integers(0, 9)),
        st.tuples(st.just("done"), st.integers(0, 9)),
        st.tuples(st.just("run"), st.booleans()),
        st.tuples(st.just("node"), st.integers(0, 3), st.sampled_from(["ready", "down", "disconnected"])),
        st.tuples(st.just("time"), st.integers(1, 100)),
        st.tuples(st.just("ended")),
        st.tuples(st.just("stop"), st.booleans()),
        st.tuples(st.just("promote")),
        st.tuples(st.just("rollout"), st.sampled_from(["running", "paused", "failed"])),
        st.tuples(st.just("ask"), st.integers(0, 9)),
        st.tuples(st.just("move"), st.integers(0, 9)),
    ),
    max_size=14,
)


def play(w: MiniWorld, job: Job, event: tuple[Any, ...]) -> Job:
    group = job.task_groups[0]
    match event:
        case ("count", count):
            return newer(job, task_groups=(msgspec.structs.replace(group, count=count),))
        case ("spec", step):
            fresh = make_group(cpu=500 + 100 * step)
            return newer(job, task_groups=(msgspec.structs.replace(group, tasks=fresh.tasks),))
        case ("fail" | "done" as what, n) if w.live():
            alloc = w.live()[n % len(w.live())]
            (fail(w, alloc.id, w.now) if what == "fail" else complete(w, alloc.id))
        case ("run", healthy):
            w.all_running(healthy=healthy)
        case ("node", n, status):
            node = w.nodes[f"node-{n}"]
            w.set_node(msgspec.structs.replace(node, status=NodeStatus(status)))
            if status == "ready":
                for alloc in w.allocs.values():
                    if alloc.node_id == node.id and alloc.client_status == ClientStatus.UNKNOWN:
                        w.change(alloc.id, client_status=ClientStatus.RUNNING, followup_eval_id="")
        case ("time", seconds):
            w.now += seconds * SECOND
        case ("ended",):
            w.finish_stopping()
        case ("stop", stop):
            return newer(job, stop=stop)
        case ("promote",) if w.deployment is not None and w.deployment.active:
            w.promote()
        case ("rollout", status) if w.deployment is not None and w.deployment.active:
            w.set_deployment(DeploymentStatus(status))
        case ("ask", n) if failed := [a for a in w.allocs.values() if a.client_status == ClientStatus.FAILED]:
            w.change(failed[n % len(failed)].id, desired_transition=DesiredTransition(reschedule=True))
        case ("move", n) if w.live():
            w.change(w.live()[n % len(w.live())].id, desired_transition=DesiredTransition(migrate=True))
    return job


def is_canary(alloc: Allocation) -> bool:
    return alloc.deployment_status is not None and alloc.deployment_status.canary


@example([("run", True), ("node", 0, "down"), ("spec", 1)], JobType.SERVICE, None, 0, False)
@example([("spec", 1), ("fail", 0), ("count", 1)], JobType.SERVICE, 1, 1, None)
@example([("spec", 1), ("promote",), ("fail", 0), ("count", 2), ("ask", 0)], JobType.SERVICE, 1, 1, None)
@example([("fail", 0), ("count", 2), ("fail", 0), ("ask", 0), ("run", True)], JobType.SERVICE, 1, 0, None)
@example([("fail", 0), ("spec", 1), ("promote",), ("run", True)], JobType.SERVICE, 1, 1, None)
@example(
    [("spec", 1), ("run", False), ("node", 3, "disconnected"), ("count", 1)], JobType.SERVICE, 1, 1, True
)
@settings(max_examples=examples(60, 200), deadline=None)
@given(
    EVENTS,
    st.sampled_from([JobType.SERVICE, JobType.BATCH]),
    st.sampled_from([None, 1, 2]),
    st.integers(0, 3),
    st.sampled_from([None, True, False]),
)
def test_any_history_keeps_the_rules(
    events: list[tuple[Any, ...]],
    kind: JobType,
    max_parallel: int | None,
    canary: int,
    replaced: bool | None,
) -> None:
    w = MiniWorld([make_node(str(i), cpu=2000, memory=1000) for i in range(4)])
    paced = max_parallel is not None and kind == JobType.SERVICE
    update = UpdateStrategy(max_parallel=max_parallel or 0, canary=canary) if paced else None
    policy = EXPONENTIAL if kind == JobType.SERVICE else ONCE
    disconnect = None
    if replaced is not None:
        disconnect = DisconnectStrategy(lost_after_ns=50 * SECOND, replace=replaced)
    job = make_job(
        make_group(count=3, update=update, reschedule_policy=policy, disconnect=disconnect), type=kind
    )
    for event in [("none",), *events]:
        job = play(w, job, event)
        attempt = w.run(job)
        group = job.task_groups[0]
        fresh = sum(block.count for block in attempt.plan.blocks if block.canary)
        fresh += sum(is_canary(alloc) for alloc in attempt.plan.allocs)
        assert attempt.plan.placements - fresh <= group.count
        canaries = [alloc for alloc in w.live() if is_canary(alloc)]
        # what nobody hears of may run beside its replacement, and beyond a count that shrank meanwhile.
        heard = [alloc for alloc in w.live() if alloc.client_status != ClientStatus.UNKNOWN]
        live = [alloc for alloc in heard if not is_canary(alloc)]
        assert len(live) <= (0 if job.stop else group.count)
        assert len(canaries) <= (canary if paced and not job.stop else 0)
        for held in (live, canaries):
            numbers = [alloc.index for alloc in held]
            assert len(numbers) == len(set(numbers))
        fleet = w.tracker.fleet
        assert (fleet.used() <= fleet.capacity + fleet.stopping).all(), "wanted work exceeds a node"
        assert ((fleet.used() <= fleet.capacity) | (fleet.stopping > 0)).all()
        again = w.run(job)
        assert again.plan.empty, again.plan


@example([("count", 1), ("spec", 1), ("done", 0), ("done", 0)], 1, 1, None)
@settings(max_examples=examples(60), deadline=None)
@given(
    EVENTS,
    st.sampled_from([None, 1, 2]),
    st.integers(0, 3),
    st.sampled_from([None, True, False]),
)
def test_whatever_happened_in_the_end_the_count_runs(
    events: list[tuple[Any, ...]], max_parallel: int | None, canary: int, replaced: bool | None
) -> None:
    """Nodes are back, what starts is healthy, operators promote and resume: nothing may wait for ever.

    A rollout that has failed places nothing new, by the rules; it is left out.
    """
    w = MiniWorld([make_node(str(i), cpu=4000, memory=4000) for i in range(4)])
    update = UpdateStrategy(max_parallel=max_parallel, canary=canary) if max_parallel else None
    disconnect = (
        DisconnectStrategy(lost_after_ns=50 * SECOND, replace=replaced) if replaced is not None else None
    )
    job = make_job(
        make_group(count=3, update=update, reschedule_policy=EXPONENTIAL, disconnect=disconnect),
        type=JobType.SERVICE,
    )
    for event in [("none",), *events, ("stop", False), *(("node", n, "ready") for n in range(4))]:
        if event != ("rollout", "failed"):
            job = play(w, job, event)
            w.run(job)
    for _ in range(25):
        w.now += 4000 * SECOND
        play(w, job, ("run", True))
        play(w, job, ("ended",))
        for alloc in list(w.allocs.values()):
            if alloc.client_status == ClientStatus.FAILED and not alloc.next_allocation:
                w.change(alloc.id, desired_transition=DesiredTransition(reschedule=True))
        play(w, job, ("rollout", "running"))
        if any(is_canary(alloc) for alloc in w.live()):
            play(w, job, ("promote",))
        w.run(job)
    assert len(w.live()) == job.task_groups[0].count
