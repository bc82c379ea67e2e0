"""Fixtures of the tests against other people's programs, which contrib/dev/interop-tools installs."""

import os
import re
import subprocess
from contextlib import ExitStack, nullcontext
from pathlib import Path

import psutil
import pytest

from tests.support.agent_fixtures import make_agent, private_runtime_directory
from tests.support.browser import chromium
from tests.support.harness import wait_for
from tests.support.own_network import own_network

__all__ = ["make_agent", "private_runtime_directory"]


@pytest.fixture(autouse=True)
def loopback_only():
    """The programs are configured to use loopback only. Where it can, a network namespace enforces that."""
    with own_network() if os.geteuid() == 0 else nullcontext():
        yield


@pytest.fixture
def agent(make_agent, request):
    """A development agent; `http` is the host and port of its HTTP API. With the parameter "acl", it has ACLs, and
    `token` is a management token."""
    has_acls = getattr(request, "param", "") == "acl"
    agent = make_agent(
        f"telemetry {{\n  prometheus_metrics = true\n}}\nacl {{ enabled = {str(has_acls).lower()} }}"
    ).start()
    agent.token = agent.json("acl", "bootstrap", "-json")["SecretID"] if has_acls else ""
    agent.http = re.findall(r"HTTP API listening on http://([\d.:]+)", agent.log.read_text())[-1]
    return agent


def cache():
    if "ENCAMP_TEST_CACHE" not in os.environ:
        pytest.fail("run these tests with `make test-interop`, which installs their programs", pytrace=False)
    return Path(os.environ["ENCAMP_TEST_CACHE"])


def installed(name):
    prefix = cache() / "interop"
    return next(each for each in (prefix / "venv/bin" / name, prefix / "bin" / name) if each.exists())


@pytest.fixture
def client(agent, tmp_path):
    """Runs an installed program against the agent, checks its exit code, and returns its output."""

    def run(name, *arguments, code=0, limit_s=120, with_errors=False, **more):
        env = {"HOME": str(tmp_path), "PATH": os.defpath, "LANG": "C.UTF-8", "CHECKPOINT_DISABLE": "1"}
        env |= {"NOMAD_ADDR": f"http://{agent.http}", "NOMAD_TOKEN": agent.token, **more}
        done = subprocess.run(
            [installed(name), *arguments],
            env=env, cwd=tmp_path, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=limit_s,
            check=False,
        )  # fmt: skip
        assert done.returncode == code, f"{arguments}: {done.stdout}\n{done.stderr}\n{agent.tail()}"
        return done.stdout + (done.stderr if code or with_errors else "")

    return run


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
    with ExitStack() as cleaning:

        def start(name, *arguments):
            log = tmp_path / f"{name}.log"
            with log.open("wb") as output:
                # without this user's environment and configuration files
                process = subprocess.Popen(
                    [installed(name), *arguments],
                    env={"HOME": str(tmp_path), "CHECKPOINT_DISABLE": "1"}, cwd=tmp_path, stdout=output, stderr=output,
                )  # fmt: skip
            cleaning.enter_context(process)
            cleaning.callback(process.kill)
            return Program(process, log)

        yield start


@pytest.fixture
def page(loopback_only):
    """A tab. The test fails if a script throws, opens an alert, or violates the content security policy."""
    from playwright.sync_api import expect

    expect.set_options(timeout=30_000)
    problems = []
    with chromium() as browser:
        # the certificate of a cluster from `cluster init` comes from its own CA
        page = browser.new_page(ignore_https_errors=True)
        page.on("pageerror", lambda error: problems.append(error.stack))
        page.on("dialog", lambda dialog: (problems.append(dialog.message), dialog.dismiss()))
        page.on(
            "console",
            lambda said: re.search("Security Policy|Trusted", said.text) and problems.append(said.text),
        )
        page.expect = expect
        yield page
    assert not problems
