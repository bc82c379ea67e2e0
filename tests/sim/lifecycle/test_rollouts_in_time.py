"""Rollouts through losses, reboots and reverts."""

import pytest

from daemon.model.enums import ClientStatus, DeploymentStatus
from daemon.model.policies import DisconnectStrategy, ReschedulePolicy
from daemon.state.job_versions import repeated
from tests.support.fleetkit import SECOND
from tests.support.lifecyclekit import Cluster, service


def test_a_version_that_ran_well_has_no_second_rollout_after_reboots() -> None:
    """Nor can it be reverted: its only node was away, and all that was known of its rollout is collected."""
    cluster = Cluster(1)
    cluster.submit(service(1, auto_revert=True))
    cluster.run(60)
    cluster.submit(service(1, cpu=600, auto_revert=True))
    cluster.run(60)
    assert cluster.job().stable
    for _ in range(2):
        cluster.lose("node-0")
        cluster.run(60)
        cluster.silent.clear()
        cluster.run(60)
        cluster.clock.t += 3700 * SECOND
        cluster.collect()
    assert cluster.job().version == 1 and len(cluster.live()) == 1
    assert cluster.state.latest_deployment("default", "job") is None


@pytest.mark.parametrize("waits", [False, True])
def test_what_replaces_a_healthy_allocation_has_to_become_healthy_itself(waits: bool) -> None:
    """Also while the old one is only out of sight, and may come back."""
    cluster = Cluster(6)
    group = {"disconnect": DisconnectStrategy(lost_after_ns=24 * 3600 * SECOND)} if waits else {}
    cluster.submit(service(3, group=group))
    cluster.run(60)
    cluster.submit(service(3, cpu=600, auto_revert=True, group=group))
    while not cluster.rollout().task_groups["web"].healthy_allocs or cluster.rollout().job_version == 0:
        cluster.run(5)
    good = next(alloc for alloc in cluster.live() if alloc.job_version == 1)
    cluster.fails = lambda alloc: alloc.job_version == 1 and alloc.name.endswith("[2]")
    cluster.lose(good.node_id)
    cluster.run(3600, 10)
    rollouts = {row.job_version: row.status for row in cluster.state.deployments_by_job("default", "job")}
    assert rollouts[1] == DeploymentStatus.FAILED
    assert cluster.job().version == 2 and cluster.job().reverts_to == 0


def test_going_back_to_a_version_that_never_ran_well_begins_with_its_canaries() -> None:
    cluster = Cluster()
    cluster.submit(service(3, canary=1))
    cluster.run(60)
    cluster.fails = lambda alloc: alloc.job_version in (1, 3)
    cluster.submit(service(3, cpu=600, canary=1))
    cluster.run(30)
    cluster.submit(service(3, cpu=700))
    cluster.run(120)
    bad = cluster.state.job_version("default", "job", 1)
    assert bad is not None and not bad.stable
    cluster.submit(repeated(bad, cluster.now))
    cluster.run(10)
    assert sorted(alloc.job_version for alloc in cluster.live()) == [2, 2, 2, 3]


def test_attempts_that_are_used_up_stay_so_after_a_rollout() -> None:
    policy = ReschedulePolicy(
        attempts=1,
        interval_ns=3600 * SECOND,
        delay_ns=30 * SECOND,
        delay_function="constant",
        unlimited=False,
    )
    group = {"reschedule_policy": policy}
    cluster = Cluster()
    cluster.submit(service(2, max_parallel=2, group=group))
    cluster.run(30)
    cluster.report(cluster.live()[0], ClientStatus.FAILED)
    cluster.run(60)
    cluster.submit(service(2, max_parallel=2, group=group, min_healthy_time_ns=5 * SECOND))
    cluster.evaluate()
    second = next(alloc for alloc in cluster.live() if alloc.reschedule_tracker)
    other = next(alloc for alloc in cluster.live() if alloc.id != second.id)
    cluster.report(second, ClientStatus.RUNNING, healthy=True)
    cluster.report(second, ClientStatus.FAILED)
    for _ in range(2):
        cluster.evaluate()
        cluster.watch()
    cluster.report(other, ClientStatus.RUNNING, healthy=True)
    cluster.run(20)
    cluster.look_again()
    assert [alloc.id for alloc in cluster.live()] == [other.id]


