"""Simulated clusters that lose servers and nodes. They use the CPU that the other system tests leave idle."""

import pytest

from tests.sim.checked import check
from tests.sim.plan import LIGHT

pytestmark = pytest.mark.timeout(600)


@pytest.mark.parametrize(
    "name",
    [
        *(f"{name}_light" for name in LIGHT if name != "data_on_the_move"),
        "mass_loss",
        "late_returns",
        "moving_volumes",
        "rebalancing",
        "ingress",
    ],
)
def test_a_cluster_survives(name):
    check(0, name)


@pytest.mark.long
@pytest.mark.parametrize("name", [*LIGHT, "data_on_the_move_light"])
def test_a_cluster_survives_under_full_load(name):
    check(0, name)


@pytest.mark.parametrize(
    "name", ["servers_part_often", "servers_fall_silent", "a_majority_returns", "slow_restarts"]
)
def test_no_healthy_node_goes_down_when(name):
    check(0, name)
