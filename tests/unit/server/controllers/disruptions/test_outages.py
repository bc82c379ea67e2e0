"""`job plan` says when an update stops all instances of a group, and why."""

import pytest

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.policies import EphemeralDisk, UpdateStrategy
from tests.support.serverkit import make_job

STICKY = EphemeralDisk(size_mb=20, sticky=True)


@pytest.mark.parametrize(
    ("count", "group", "reason"),
    [
        (2, {"update": UpdateStrategy(max_parallel=0)}, "max_parallel = 0 replaces all instances at once"),
        (2, {"update": UpdateStrategy(max_parallel=2)}, "max_parallel = 2 replaces all instances at once"),
        (1, {"ephemeral_disk": STICKY}, "it has only one instance"),
        (
            1,
            {"update": UpdateStrategy(prefer_start_first=True), "ephemeral_disk": STICKY},
            "sticky ephemeral disk",
        ),
    ],
)
async def test_the_plan_names_the_reason(kit, count, group, reason):
    await kit.until("the feature level", lambda: kit.server.context.state.feature_level == LEVEL)
    node = await kit.node(attributes={ATTRIBUTE: str(LEVEL)})
    await kit.run_and_settle(make_job(count=count, group=group))
    for alloc in kit.live("web"):
        await kit.report(node, alloc, ClientStatus.RUNNING, healthy=True)
    changed = make_job(count=count, group=group, task={"env": {"RELEASE": "2"}})
    plan = await kit.call(api.JOB_PLAN, api.JobPlanRequest(job=changed))
    [warning] = [line for line in plan.warnings if "will be unavailable during the update" in line]
    assert reason in warning
    assert "start-first" not in warning, "that order is not possible, or would not help"