@pytest.mark.parametrize("canary", [0, 1])
def test_submitting_the_job_again_after_its_rollout_has_failed_is_another_try(canary: int) -> None:
    """Say, because what it depends on is there by now. The version stays the same."""
    cluster = Cluster()
    cluster.submit(service(3))
    cluster.run(60)
    cluster.fails = lambda alloc: alloc.job_version == 1
    newer = service(3, cpu=600, canary=canary, auto_promote=bool(canary), progress_deadline_ns=60 * SECOND)
    cluster.submit(newer)
    cluster.run(900)
    first = cluster.rollout()
    assert first.status == DeploymentStatus.FAILED
    cluster.look_again()
    assert cluster.rollout().id == first.id, "an evaluation for another reason is no other try"
    cluster.fails = lambda _alloc: False
    cluster.submit(newer)
    cluster.run(300)
    assert cluster.rollout().status == DeploymentStatus.SUCCESSFUL and cluster.rollout().id != first.id
    assert [alloc.job_version for alloc in cluster.live()] == [1, 1, 1] and cluster.job().stable


def test_a_first_rollout_that_has_failed_can_be_tried_again() -> None:
    cluster = Cluster()
    cluster.fails = lambda alloc: alloc.name.endswith("[1]")
    cluster.submit(service(2, progress_deadline_ns=60 * SECOND, max_parallel=2))
    cluster.run(900)
    assert cluster.rollout().status == DeploymentStatus.FAILED
    cluster.fails = lambda _alloc: False
    cluster.submit(service(2, progress_deadline_ns=60 * SECOND, max_parallel=2))
    cluster.run(60)
    assert len(cluster.live()) == 2 and cluster.rollout().status == DeploymentStatus.SUCCESSFUL


def test_another_try_goes_on_until_all_that_failed_has_been_replaced() -> None:
    """There may be no room for it at first."""
    never = ReschedulePolicy(attempts=0, unlimited=False)
    wanted = service(
        2, cpu=800, max_parallel=2, progress_deadline_ns=600 * SECOND, group={"reschedule_policy": never}
    )
    cluster = Cluster(2, cpu=1000)
    cluster.fails = lambda alloc: alloc.job_id == "job"
    cluster.submit(wanted)
    cluster.run(200)
    cluster.submit(service(1, cpu=800, id_="other"))
    cluster.run(60)
    cluster.fails = lambda _alloc: False
    cluster.submit(wanted)
    cluster.run(30)
    cluster.stop("other")
    cluster.run(200)
    assert len(cluster.live()) == 2 and cluster.rollout().status == DeploymentStatus.SUCCESSFUL


def test_what_takes_the_place_of_a_healthy_allocation_has_to_become_healthy_itself() -> None:
    """Also where nothing says what it replaces: a service that has ended well is simply missing."""
    cluster = Cluster(6)
    cluster.submit(service(3))
    cluster.run(60)
    cluster.submit(service(3, cpu=600, auto_revert=True))
    while cluster.rollout().job_version == 0 or not cluster.rollout().task_groups["web"].healthy_allocs:
        cluster.run(5)
    good = next(alloc for alloc in cluster.live() if alloc.job_version == 1)
    cluster.fails = lambda alloc: alloc.job_version == 1 and alloc.name.endswith("[2]")
    cluster.report(good, ClientStatus.COMPLETE, why="Terminated")
    cluster.run(3600, 10)
    assert cluster.job().reverts_to == 0


def test_a_drain_and_a_rollout_take_turns() -> None:
    """Each may take one of two away, not both at once."""
    cluster = Cluster(5)
    cluster.submit(service(2))
    cluster.run(60)
    cluster.submit(service(2, cpu=600))
    while not any(alloc.job_version == 1 for alloc in cluster.live()):
        cluster.run(1, 1)
    first = next(alloc for alloc in cluster.live() if alloc.job_version == 1)
    cluster.drain(first.node_id, deadline_ns=3600 * SECOND)
    for _ in range(120):
        cluster.run(1, 1)
        well = [a for a in cluster.live() if a.deployment_status is not None and a.deployment_status.healthy]
        assert well, "nobody serves"
    assert {(alloc.job_version, alloc.node_id == first.node_id) for alloc in cluster.live()} == {(1, False)}
