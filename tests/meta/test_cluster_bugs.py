"""The simulation proves itself: every deliberate bug in a cluster is caught."""

import pytest

from tests.sim.bugs import BUGS
from tests.sim.plan import PLANS
from tests.sim.run import run_seed
from tests.sim.verdict import unknown_violations

pytestmark = pytest.mark.timeout(600)

#: a sample of those that one of their first seeds catches.
QUICKLY_CAUGHT = (
    "unlist an instance whose check was edited",
    "answer from a state that lags",
    "trust the scheduler with a quota",
    "skip an fsync",
    "wait for no restart",
    "revive nothing",
    "crash in the runner of an allocation",
    "no re-check of a plan",
    "stay with a server that hangs",
    "take the first page for all of the data",
    "move without the last copy",
)


def caught_by(name):
    bug = BUGS[name]
    for seed in range(bug.first_seed, bug.first_seed + bug.seeds):
        report = run_seed(seed, PLANS[bug.plan], bug=name)
        if any(bug.says in violation for violation in unknown_violations(report)):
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


def test_each_bug_replaces_something_that_exists():
    assert [name for name, bug in BUGS.items() if not hasattr(bug.owner, bug.name)] == []
