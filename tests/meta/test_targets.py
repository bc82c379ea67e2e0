"""Every test is run by exactly one of the targets that CI calls."""

from __future__ import annotations

import re
import subprocess

import pytest

from tests import ROOT
from tests.conftest import TARGETS


def test_every_test_file_is_in_a_folder_with_a_target():
    folders = {path.relative_to(ROOT / "tests").parts[0] for path in ROOT.glob("tests/**/test_*.py")}
    assert folders <= set(TARGETS)


@pytest.mark.parametrize("target", sorted(set(TARGETS.values())))
def test_a_target_runs_its_folders_and_ci_calls_it(target):
    recipe = subprocess.run(
        ["make", "--dry-run", target], cwd=ROOT, capture_output=True, text=True, check=True
    )
    named = re.findall(r"(?<= )tests/(\w+)(?=\s)", recipe.stdout)
    assert sorted(named) == sorted(folder for folder in TARGETS if TARGETS[folder] == target)
    assert target in re.findall(r"^ *make (\S+)", (ROOT / ".ci/run").read_text(), re.MULTILINE)
