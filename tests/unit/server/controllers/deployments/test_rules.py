"""What the watcher does about a deployment, rule by rule."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from daemon.model.alloc import Allocation, AllocHealth, DesiredTransition
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, DeploymentStatus, DesiredStatus
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import ReschedulePolicy, RestartPolicy
from daemon.model.releases.deployment import (
    IN_PROGRESS,
    NEEDS_PROMOTION,
    PROMOTES_ITSELF,
    Deployment,
    GroupDeployment,
    words_of,
)
from daemon.model.tasks import EventType, TaskEvent, TaskState
from daemon.server.controllers.deployments.rules import (
    Fail,
    Promote,
    Replace,
    hanging_canary,
    judge,
    may_act,
    needs_allocs,
)

NOW = 1_000 * NS_PER_S
DEADLINE = 60 * NS_PER_S


def group(**facts: Any) -> GroupDeployment:
    return GroupDeployment(**{"desired_total": 2, "progress_deadline_ns": DEADLINE, **facts})


def rollout(status: DeploymentStatus = DeploymentStatus.RUNNING, /, **groups: GroupDeployment) -> Deployment:
    return Deployment(id="d", job_id="web", status=status, task_groups=groups or {"g": group()})


def alloc(number: int = 0, healthy: bool | None = None, **facts: Any) -> Allocation:
    return Allocation(
        id=f"a{number}", name=f"web.g[{number}]", job_id="web", task_group=facts.pop("task_group", "g"),
        node_id="n", deployment_id="d", deployment_status=AllocHealth(healthy=healthy),
        client_status=facts.pop("client_status", ClientStatus.RUNNING), **facts,
    )  # fmt: skip


def job(policy: ReschedulePolicy | None = ReschedulePolicy()) -> Job:  # noqa: B008
    return Job(id="web", task_groups=(TaskGroup(name="g", reschedule_policy=policy),))


@pytest.mark.parametrize("by_ns", [NOW, NOW - 1])
def test_without_progress_by_the_deadline_it_fails(by_ns):
    late = rollout(g=group(require_progress_by_ns=by_ns, healthy_allocs=1, auto_revert=True))
    effect = judge(late, job(), (), NOW)
    assert isinstance(effect, Fail)
    assert effect.revert
    assert "progress_deadline of 60 s, 1 of 2 allocations are healthy" in effect.description


@pytest.mark.parametrize(
    "facts",
    [
        {"require_progress_by_ns": NOW + 1},
        {"require_progress_by_ns": 0},  # nothing was placed yet
        {"require_progress_by_ns": NOW, "healthy_allocs": 2},  # finished
        # only somebody's promotion is missing
        {"require_progress_by_ns": NOW, "healthy_allocs": 1, "desired_canaries": 1},
    ],
)
def test_the_deadline_does_not_fire(facts):
    assert judge(rollout(g=group(**facts)), job(), (), NOW) is None


def test_canaries_that_are_not_healthy_in_time_fail_it():
    late = group(require_progress_by_ns=NOW, desired_canaries=2, healthy_allocs=1, auto_promote=True)
    effect = judge(rollout(g=late), job(), (), NOW)
    assert isinstance(effect, Fail)
    assert "1 of 2 canaries are healthy" in effect.description
    assert not effect.revert


def test_a_promoted_group_must_go_on():
    late = group(require_progress_by_ns=NOW, desired_canaries=1, promoted=True, healthy_allocs=1)
    assert isinstance(judge(rollout(g=late), job(), (), NOW), Fail)


def test_the_earliest_group_counts_and_finished_ones_do_not():
    groups = {
        "done": group(require_progress_by_ns=NOW - 9, healthy_allocs=2),
        "late": group(require_progress_by_ns=NOW - 5),
        "later": group(require_progress_by_ns=NOW - 1, auto_revert=True),
    }
    effect = judge(rollout(**groups), job(), (), NOW)
    assert isinstance(effect, Fail)
    assert "'late'" in effect.description
    assert effect.revert


def test_a_paused_one_is_not_late():
    late = group(require_progress_by_ns=NOW - 1)
    assert judge(rollout(DeploymentStatus.PAUSED, g=late), job(), (), NOW) is None


def test_without_a_deadline_one_unhealthy_allocation_ends_it():
    bad = rollout(g=group(progress_deadline_ns=0, unhealthy_allocs=1, auto_revert=True))
    assert needs_allocs(bad)
    effect = judge(bad, job(), [alloc(0, True), alloc(1, False)], NOW)
    assert isinstance(effect, Fail)
    assert "progress_deadline is 0" in effect.description
    assert effect.revert


@pytest.mark.parametrize(
    ("policy", "again"),
    [
        (ReschedulePolicy(), True),
        (ReschedulePolicy(unlimited=False, attempts=1, interval_ns=3600 * NS_PER_S), True),
        (ReschedulePolicy(unlimited=False, attempts=0), False),
        (None, False),
    ],
)
def test_an_unhealthy_allocation_is_replaced_as_long_as_the_policy_allows_it(policy, again):
    bad = rollout(g=group(unhealthy_allocs=1))
    effect = judge(bad, job(policy), [alloc(0, True), alloc(1, False)], NOW)
    assert effect == Replace(("a1",)) if again else isinstance(effect, Fail)


@pytest.mark.parametrize(
    "facts",
    [
        {"desired_transition": DesiredTransition(reschedule=True)},
        {"next_allocation": "a7"},
        {"desired_status": DesiredStatus.STOP},
    ],
)
def test_what_is_being_replaced_is_not_asked_for_again(facts):
    bad = rollout(g=group(unhealthy_allocs=1))
    assert judge(bad, job(), [alloc(0, False, **facts)], NOW) is None


def test_what_was_healthy_and_failed_later_is_replaced():
    late = [alloc(0, True, client_status=ClientStatus.FAILED)]
    assert judge(rollout(), job(), late, NOW) == Replace(("a0",))
    assert judge(rollout(), job(None), late, NOW) == Replace(("a0",))


def crashed(
    number: int, code: int = 1, *, restarts: int = 0, failed: bool = True, **facts: Any
) -> Allocation:
    """An allocation whose task ended with that code."""
    end = TaskEvent(
        type=EventType.TERMINATED, time_ns=1, exit_code=code, display_message=f"Exit Code: {code}"
    )
    state = TaskState(failed=failed, restarts=restarts, events=(end,))
    status = ClientStatus.FAILED if failed else ClientStatus.RUNNING
    made = alloc(number, False if failed else None, client_status=status, task_states={"t": state}, **facts)
    return replace(made, name="web.g[0]")


def once_healthy(failed):
    return replace(failed, deployment_status=replace(failed.deployment_status, healthy=True))


REPLACED = {"next_allocation": "x"}


@pytest.mark.parametrize(
    ("auto_revert", "allocs", "words"),
    [
        (True, [crashed(0, restarts=2)], "'t' of allocation a0 has used up its restarts: Exit Code: 1"),
        (False, [crashed(0, restarts=2)], ""),
        (True, [crashed(0)], ""),
        (True, [crashed(0, **REPLACED), crashed(1)], "2 allocations failed in the same way"),
        (True, [crashed(0, 7, **REPLACED), crashed(1)], ""),
        (False, [crashed(0, **REPLACED), crashed(1)], ""),
        (False, [crashed(0, **REPLACED), crashed(1, **REPLACED), crashed(2)], "3 allocations failed"),
        (True, [once_healthy(crashed(0, restarts=2))], ""),
        (True, [once_healthy(crashed(0, **REPLACED)), once_healthy(crashed(1))], "2 allocations failed"),
        # its policy is to wait and go on: it counts when it has to wait
        (True, [crashed(0, restarts=3, failed=False)], "has used up its restarts"),
        (True, [crashed(0, restarts=2, failed=False)], ""),
    ],
)
def test_tasks_that_fail_without_hope_end_the_rollout_at_once(auto_revert, allocs, words):
    waits = RestartPolicy(mode="delay", attempts=2)
    spec = TaskGroup(name="g", reschedule_policy=ReschedulePolicy(), restart_policy=waits)
    row = rollout(g=group(auto_revert=auto_revert, require_progress_by_ns=NOW + 1))
    effect = judge(row, Job(id="web", task_groups=(spec,)), allocs, NOW)
    if words:
        assert isinstance(effect, Fail) and words in effect.description and effect.revert == auto_revert
    else:
        assert not isinstance(effect, Fail)


@pytest.mark.parametrize(
    ("facts", "types", "restarts"),
    [
        ({"require_progress_by_ns": NOW}, [EventType.ALLOC_UNHEALTHY], 0),
        ({"progress_deadline_ns": 0}, [EventType.ALLOC_UNHEALTHY], 0),
        ({}, [EventType.STARTED, EventType.RESTART_SIGNALED, EventType.KILLING, EventType.TERMINATED], 2),
    ],
    ids=["at its deadline", "without a deadline", "after restarts"],
)
def test_a_rollout_that_a_check_ends_says_what_the_check_got(facts, types, restarts):
    said = dict.fromkeys((EventType.ALLOC_UNHEALTHY, EventType.RESTART_SIGNALED), "503: no database")
    events = tuple(TaskEvent(type=each, time_ns=1, display_message=said.get(each, "other")) for each in types)
    state = TaskState(failed=bool(restarts), restarts=restarts, events=events)
    row = rollout(g=group(auto_revert=True, **facts))
    effect = judge(row, job(), [alloc(0, False, task_states={"t": state})], NOW)
    assert isinstance(effect, Fail) and "503: no database" in effect.description


CANARIES = {"desired_canaries": 2, "healthy_allocs": 2, "placed_canaries": ("a0", "a1")}


@pytest.mark.parametrize(
    ("facts", "allocs", "promotes"),
    [
        ({}, [alloc(0, True), alloc(1, True)], True),
        ({"auto_promote": False}, [alloc(0, True), alloc(1, True)], False),
        ({"healthy_allocs": 1}, [alloc(0, True), alloc(1, None)], False),
        ({}, [alloc(0, True), alloc(1, True, desired_status=DesiredStatus.STOP)], False),
        ({"promoted": True}, [alloc(0, True), alloc(1, True)], False),
    ],
)
def test_it_promotes_itself_when_all_canaries_are_healthy(facts, allocs, promotes):
    waiting = rollout(g=group(**{"auto_promote": True, **CANARIES, **facts}))
    assert (judge(waiting, job(), allocs, NOW) == Promote()) == promotes


def test_an_unhealthy_canary_or_a_group_that_wants_to_be_asked_keeps_it_waiting():
    mixed = group(**{"auto_promote": True, **CANARIES, "healthy_allocs": 2, "unhealthy_allocs": 1})
    allocs = [alloc(0, True), alloc(1, False, desired_transition=DesiredTransition(reschedule=True))]
    assert judge(rollout(g=mixed), job(), allocs, NOW) is None
    healthy = [alloc(0, True), alloc(1, True)]
    groups = {"g": group(**{"auto_promote": True, **CANARIES}), "h": group(desired_canaries=1)}
    assert judge(rollout(**groups), job(), healthy, NOW) is None
    paused = rollout(DeploymentStatus.PAUSED, g=group(**{"auto_promote": True, **CANARIES}))
    assert judge(paused, job(), healthy, NOW) is None


@pytest.mark.parametrize(
    ("replaced", "promotes"),
    [
        ({"desired_transition": DesiredTransition(reschedule=True)}, False),
        ({"desired_status": DesiredStatus.STOP, "next_allocation": "a2"}, True),
    ],
)
def test_a_canary_that_failed_and_was_replaced_does_not_hold_it_back(replaced, promotes):
    counts = {"healthy_allocs": 2, "unhealthy_allocs": 1, "placed_canaries": ("a0", "a1", "a2")}
    waiting = rollout(g=group(**{"auto_promote": True, **CANARIES, **counts}))
    failed = alloc(1, False, client_status=ClientStatus.FAILED, **replaced)
    assert (judge(waiting, job(), [alloc(0, True), failed, alloc(2, True)], NOW) == Promote()) == promotes


@pytest.mark.parametrize(
    "status", [DeploymentStatus.SUCCESSFUL, DeploymentStatus.FAILED, DeploymentStatus.CANCELLED]
)
def test_what_is_over_is_left_alone(status):
    late = group(require_progress_by_ns=1, progress_deadline_ns=0)
    assert judge(rollout(status, g=late), job(), [alloc(0, False)], NOW) is None


@pytest.mark.parametrize(
    ("groups", "words"),
    [
        ([GroupDeployment()], IN_PROGRESS),
        ([GroupDeployment(desired_canaries=1, promoted=True, auto_promote=True)], IN_PROGRESS),
        ([GroupDeployment(desired_canaries=1)], NEEDS_PROMOTION),
        ([GroupDeployment(desired_canaries=1, auto_promote=True), GroupDeployment()], PROMOTES_ITSELF),
        (
            [GroupDeployment(desired_canaries=1, auto_promote=True), GroupDeployment(desired_canaries=1)],
            NEEDS_PROMOTION,
        ),
    ],
)
def test_words_say_what_a_rollout_waits_for(groups: list[GroupDeployment], words: str) -> None:
    assert words_of(groups) == words


GROUPS = st.builds(
    GroupDeployment,
    desired_total=st.integers(0, 3),
    desired_canaries=st.integers(0, 2),
    healthy_allocs=st.integers(0, 3),
    unhealthy_allocs=st.integers(0, 1),
    promoted=st.booleans(),
    auto_promote=st.booleans(),
    progress_deadline_ns=st.sampled_from([0, DEADLINE]),
    require_progress_by_ns=st.sampled_from([0, NOW - 1, NOW, NOW + 1]),
)


@given(st.sampled_from(list(DeploymentStatus)), st.dictionaries(st.sampled_from("gh"), GROUPS, min_size=1))
def test_what_gives_no_reason_to_look_has_nothing_to_be_done(status, groups):
    row = rollout(status, **groups)
    assert may_act(row, NOW) or judge(row, job(), (), NOW) is None


def test_a_group_that_waits_for_another_is_not_late():
    waiting = group(require_progress_by_ns=NOW - 1, waiting='group "db" is not healthy')
    assert judge(rollout(g=waiting), job(), (), NOW) is None


def test_a_group_without_canaries_does_not_hold_up_a_promotion():
    tried = group(desired_canaries=1, auto_promote=True, healthy_allocs=1, placed_canaries=("a0",))
    assert judge(rollout(g=tried, plain=group()), job(), [alloc(0, True)], NOW) == Promote()


def test_a_canary_that_responds_to_no_request_fails_its_deployment():
    tried = rollout(g=group(desired_canaries=1, placed_canaries=("a0",), auto_revert=True))
    assert hanging_canary(tried, frozenset({"a1"})) is None
    expected = Fail("group 'g': the canary a0 responds to no request", revert=True)
    assert hanging_canary(tried, frozenset({"a0"})) == expected
