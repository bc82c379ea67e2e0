"""Each of these benchmarks runs at a tiny size and says what it counts. No figure is judged."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.banks import bank
from tests.support.harness import ROOT, environment


@pytest.mark.parametrize(
    ("name", "scale"),
    [
        *bank(
            [("small", "0.002"), ("full", "0.01"), ("grid", "0.05")],
            [("c1m", "0.002"), ("start", "0.2"), ("list", "0.001")],
        ),
        pytest.param("batch", "0.002", marks=[pytest.mark.root, pytest.mark.runc, pytest.mark.long]),
    ],
)
def test_a_workload_runs_small(tmp_path: Path, name: str, scale: str) -> None:
    out = tmp_path / "figures.json"
    command = [sys.executable, "-m", "tests.meta.bench", "--name", name, "--scale", scale, "--out", str(out)]
    done = subprocess.run(
        command, cwd=ROOT, env=environment(), capture_output=True, text=True, timeout=110, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    first = json.loads(out.read_text())[0]
    assert first["name"] == name and first["value"] > 0 and first["includes"]
