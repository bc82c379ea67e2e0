"""The decisions for a series of loads, one every 5 s."""

import random
from itertools import groupby

import pytest

from daemon.model.job import TaskGroup
from daemon.model.scheduling.scaling import ScalingPolicy, ScalingTarget
from daemon.server.controllers.autoscaling.rules import Facts, Metric, Scaler

LIMITS = ScalingPolicy(min=2, max=30, encamp_target=ScalingTarget(cpu=50))


def counts(count, loads, step_s=5):
    """A load is in instances; a negative one is incomplete. Returns each count with the number of its decisions."""
    scaler, found = Scaler(), []
    for number, load in enumerate(loads):
        metrics = Metric("cpu", 50, 50 * abs(load), count), Metric("memory", 50, 1, count)
        group = TaskGroup(name="g", count=count, scaling=LIMITS)
        count = scaler.decide(group, Facts(metrics, "missing" * (load < 0)), number * step_s).count
        found.append(count)
    return [(each, len(list(run))) for each, run in groupby(found)]


def test_up_at_once_and_down_to_the_highest_of_five_minutes():
    assert counts(2, [2.1, 7.5, 99, 5, *[0] * 61]) == [(2, 1), (8, 1), (30, 60), (5, 1), (2, 2)]


def test_what_is_unknown_can_only_scale_up():
    assert counts(8, [1] * 61) == [(8, 60), (2, 1)]
    assert counts(8, [*[1] * 59, -1] * 3 + [-12]) == [(8, 180), (12, 1)]
    assert counts(8, [1, 1], step_s=600) == [(8, 2)]


@pytest.mark.parametrize("load", [2.0, 2.21, 4.0, 4.4, 5.5, 9.0, 19.9])
def test_a_steady_or_noisy_load_does_not_oscillate_for_an_hour(load):
    assert len(counts(2, [load] * 720)) == 1
    noise = random.Random(load)
    found = counts(2, [load * noise.uniform(0.7, 1.3) for _ in range(720)])
    assert found == sorted(found)
