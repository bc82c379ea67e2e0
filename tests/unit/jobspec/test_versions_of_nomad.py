"""A constraint on Nomad's version can never hold, and says so."""

import pytest

from daemon.jobspec.rules.constraints import check_constraints
from daemon.jobspec.rules.problem import Report
from daemon.model.policies import Constraint


@pytest.mark.parametrize(
    ("wanted", "warnings"), [(">= 1.7", 1), ("~> 1.11.0", 1), (">= 0.3.0", 0), (">= 0.1.2", 0)]
)
def test_a_version_of_nomad_gets_a_warning(wanted, warnings):
    report = Report()
    check_constraints(
        [Constraint(l_target="${attr.nomad.version}", operand="version", r_target=wanted)],
        report,
        in_task=False,
    )
    assert len(report.problems) == warnings
