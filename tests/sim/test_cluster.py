"""A few short runs of whole clusters. The banks of seeds are in tests/system/test_simulated_*.py."""

import pytest

from tests.sim.checked import check

pytestmark = pytest.mark.timeout(600)


@pytest.mark.parametrize("name", ["dependencies", "tokens_short", "alerts_short"])
def test_a_cluster_survives(name):
    check(0, name)


@pytest.mark.thorough
def test_overlapping_operations_keep_the_guarantees():
    assert check(1, "mixed_alone").operations > 5


@pytest.mark.long
@pytest.mark.parametrize("seed", [26026, 26106, 26189, 26272, 27244, 28390, 28610, 28867, 28888])
def test_rare_overlaps_that_have_shown_faults(seed):
    check(seed, "mixed")
