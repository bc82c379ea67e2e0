"""`job restart` ends the delays of a job whose cause of failure has been repaired."""

import json

import pytest

from tests.support.harness import wait_for
from tests.support.jobs import service

LONG_RESTART_DELAY = 'restart {\n delay = "10m"\n interval = "1h"\n}'
LONG_RESCHEDULE_DELAY = 'restart { attempts = 0 }\nreschedule { delay = "30m" }'
SIDECAR = """
task "sidecar" {
  driver = "raw_exec"
  lifecycle {
    hook    = "poststart"
    sidecar = true
  }
  config {
    command = "/bin/sh"
    args    = %s
  }
}"""


def needing(file):
    return json.dumps(["-c", f"test -e {file} && exec sleep 300"])


def crashing(file, count=1):
    return service(args=needing(file), group=LONG_RESTART_DELAY, count=count)


def all_crashing(file):
    return crashing(file, count=3)


def failed(file):
    return service(args=needing(file), group=LONG_RESCHEDULE_DELAY)


def crashing_sidecar(file):
    return service(group=LONG_RESTART_DELAY + SIDECAR % needing(file))


@pytest.mark.parametrize("job", [crashing, all_crashing, failed, crashing_sidecar])
def test_the_command_that_job_why_names_starts_the_job(dev_agent, tmp_path, job):
    agent, dependency = dev_agent, tmp_path / "dependency"
    agent.run("job", "run", "-detach", agent.job(job(dependency)))

    def why():
        return agent.run("job", "why", "web", check=False)

    wait_for("the advice", lambda: "`encamp job restart web`" in why().stdout, detail=lambda: why().stdout)
    wait_for("all to be down", lambda: ": 0 of" in why().stdout, detail=lambda: why().stdout)
    dependency.touch()
    assert "restarted" in agent.run("job", "restart", "-timeout", "20s", "web", limit_s=90).stdout
    assert "missing" not in why().stdout
    agent.run("job", "stop", "-purge", "web")
