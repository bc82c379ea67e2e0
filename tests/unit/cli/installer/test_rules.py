"""The installer's decisions."""

import pytest

from daemon.cli.installer.rules import Outcome, Release, Start, Unit, downgrade_risk


def judge(*observations, every_s=6):
    """The outcome after the last observation, each "STATE INVOCATION [job]"."""
    start = Start("old")
    units = [Unit(state, invocation, bool(job)) for state, invocation, *job in map(str.split, observations)]
    *earlier, last = (start.observe(unit, at * every_s) for at, unit in enumerate(units))
    assert not any(earlier)
    return last


def test_slowness_is_no_failure():
    stopping = ("active old job", "active old job", "deactivating old job", "inactive old job")
    assert judge(*stopping, *["activating a job"] * 9, "active a", "active a", every_s=3600) is Outcome.UP


def test_one_failed_start_is_forgiven():
    assert judge("activating a", "active b", "active b", "active b") is Outcome.UP


def test_crashes_soon_after_readiness_are_a_failure():
    assert judge("active a", "active a", "active b", "active b", "activating c") is Outcome.FAILED


def test_a_unit_that_is_not_restarted():
    assert judge("failed old job", "failed a") is Outcome.FAILED
    assert judge("activating a", "inactive a") is Outcome.STOPPED


def test_the_output_of_systemctl():
    shown = "MainPID=7\nExecStart={ path=/e ; argv[]=/e agent }\nActiveState=active\nJob=\nInvocationID=a\n"
    assert Unit.parse(shown) == Unit("active", "a", False, 7, "/e")


@pytest.mark.parametrize(("version", "is_risky"), [("0.9.0", True), ("0.10.0", False), ("1.0.0", False)])
def test_unknown_formats_are_judged_by_the_version(version, is_risky):
    assert bool(downgrade_risk(Release("0.10.0"), Release(version, formats={}))) is is_risky
