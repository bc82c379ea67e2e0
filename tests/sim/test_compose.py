"""Releases of a Compose project on a whole cluster, in which each deadline passes, also while a machine fails."""

import pytest

from tests.sim.checked import check
from tests.sim.compose import troubles
from tests.sim.compose.failures import FAILURES, lost_node, new_leader, no_failure, restarted_agent
from tests.sim.compose.scenario import seed_of
from tests.sim.compose.troubles import TROUBLES
from tests.support.banks import sample

pytestmark = pytest.mark.timeout(600)

QUICK = [troubles.busy_worker]
OTHERS = [trouble.tell for trouble in TROUBLES if trouble.tell not in QUICK]


@pytest.mark.parametrize("trouble", sample(QUICK, OTHERS))
def test_a_release_ends_as_the_manual_says(trouble):
    check(seed_of(trouble, no_failure), "compose_alone")


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("trouble", "failure"),
    [
        (troubles.busy_worker, new_leader),
        (troubles.crashes_on_probation, new_leader),
        (troubles.stuck_worker, restarted_agent),
        (troubles.never_healthy, lost_node),
    ],
)
def test_a_release_ends_although_a_machine_fails(trouble, failure):
    assert check(seed_of(trouble, failure), "compose_alone").faults == 1


@pytest.mark.long
@pytest.mark.parametrize("failure", FAILURES)
@pytest.mark.parametrize("trouble", QUICK + OTHERS)
def test_a_release_ends_with_three_servers(trouble, failure):
    check(seed_of(trouble, failure), "compose")
