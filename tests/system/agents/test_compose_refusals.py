"""A Compose project that is refused has changed nothing, and its refusal says all that is missing."""

import json
import re

import pytest

from tests.support.banks import bank
from tests.support.harness import ROOT
from tests.system.agents.test_compose_mounts import IDLE, Project
from tests.system.docs.test_compose_page import (
    agent,
    make_agent,
    private_engine,
    private_runtime_directory,
    pytestmark,
)

__all__ = ["agent", "make_agent", "private_engine", "private_runtime_directory", "pytestmark"]


@pytest.fixture
def project(agent, private_engine, tmp_path):
    """It has a volume, a secret and a private value, in a restricted namespace of a cluster with ACLs."""
    agent.stop()
    agent.config.write_text(agent.config.read_text() + "acl { enabled = true }\n")
    agent.start()
    agent.run("acl", "bootstrap")
    agent.run("namespace", "apply", "-", stdin='name = "shop"\nrestricted = false')
    project = Project(agent, private_engine, tmp_path / "shop", ())
    (project.folder / "password").write_text("hunter2")
    (project.folder / ".env").write_text("KEY=1")
    service = IDLE | {"volumes": ["data:/data"], "secrets": ["password"], "env_file": ".env"}
    whole = {
        "name": "shop-blog",
        "services": {"app": service},
        "volumes": {"data": {}},
        "secrets": {"password": {"file": "password"}},
    }
    (project.folder / "compose.yaml").write_text(json.dumps(whole))
    return project


def run_with(project, rules, *options, command=("job", "run")):
    agent = project.agent
    agent.run("acl", "policy", "apply", "ci", "-", stdin=rules)
    token = agent.json("acl", "token", "create", "-policy", "ci", "-json")["SecretID"]
    words = (*command, "-token", token, "-namespace", "shop", *options, str(project.folder))
    return agent.run(*words, check=False, limit_s=120)


def test_one_refusal_names_all_missing_rights_and_its_policy_is_enough(project):
    refused = run_with(project, 'namespace "shop" { capabilities = ["register-job"] }')
    missing, _, rules = refused.stderr.partition("(`encamp help teams`):\n")
    for words in (
        "read-job",
        "host-volume-read",
        "host-volume-create",
    ):
        assert words in missing
    assert 'mount-readwrite for the volume "shop-blog-data"' in missing and "register-job" not in missing
    assert project.agent.json("volume", "list", "-namespace", "shop", "-json") == []
    accepted = run_with(project, rules)
    assert accepted.returncode == 0, accepted.stdout + accepted.stderr
    # what exists unchanged needs no right to write it
    fewer = rules.replace(', "host-volume-create"', "")
    assert fewer != rules and run_with(project, fewer).returncode == 0
    project.agent.run("job", "stop", "-namespace", "shop", "-purge", "shop-blog")


def test_the_policy_of_the_manual_lets_a_ci_system_deploy_a_project(project):
    page = (ROOT / "docs/manual/teams.md").read_text()
    [rules] = re.findall(r"(?s)`shop-ci.policy.hcl`:\n\n```hcl\n(.*?)```", page)
    for number, command in enumerate([("deploy",), ("job", "run")]):
        (project.folder / ".env").write_text(f"KEY={number}")
        # each run has a new token
        done = run_with(project, rules, "-mine", "KEY", command=command)
        assert done.returncode == 0, done.stdout + done.stderr
    project.agent.run("job", "stop", "-namespace", "shop", "-purge", "shop-blog")


@pytest.mark.parametrize("may_plan", bank([False], [True]))
def test_a_second_copy_that_is_refused_for_its_route_creates_no_volume(project, may_plan):
    file = project.folder / "compose.yaml"
    whole = json.loads(file.read_text())
    whole["services"]["app"]["x-encamp"] = {"route": {"host": "shop.example.com", "port": 80, "tls": "none"}}
    file.write_text(json.dumps(whole))
    capabilities = ["register-job", "read-job", "host-volume-create", *["plan-job"] * may_plan]
    rules = f"""
    namespace "shop" {{
      capabilities = {json.dumps(capabilities)}
    }}
    host_volume "*" {{ policy = "write" }}
    """
    assert run_with(project, rules, "-detach").returncode == 0
    refused = run_with(project, rules, "-name", "staging")
    assert refused.returncode == 1 and "shop.example.com" in refused.stderr
    volumes = project.agent.json("volume", "list", "-namespace", "shop", "-json")
    assert [volume["Name"] for volume in volumes if "staging" in volume["Name"]] == []
    project.agent.run("job", "stop", "-namespace", "shop", "-purge", "shop-blog")
