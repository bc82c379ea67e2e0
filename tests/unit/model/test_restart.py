"""When a restart has been carried out, judged by what the node's own state machine reports after each step."""

from itertools import permutations

import pytest

from daemon.model.policies import SECOND, RestartPolicy
from daemon.model.restart import has_restarted
from daemon.model.scheduling.disruption import Grant
from daemon.node.runner import inputs as i
from daemon.node.runner.records import Phase
from daemon.node.runner.specs import Role, TaskSpec
from daemon.node.runner.status import client_update
from tests.unit.node.runner.test_cores import ALLOC, Script

POLICY = RestartPolicy(attempts=3, delay_ns=600 * SECOND, interval_ns=3600 * SECOND)
ROLES = [Role.MAIN, Role.PRESTART_SIDECAR, Role.POSTSTART_SIDECAR]
MOVES = {Phase.STARTING: Script.launched, Phase.RESTARTING: Script.exited, Phase.ENDING: Script.destroyed}


def steps(run, order):
    """Let the driver answer, the earlier task of `order` first. Yields the name of each task before its step."""
    while name := next((name for name in order if run.phase(name) in MOVES), None):
        yield name
        run.now_s += 1
        MOVES[run.phase(name)](run, name)


def restart_after_a_crash(role, crash=Script.over):
    """Restart `web` and `other`, which has crashed. The result tells whether that has been carried out."""
    run = Script(TaskSpec(name="web", policy=POLICY), TaskSpec(name="other", role=role, policy=POLICY))
    run.begin()
    list(steps(run, ["web", "other"]))
    crash(run, "other", 1)
    run.now_s += 1
    grant = Grant.of(client_update(run.core, ALLOC), run.now_s * SECOND)
    run.step(i.RestartTasks(reason="A user requested a restart"))
    return run, lambda: has_restarted(client_update(run.core, ALLOC), grant, "")


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize("order", list(permutations(["web", "other"])), ids="-".join)
@pytest.mark.parametrize("crash", [Script.over, Script.exited], ids=["in its delay", "still being removed"])
def test_a_restart_ends_when_the_crashed_task_runs_too(role, order, crash):
    run, is_over = restart_after_a_crash(role, crash)
    for name in steps(run, order):
        assert not is_over(), f"{name} is {run.phase(name)}"
    assert [run.phase(name) for name in order] == [Phase.RUNNING] * 2
    assert is_over()


@pytest.mark.parametrize("role", ROLES)
def test_a_restart_does_not_wait_out_the_delay_after_a_new_crash(role):
    run, is_over = restart_after_a_crash(role)
    list(steps(run, ["web", "other"]))
    run.over("other", 1)
    assert run.phase("other") is Phase.BACKOFF
    assert is_over()


@pytest.mark.parametrize("role", [Role.MAIN, Role.POSTSTART_SIDECAR])
def test_a_restart_does_not_wait_out_the_delay_after_a_failed_start(role):
    run, is_over = restart_after_a_crash(role)
    next(name for name in steps(run, ["web", "other"]) if name == "other")
    run.task("other", i.LaunchFailed(attempt=2, message="the engine is down", recoverable=True))
    assert is_over()
