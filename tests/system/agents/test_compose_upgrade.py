"""This version's command gives servers of the last release only Compose jobs that they understand."""

import subprocess
import sys

import pytest

from daemon.model.levels import LEVEL
from tests.released.sources import unpack
from tests.support.compose_projects import one
from tests.support.harness import environment, wait_for


@pytest.mark.parametrize(("level", "edition"), [(3, None), (4, "2"), (5, "2"), (6, "2")])
def test_the_edition_follows_the_servers_even_if_the_token_may_only_submit(
    make_agent, real_executable, tmp_path, level, edition
):
    # without a node, no container starts
    agent = make_agent("server { enabled = true }\nacl { enabled = true }", dev=False)
    if level < LEVEL:
        released = unpack(tmp_path / "released", level) or pytest.skip("this clone has no history")
        agent.prefix = ("env", f"PYTHONPATH={released}")
    agent.start(wait=False)
    wait_for("a leader", lambda: not agent.run("job", "status", check=False).returncode, detail=agent.tail)
    wait_for("ACLs", lambda: not agent.run("acl", "bootstrap", check=False).returncode, detail=agent.tail)
    agent.run(
        "acl", "policy", "apply", "deploy", agent.job('namespace "default" { capabilities = ["submit-job"] }')
    )
    token = agent.json("acl", "token", "create", "-policy", "deploy", "-json")["SecretID"]
    assert agent.run("server", "members", "-token", token, check=False).returncode
    for version in (0, 1):
        file = agent.job(one(f"user: '{version}'\nports: [80]\nrestart: on-failure"), "compose.yaml")
        agent.run("job", "run", "-detach", "-token", token, "-name", "app", file)
        job = agent.json("job", "inspect", "app")["Job"]
        assert (job["Version"], (job["Meta"] or {}).get("compose_edition")) == (version, edition)


def test_the_released_command_cannot_take_a_project_out_of_edition_3(make_agent, real_executable, tmp_path):
    released = unpack(tmp_path / "released", 5) or pytest.skip("this clone has no history")
    agent = make_agent("server { enabled = true }", dev=False)
    agent.start(wait=False)
    wait_for("a leader", lambda: not agent.run("job", "status", check=False).returncode, detail=agent.tail)
    run = ("job", "run", "-detach", "-name", "app")

    def edition():
        return agent.json("job", "inspect", "app")["Job"]["Meta"]["compose_edition"]

    third = agent.job(one("user: a", "x-encamp: {edition: 3}"), "compose.yaml")
    wait_for("the feature level", lambda: not agent.run(*run, third, check=False).returncode)
    unnamed = agent.job(one("user: b"), "compose.yaml")
    refused = subprocess.run(
        [sys.executable, "-m", "daemon.cli.main", *run, unnamed],
        env=environment() | {"PYTHONPATH": str(released), "ENCAMP_ADDR": f"ipc://{agent.socket}"},
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert refused.returncode == 1 and "upgrade the command" in refused.stderr
    agent.run(*run, unnamed)
    assert edition() == "3"
    agent.run(*run, agent.job(one("user: b", "x-encamp: {edition: 2}"), "compose.yaml"))
    assert edition() == "2"
