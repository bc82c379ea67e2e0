"""What a deployment means for who follows its job."""

from typing import Any

import pytest

from daemon.cli.following.deployment_watch import DeploymentWatch
from daemon.cli.following.judge import Outcome
from daemon.model.enums import DeploymentStatus
from daemon.model.releases.deployment import Deployment, GroupDeployment
from tests.support.cli.records import ALLOC_2, failed

WAITING = GroupDeployment(desired_canaries=2, healthy_allocs=2, desired_total=5)
PLAIN = GroupDeployment(desired_total=3)


def row(*groups: GroupDeployment, **facts: Any) -> Deployment:
    named = {f"g{n}": group for n, group in enumerate(groups)}
    return Deployment(**({"id": "d" * 36, "job_id": "web", "job_version": 1, "task_groups": named} | facts))


@pytest.mark.parametrize(
    ("deployment", "until_healthy", "outcome"),
    [
        (None, False, None),
        (row(PLAIN), False, None),
        (row(WAITING), False, Outcome.PROMOTABLE),
        (row(WAITING), True, None),
        (row(WAITING, PLAIN), False, Outcome.PROMOTABLE),
        (row(WAITING, job_version=7), False, None),
        (row(GroupDeployment(desired_canaries=2, healthy_allocs=1)), False, None),
        (row(GroupDeployment(desired_canaries=2, healthy_allocs=2, promoted=True)), False, None),
        (row(GroupDeployment(desired_canaries=2, healthy_allocs=2, auto_promote=True)), False, None),
        (row(PLAIN, status=DeploymentStatus.FAILED), False, Outcome.FAILED),
        (row(PLAIN, status=DeploymentStatus.CANCELLED), True, Outcome.FAILED),
        (row(PLAIN, status=DeploymentStatus.SUCCESSFUL), False, None),
        (row(PLAIN, status=DeploymentStatus.PAUSED), False, None),
    ],
)
def test_verdicts(deployment: Deployment | None, until_healthy: bool, outcome: Outcome | None) -> None:
    _, verdict = DeploymentWatch("web", 1, until_healthy=until_healthy).step(deployment)
    assert (verdict.outcome if verdict else None) == outcome
    if verdict is not None:
        assert verdict.exit_code == (0 if outcome is Outcome.PROMOTABLE else 1)


def test_news_are_said_once() -> None:
    watch = DeploymentWatch("web", 1)
    first, _ = watch.step(row(PLAIN, status_description="under way"))
    again, _ = watch.step(row(PLAIN, status_description="under way"))
    later, _ = watch.step(row(PLAIN, status=DeploymentStatus.PAUSED, status_description="held"))
    assert "under way" in first[0].text and not again and "paused: held" in later[0].text


def test_whose_deadlines_and_failures_count() -> None:
    watch = DeploymentWatch("web", 1)
    assert watch.ruled(row(PLAIN, WAITING)) == {"g0": 0, "g1": 0} and not watch.ruled(None)
    assert watch.ruled(row(PLAIN, status=DeploymentStatus.PAUSED)) == {"g0": 0}
    assert not watch.ruled(row(PLAIN, status=DeploymentStatus.SUCCESSFUL))
    assert not watch.ruled(row(PLAIN, job_version=4))
    assert row(WAITING).is_promotable and not row(PLAIN).is_promotable


def test_a_rollout_that_failed_says_what_its_allocation_said() -> None:
    older, newer = (
        failed(job_version=1),
        failed(job_version=1, id=ALLOC_2, create_index=99, desired_status="stop"),
    )
    _, verdict = DeploymentWatch("web", 1).step(row(PLAIN, status=DeploymentStatus.FAILED), [newer, older])
    assert verdict is not None
    text = "\n".join(verdict.lines)
    assert f'allocation "{ALLOC_2[:8]}"' in text and "Exit code 3" in text and "alloc logs -stderr" in text
