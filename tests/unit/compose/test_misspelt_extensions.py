"""A key that is nearly `x-encamp` gets a warning, and other extensions get none."""

import pytest

from daemon.jobspec.diagnostics import render
from tests.support.compose_projects import read

SLIPS = ["x-encmap", "x-Encamp", "x-ENCAMP", "x-encam", "x-encampp", "x-incamp"]


@pytest.mark.parametrize("key", [*SLIPS, "x-encamp", "x-encamp-defaults", "x-env", "x-common"])
@pytest.mark.parametrize("text", ["%s: {}\nservices: {a: {image: a}}", "services: {a: {image: a, %s: {}}}"])
def test_only_a_slip_gets_a_warning(tmp_path, text, key):
    result = read(tmp_path, text % key)
    assert result.job is not None
    assert (f'the key "{key}" is ignored' in render(result.warnings)) == (key in SLIPS)
