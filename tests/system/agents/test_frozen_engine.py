"""A container engine that hangs reports no exits, so its silence proves nothing."""

import os
import signal
from contextlib import closing, contextmanager

import pytest

from tests.support.engine import api, private_engine
from tests.support.harness import wait_for
from tests.support.images import BUSYBOX

__all__ = ["private_engine"]
pytestmark = [pytest.mark.docker, pytest.mark.root]

JOB = """
job "idle" {
  group "idle" {
    update { min_healthy_time = "1s" }
    restart { delay = "%s" }
    task "sleep" {
      driver = "docker"
      config {
        image = "%s"
        init  = true
        args  = ["sleep", "999"]
      }
    }
  }
}
"""
PROJECT = """
name: project
services:
  sleep:
    image: %s
    pull_policy: never
    network_mode: host
    init: true
    command: sleep %d
"""


@pytest.fixture
def agent(private_engine, make_agent):
    agent = make_agent(
        f'plugin "docker" {{\n config {{ endpoint = "{private_engine.endpoint}" }}\n}}'
    ).start()
    agent.run("job", "run", agent.job(JOB % ("2s", BUSYBOX)), limit_s=90)
    return agent


def test_a_container_that_has_died_meanwhile_does_not_become_healthy(private_engine, agent):
    with closing(api(private_engine.endpoint)) as client:
        [container] = client.containers()
        pid = client.inspect_container(container)["State"]["Pid"]
    # an update in place, after which the health is judged again
    update = agent.job(JOB % ("1s", BUSYBOX))
    private_engine.signal(signal.SIGSTOP)
    try:
        os.kill(pid, signal.SIGKILL)
        assert agent.run("job", "run", "-timeout", "4s", update, check=False).returncode != 0
    finally:
        private_engine.signal(signal.SIGCONT)


@contextmanager
def known_to_hang(engine, agent):
    engine.signal(signal.SIGSTOP)
    try:
        wait_for(
            "the doubt",
            lambda: "may not be working" in agent.run("job", "why", "idle", check=False).stdout,
            90,
        )
        yield
    finally:
        engine.signal(signal.SIGCONT)


def test_an_unchanged_job_is_not_up_while_its_engine_hangs(private_engine, agent):
    with known_to_hang(private_engine, agent):
        done = agent.run("job", "run", "-timeout", "3s", agent.job(JOB % ("2s", BUSYBOX)), check=False)
    assert done.returncode == 1
    _, verdict = done.stdout.split("is not healthy after")
    assert "driver docker is unhealthy" in verdict


@pytest.mark.long
def test_the_update_of_a_compose_project_does_not_wait_for_the_engine(private_engine, agent, tmp_path):
    project = tmp_path / "compose.yaml"
    project.write_text(PROJECT % (BUSYBOX, 998))
    agent.run("job", "run", str(project), limit_s=90)
    with known_to_hang(private_engine, agent):
        project.write_text(PROJECT % ("absent:1", 998))
        new_image = agent.run("job", "run", str(project), check=False, limit_s=30)
        project.write_text(PROJECT % (BUSYBOX, 999))
        same_image = agent.run("job", "run", str(project), check=False, limit_s=30)
    assert new_image.returncode == 1, new_image.stdout + new_image.stderr
    assert "was not updated" in new_image.stderr
    assert "driver docker is unhealthy" in new_image.stderr
    # the node keeps a pinned image, so this update only has to wait
    assert same_image.returncode == 2
    assert "driver docker is unhealthy" in same_image.stdout

    def is_updated():
        with closing(api(private_engine.endpoint)) as client:
            commands = [container["Command"] for container in client.containers()]
        return len(commands) == 2 and all(command.endswith("sleep 999") for command in commands)

    wait_for("the update", is_updated, 90)
