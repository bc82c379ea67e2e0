"""A cluster gets over an unexpected exception in a controller, but the simulation must fail for it."""

import pytest

from daemon.model.errors import InvariantBroken
from daemon.server.controllers.deployments.controller import DeploymentController
from tests.sim.plan import Plan
from tests.sim.run import run_seed

BRIEF = Plan(servers=1, nodes=1, virtual_s=10.0, faults=0, operations=10, users=1)


@pytest.mark.parametrize("error", [KeyError("planted"), InvariantBroken("planted")])
@pytest.mark.parametrize("method", ["reset", "reconcile", "_observe_deployments", "_judge"])
def test_an_exception_in_a_controller_fails_the_run(monkeypatch, method, error):
    def fail(*arguments):
        raise error

    monkeypatch.setattr(DeploymentController, method, fail)
    assert any("planted" in violation for violation in run_seed(0, BRIEF).violations)
