"""Compose projects that the last release has deployed with their private values in plain text."""

import json
import subprocess
import sys

import pytest

from tests.released.sources import unpack
from tests.support.banks import bank
from tests.support.harness import environment, wait_for
from tests.system.agents.test_compose_mounts import IDLE, Project
from tests.system.docs.test_compose_page import agent, make_agent, private_engine, private_runtime_directory

__all__ = ["agent", "make_agent", "private_engine", "private_runtime_directory"]

COMMANDS = {"job run": ("job", "run"), "deploy": ("deploy",), "apply": ("apply", "-yes")}


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    return unpack(tmp_path_factory.mktemp("released"), 6) or pytest.skip("this clone has no history")


def run_released(released, agent, *words):
    subprocess.run(
        [sys.executable, "-m", "daemon.cli.main", *words],
        env=environment() | {"PYTHONPATH": str(released), "ENCAMP_ADDR": f"ipc://{agent.socket}"},
        cwd=released,
        check=True,
        timeout=120,
    )


def test_servers_of_the_last_release_get_no_release_from_the_new_command(
    make_agent, real_executable, released
):
    # without a node, no container starts
    agent = make_agent("server { enabled = true }\nacl { enabled = true }", dev=False)
    agent.prefix = ("env", f"PYTHONPATH={released}")
    agent.start(wait=False)
    wait_for("a leader", lambda: not agent.run("job", "status", check=False).returncode, detail=agent.tail)
    wait_for("ACLs", lambda: not agent.run("acl", "bootstrap", check=False).returncode, detail=agent.tail)
    policy = agent.job('namespace "default" { capabilities = ["submit-job"] }')
    agent.run("acl", "policy", "apply", "deploy", policy)
    token = agent.json("acl", "token", "create", "-policy", "deploy", "-json")["SecretID"]
    file = agent.job("services: {app: {image: app, environment: [A=$A]}}", "compose.yaml")
    for command in (("job", "run", "-detach"), ("deploy",)):
        refused = agent.run(*command, "-var", "A=hunter2", "-token", token, "-name", "new", file, check=False)
        assert (
            refused.returncode == 1
            and "nothing was changed" in refused.stderr
            and "upgrade" in refused.stderr
        )
    run_released(released, agent, "job", "run", "-detach", "-var", "A=hunter2", "-name", "old", file)
    assert [job["ID"] for job in agent.json("job", "status", "-json")] == ["old"]
    agent.run("job", "stop", "old")


@pytest.mark.root
@pytest.mark.docker
@pytest.mark.timeout(400)
@pytest.mark.parametrize("command", bank(["apply"], ["job run", "deploy"]))
def test_the_next_submission_encrypts_the_values_and_replaces_nothing(
    agent, private_engine, tmp_path, released, command
):
    project = Project(agent, private_engine, tmp_path / "shop", ["named:/named", "./settings:/settings"])
    (project.folder / ".env").write_text("PASSWORD='hunter2 ${x}'\n")
    (project.folder / "key").write_bytes(b"sesame\xff")
    (project.folder / "conf").write_text("{{ hunter2")
    files = {"secrets": ["key"], "volumes": ["./conf:/conf:ro"]}
    migration = {
        "command": ["sh", "-c", "echo -n ran, >>/n/migrations"],
        "restart": "no",
        "volumes": ["named:/n"],
    }
    after = {"migration": {"condition": "service_completed_successfully", "restart": True}}
    project.others = {
        "migration": IDLE | files | migration | {"env_file": ".env"},
        "web": IDLE | files | {"env_file": ".env", "depends_on": after},
    }
    run_released(released, agent, "job", "run", project.file())
    project.check_and_write("old")
    assert "hunter2" in agent.run("job", "inspect", "shop").stdout
    allocs = {alloc["ID"] for alloc in agent.allocs("shop")}
    started = project.shell("cat /proc/1/stat", "web").split()[21]

    planned = agent.run("job", "plan", str(project.folder), check=False)
    assert "hunter2" not in planned.stdout and "create/destroy" not in planned.stdout
    agent.run(*COMMANDS[command], str(project.folder), limit_s=120)
    job = agent.run("job", "inspect", "shop").stdout
    assert "hunter2" not in job and json.loads(job)["Job"]["Version"] == 1
    assert {alloc["ID"] for alloc in agent.allocs("shop")} == allocs
    assert project.shell("cat /proc/1/stat", "web").split()[21] == started
    assert project.shell("cat /named/migrations") == "ran,"
    project.check_and_write("new")

    agent.run("job", "restart", "-yes", "-group", "web", "shop", limit_s=120)
    assert project.shell('echo -n "$PASSWORD"', "web") == "hunter2 ${x}"
    assert project.shell("head -c6 /run/secrets/key; cat /conf", "web") == "sesame{{ hunter2"
    agent.run("apply", "-check", str(project.folder))
