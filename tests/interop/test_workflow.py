"""The workflow for GitHub Actions, which cannot run here."""

import re
import subprocess

from tests import ROOT
from tests.interop.conftest import installed

WORKFLOW = ROOT / ".github/workflows/ci.yml"


def test_actionlint_accepts_it():
    done = subprocess.run([installed("actionlint"), WORKFLOW], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_it_calls_only_targets_of_the_makefile():
    called = set(re.findall(r"run: .*\bmake ([a-z-]+)", WORKFLOW.read_text()))
    offered = set(re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE))
    assert {"demo", "test", "test-laptop", "release"} <= called <= offered
