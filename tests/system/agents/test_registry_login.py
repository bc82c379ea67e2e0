"""`encamp registry login`, with a real engine and a real registry that wants a password."""

import base64
import json

import pytest

from tests.support.engine import docker_engine
from tests.support.leaks import files_with
from tests.system.plugins.docker_driver.conftest import client
from tests.system.plugins.docker_driver.test_images import PASSWORD, USER, registry

__all__ = ["client", "docker_engine", "registry"]
pytestmark = [pytest.mark.docker]

JOB = """
job "app" {
  namespace = "%s"
  group "app" {
    reschedule {
      attempts  = 0
      unlimited = false
    }
    update { min_healthy_time = "0s" }
    task "app" {
      driver       = "docker"
      kill_timeout = "1s"
      config {
        image = "%s"
        args  = ["sleep", "999"]
        %s
      }
    }
  }
}
"""


def test_a_namespace_pulls_with_its_login_and_no_other_gets_its_image(make_agent, docker_engine, registry):
    plugin = f'plugin "docker" {{\n config {{\n endpoint = "{docker_engine}"\n }}\n}}\n'
    agent = make_agent("server { enabled = true }\nclient { enabled = true }\n" + plugin, dev=False).start()
    image = registry.push()
    login = ("registry", "login", "-username", USER, registry.address)
    assert "-password-stdin" in agent.run(*login, stdin=PASSWORD, check=False).stderr
    agent.run(*login[:2], "-password-stdin", *login[2:], stdin=f"{PASSWORD}\n")
    assert f"{registry.address}  default    {USER}" in agent.run("registry", "list").stdout
    agent.run("job", "run", agent.job(JOB % ("default", image, 'network_mode = "none"')), limit_s=60)

    # an update of a Compose project lets the node pull first
    for version in (image, registry.push()):
        service = {"image": version, "command": "sleep 999", "network_mode": "host", "stop_signal": "SIGKILL"}
        file = agent.job(json.dumps({"name": "shop", "services": {"app": service}}), "compose.yaml")
        agent.run("job", "run", file, limit_s=60)

    agent.run("namespace", "apply", agent.job('name = "team"\nrestricted = true', "team.hcl"))
    refused = agent.run(
        "job", "run", agent.job(JOB % ("team", image, 'network_mode = "none"')), check=False, limit_s=60
    )
    assert refused.returncode == 1 and "encamp registry login" in refused.stdout + refused.stderr

    agent.run("operator", "snapshot", "save", str(agent.directory / "backup.snap"))
    pair = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
    assert files_with(agent.directory, PASSWORD, pair) == []
    for job_id in ("app", "shop"):
        agent.run("job", "stop", "-purge", job_id, limit_s=60)
