"""Whole clusters from seeds: the bank, the scenarios and the replay."""

import os
import subprocess
import sys

import pytest

from tests import ROOT
from tests.sim.checked import check
from tests.sim.plan import PLANS
from tests.sim.run import run_seed
from tests.sim.scenarios import SCENARIOS
from tests.support.banks import bank

pytestmark = pytest.mark.timeout(600)

#: seeds of whole clusters; among them those that found something once.
BANK = bank([3], [0, 2, 12, 16])


@pytest.mark.parametrize("seed", BANK)
def test_a_cluster_keeps_its_promises(seed):
    report = check(seed)
    assert report.virtual_s >= 120 and report.faults == 20 and report.operations == 200


@pytest.mark.parametrize("name", ["catalog", "multiregion", "quotas_short", "csi_short"])
def test_a_cluster_survives(name):
    check(0, name)


@pytest.mark.long
def test_a_step_whose_count_is_lowered_while_it_runs_still_completes():
    check(9897118, "dependencies")


@pytest.mark.long
def test_a_lost_controller_of_a_failed_deployment_is_replaced():
    check(6836652, "csi_short")


@pytest.mark.long
@pytest.mark.parametrize("seed", range(1, 4))
@pytest.mark.parametrize("name", SCENARIOS)
def test_a_cluster_survives_more(name, seed):
    check(seed, name)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(100, 200))
def test_a_cluster_keeps_its_promises_for_longer(seed):
    check(seed)


@pytest.mark.parametrize("plan", bank(["short"], ["mixed"]))
def test_a_seed_replays_in_another_process(plan):
    """The last line is the digest of all that happened."""

    def run(hash_seed):
        done = subprocess.run(
            [sys.executable, "-m", "tests.sim", "--seed", "5", "--plan", plan, "--quiet"],
            env=os.environ | {"PYTHONHASHSEED": hash_seed},
            cwd=ROOT,
            capture_output=True,
            text=True,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.splitlines()[-1]

    # this process has another hash seed
    assert run("1") == run_seed(5, PLANS[plan]).digest
