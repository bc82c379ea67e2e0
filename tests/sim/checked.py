"""Runs a seed in a test."""

from tests.sim.plan import PLANS
from tests.sim.run import run_seed


def check(seed, plan="cluster"):
    report = run_seed(seed, PLANS[plan])
    again = f"make sim SEED={seed} PLAN={plan}"
    assert not report.violations, f"seed {seed}: {report.violations}; its story: {again}"
    return report
