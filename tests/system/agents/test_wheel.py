"""The wheel, built and installed into a clean environment, runs jobs from there, also with the example plugins."""

import json
import os
import subprocess
import sys
import venv
from pathlib import Path
from typing import Any

import pytest

from tests.support.harness import ROOT, wait_for
from tests.support.jobs import service

# CI installs the package too, in test_service_page.py
pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]


def test_the_wheel_runs_jobs_and_plugins(tmp_path: Path) -> None:
    sources = tmp_path / "sources"
    subprocess.run(["git", "clone", "-q", str(ROOT), str(sources)], check=True)
    wheels = tmp_path / "wheels"
    build = [sys.executable, "-m", "build", "--wheel", "--outdir", str(wheels), str(sources)]
    subprocess.run(build, check=True, capture_output=True, timeout=300)
    [wheel] = wheels.glob("*.whl")
    names = subprocess.run(
        [sys.executable, "-m", "zipfile", "-l", str(wheel)], capture_output=True, text=True, check=True
    )
    assert "tests/" not in names.stdout and "contrib/" not in names.stdout

    clean = tmp_path / "clean"
    venv.create(clean)
    python = clean / "bin" / "python"
    examples = [sources / "contrib/example-driver", sources / "contrib/example-fingerprinter"]
    pip = [sys.executable, "-m", "pip", "--python", python]
    subprocess.run(
        [*pip, "install", "-q", "--no-compile", wheel, *examples, "pytest"],
        check=True,
        capture_output=True,
        timeout=300,
    )

    environment = {k: v for k, v in os.environ.items() if not k.startswith(("ENCAMP_", "PYTHON", "PYTEST"))}
    data = tmp_path / "data"
    config = tmp_path / "agent.hcl"
    config.write_text(f'data_dir = "{data}"\nports {{\n  rpc = 0\n}}\n')
    encamp = str(clean / "bin" / "encamp")
    log = (tmp_path / "log").open("wb")
    agent = subprocess.Popen(
        [encamp, "agent", "-dev", "-config", str(config)],
        stdout=log,
        stderr=log,
        env=environment,
        cwd=tmp_path,
    )
    log.close()

    def run(*words: str | Path) -> subprocess.CompletedProcess[str]:
        """A command, in a directory without sources."""
        return subprocess.run(
            [encamp, *map(str, words)],
            env={**environment, "ENCAMP_ADDR": f"ipc://{data}/agent.sock"},
            capture_output=True,
            text=True,
            check=False,
            cwd=tmp_path,
            timeout=60,
        )

    def node() -> Any:
        assert agent.poll() is None, (tmp_path / "log").read_text()
        done = run("node", "status", "-json")
        rows = json.loads(done.stdout) if done.returncode == 0 else []
        return next((row for row in rows if row["Status"] == "ready"), None)

    assert run("help", "compatibility").stdout.startswith("# "), "the manual is missing"
    try:
        # it was installed without bytecode, so its first start compiles every module that it imports
        found = wait_for("the agent", node, 180)
        job = tmp_path / "job.hcl"
        job.write_text(service("packed"))
        assert found["Drivers"]["bubble"]["Healthy"], found["Drivers"]["bubble"]
        for file in (
            job,
            sources / "contrib/example-driver/bubble.nomad.hcl",
            sources / "contrib/example-fingerprinter/mains.nomad.hcl",
        ):
            done = run("job", "run", file)
            assert done.returncode == 0, done.stdout + done.stderr
        assert run("job", "logs", "bubble").stdout.strip().endswith("safe")
        assert run("plugin", "doctor").returncode == 0
    finally:
        agent.terminate()
        agent.wait(30)
    # without --basetemp, pytest deletes the temporary files of earlier runs as it exits, which can take minutes
    options = ["-q", "-p", "no:cacheprovider", "-c", os.devnull, "--basetemp", tmp_path / "tests"]
    tests = subprocess.run(
        [python, "-m", "pytest", *options, *examples],
        env=environment,
        capture_output=True,
        text=True,
        check=False,
        timeout=200,
        cwd=tmp_path,
    )
    assert tests.returncode == 0, tests.stdout
