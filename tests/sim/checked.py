"""Runs a seed in a test."""

from tests.sim.plan import PLANS
from tests.sim.run import run_seed
from tests.sim.verdict import unknown_violations


def check(seed, plan="cluster"):
    """Fails for a broken invariant, and for a violation of a guarantee that is not a known failure."""
    report = run_seed(seed, PLANS[plan])
    unknown = unknown_violations(report)
    assert not unknown, f"seed {seed}: {unknown}; its story: make sim SEED={seed} PLAN={plan}"
    return report
