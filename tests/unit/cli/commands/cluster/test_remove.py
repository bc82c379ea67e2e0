"""Which changes of a job's health `cluster remove` blames on the removal."""

import pytest

from daemon.cli.commands.cluster.remove import _is_worse
from daemon.model.summary import GroupSummary
from tests.support.cli.records import make_stub


def stub(health, running):
    return make_stub(health=health, job_summary={"g": GroupSummary(running=running)})


@pytest.mark.parametrize(
    ("before", "after", "is_worse"),
    [
        (("healthy", 2), ("healthy", 2), False),
        (("healthy", 2), ("degraded", 2), True),
        (("degraded", 2), ("healthy", 3), False),
        (("degraded", 2), ("degraded", 2), False),
        (("degraded", 2), ("degraded", 1), True),
        (("degraded", 2), ("restarting", 2), True),
        (("degraded", 2), ("unhealthy", 2), True),
        (("restarting", 1), ("failed", 0), False),
        (("restarting", 1), ("blocked", 0), True),
        (("unhealthy", 1), ("failed", 0), False),
    ],
)
def test_a_job_is_compared_with_its_health_before(before, after, is_worse):
    assert _is_worse(stub(*before), stub(*after)) == is_worse
