"""Whole clusters from seeds: the bank, the scenarios, the replay, and the deliberate bugs that must be caught."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from tests import ROOT
from tests.sim.bugs import BUGS
from tests.sim.plan import PLANS
from tests.sim.run import run_seed
from tests.sim.scenarios import SCENARIOS

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

#: seeds of whole clusters; among them those that found something once.
BANK = (0, 2, 3, 12, 16)
#: caught by one of their first seeds, in seconds.
QUICKLY_CAUGHT = (
    "unlist an instance whose check was edited",
    "offer the instances of unreachable nodes",
    "answer from a state that lags",
    "skip an fsync",
    "keep changes of tags to oneself",
    "crash in the runner of an allocation",
    "no re-check of a plan",
    "apply by the machine's own clock",
    "take a copy for a new write",
    "count by the wall clock",
    "give up all nodes at once",
    "stay longer with each server that fails",
    "stay with a server that hangs",
    "count silence at once after an outage",
    "take the first page for all of the data",
)


def check(seed, plan="cluster"):
    report = run_seed(seed, PLANS[plan])
    again = f"make sim SEED={seed} PLAN={plan}"
    assert not report.violations, f"seed {seed}: {report.violations}; its story: {again}"
    return report


@pytest.mark.parametrize("seed", BANK)
def test_a_cluster_keeps_its_promises(seed):
    report = check(seed)
    assert report.virtual_s >= 120 and report.faults == 20 and report.operations == 200


@pytest.mark.parametrize(
    "name",
    [
        "lost_quorum",
        "rolling_restart",
        "clock_jumps",
        "late_copies",
        "mass_loss",
        "data_on_the_move",
        "catalog",
    ],
)
def test_a_cluster_survives(name):
    check(0, name)


@pytest.mark.parametrize("name", ["servers_part_often", "servers_fall_silent", "a_majority_returns"])
def test_no_healthy_node_goes_down_when(name):
    check(0, name)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(1, 4))
@pytest.mark.parametrize("name", SCENARIOS)
def test_a_cluster_survives_more(name, seed):
    check(seed, name)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(100, 200))
def test_a_cluster_keeps_its_promises_for_longer(seed):
    check(seed)


def test_a_seed_replays_in_another_process():
    """The last line is the digest of all that happened."""

    def run(hash_seed):
        done = subprocess.run(
            [sys.executable, "-m", "tests.sim", "--seed", "5", "--plan", "short", "--quiet"],
            env=os.environ | {"PYTHONHASHSEED": hash_seed},
            cwd=ROOT,
            capture_output=True,
            text=True,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.splitlines()[-1]

    assert run("1") == run("2") == run_seed(5, PLANS["short"]).digest


def caught_by(name):
    bug = BUGS[name]
    for seed in range(bug.seeds):
        report = run_seed(seed, PLANS[bug.plan], bug=name)
        if any(bug.says in violation for violation in report.violations):
            return seed
    return None


@pytest.mark.parametrize("name", QUICKLY_CAUGHT)
def test_a_deliberate_bug_is_caught(name):
    assert caught_by(name) is not None


@pytest.mark.long
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("name", [name for name in BUGS if name not in QUICKLY_CAUGHT])
def test_a_rarer_deliberate_bug_is_caught(name):
    assert caught_by(name) is not None, f"{BUGS[name].seeds} seeds did not find it"
