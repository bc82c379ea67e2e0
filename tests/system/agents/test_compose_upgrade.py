"""This version's command gives servers of the last release only Compose jobs that they understand."""

import pytest

from tests.released.sources import COMMITS, unpack
from tests.support.compose_projects import one
from tests.support.harness import wait_for


@pytest.mark.parametrize(("level", "edition"), [(3, None), (4, "2"), (5, "2"), (6, "2")])
def test_the_edition_follows_the_servers_even_if_the_token_may_only_submit(
    make_agent, real_executable, tmp_path, level, edition
):
    # without a node, no container starts
    agent = make_agent("server { enabled = true }\nacl { enabled = true }", dev=False)
    if level in COMMITS:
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
