"""Fixtures of the tests against other people's programs, which contrib/dev/interop-tools installs."""

import os
import re
import subprocess
from contextlib import ExitStack, nullcontext
from pathlib import Path

import psutil
import pytest

from tests.support.agent_fixtures import make_agent, private_runtime_directory
from tests.support.harness import wait_for
from tests.support.own_network import own_network

__all__ = ["make_agent", "private_runtime_directory"]


@pytest.fixture(autouse=True)
def loopback_only():
    """The programs are configured to use loopback only. Where it can, a network namespace enforces that."""
    with own_network() if os.geteuid() == 0 else nullcontext():
        yield


@pytest.fixture
def agent(make_agent):
    """A development agent; `http` is the host and port of its HTTP API."""
    agent = make_agent("telemetry {\n  prometheus_metrics = true\n}").start()
    agent.http = re.findall(r"HTTP is answered at http://([\d.:]+)", agent.log.read_text())[-1]
    return agent


class Program:
    """A running program that listens on one port."""

    def __init__(self, process, log):
        self._process = process
        self.log = log.read_text
        self.url = f"http://127.0.0.1:{wait_for('its port', self._port, detail=self.log)}"

    def _port(self):
        assert self._process.poll() is None, self.log()
        sockets = psutil.Process(self._process.pid).net_connections("tcp")
        return next((each.laddr.port for each in sockets if each.status == psutil.CONN_LISTEN), 0)


@pytest.fixture
def start(tmp_path):
    """Starts an installed program, which is killed at the end of the test."""
    if "ENCAMP_TEST_CACHE" not in os.environ:
        pytest.fail("run these tests with `make test-interop`, which installs their programs", pytrace=False)
    with ExitStack() as cleaning:

        def start(name, *arguments):
            executable = Path(os.environ["ENCAMP_TEST_CACHE"], "interop/bin", name)
            log = tmp_path / f"{name}.log"
            with log.open("wb") as output:
                # without this user's environment and configuration files
                process = subprocess.Popen(
                    [executable, *arguments],
                    env={"HOME": str(tmp_path), "CHECKPOINT_DISABLE": "1"}, cwd=tmp_path, stdout=output, stderr=output,
                )  # fmt: skip
            cleaning.enter_context(process)
            cleaning.callback(process.kill)
            return Program(process, log)

        yield start
