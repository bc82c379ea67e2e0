"""The five guarantees in simulated clusters: each known failure still shows, and no other does."""

import pytest

from tests.sim.checked import check
from tests.sim.verdict import KNOWN, known_faults

pytestmark = pytest.mark.timeout(600)


@pytest.mark.parametrize(("plan", "seed"), sorted({(entry.plan, entry.seed) for entry in KNOWN}))
def test_a_seed_still_shows_its_known_failures(plan, seed):
    listed = {entry.fault for entry in KNOWN if (entry.plan, entry.seed) == (plan, seed)}
    gone = listed - set(known_faults(check(seed, plan)))
    assert not gone, f"if these are fixed, delete them from tests/known_failures.toml: {gone}"


def test_the_replacement_of_a_drained_instance_does_not_make_up_for_an_unhealthy_one():
    check(12, "mixed_alone")


@pytest.mark.long
@pytest.mark.parametrize("seed", range(1000, 1030))
@pytest.mark.parametrize("plan", ["mixed", "mixed_alone"])
def test_overlapping_operations_keep_the_guarantees(plan, seed):
    check(seed, plan)
