"""The guide for teams is followed on a real agent, and a team's token is enough for its everyday commands."""

import json
import re
import shlex

import pytest

from tests.support.harness import ROOT, Agent, wait_for
from tests.support.jobs import service

STEP = re.compile(r"(.*?)^```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


@pytest.fixture
def agent(tmp_path):
    made = Agent(tmp_path, "acl { enabled = true }")
    try:
        yield made.start()
    finally:
        made.clean_up()


def typed(agent, line, variables):
    """A line of the page. Its few shell constructs are interpreted here, so that commands can use the fork server."""
    line, _, code = line.partition("# exits with ")
    if assigned := re.fullmatch(r"(\w+)=\$\((.*) \| awk '/\^Secret ID/ { print \$4 }'\)", line):
        shown = typed(agent, assigned[2], variables)
        variables[assigned[1]] = next(
            each for each in shown.splitlines() if each.startswith("Secret ID")
        ).split()[3]
        return ""
    stdin = None
    if piped := re.fullmatch(r"sed 's/(\w+)/(\w+)/' (\S+) \| (.*)", line):
        stdin, line = (agent.directory / piped[3]).read_text().replace(piped[1], piped[2]), piped[4]
    program, *words = shlex.split(re.sub(r"\$(\w+)", lambda found: variables[found[1]], line))
    done = agent.run(*words, check=False, stdin=stdin)
    assert (program, done.returncode) == ("encamp", int(code or 0)), done
    assert "arning" not in done.stderr, done
    return done.stdout + done.stderr


def test_the_guide_works_as_written(agent):
    variables, output = {}, ""
    for before, language, block in STEP.findall((ROOT / "docs/manual/teams.md").read_text()):
        if language == "hcl" and (named := re.findall(r"`([\w.-]+\.hcl)`", before)):
            (agent.directory / named[-1]).write_text(block)
        elif language == "shell":
            output = "".join(typed(agent, line, variables) for line in block.splitlines())
        elif language == "text":
            assert block.strip() in output
    assert len(variables) == 3 and not [each for each in variables.values() if each in agent.log.read_text()]
    for name, capability, code in (
        ("shop-db", "mount-readwrite", 0),
        ("data-db", "mount-readonly", 2),
        ("", "host-volume-delete", 0),
    ):
        line = f"encamp acl check -token $ALICE -namespace shop {capability} {name} # exits with {code}"
        typed(agent, line, variables)


def test_a_rule_for_its_namespace_is_enough_for_a_team(agent):
    rules = 'namespace "shop" {\npolicy = "write"\ncapabilities = ["alloc-node-exec"]\n}'
    agent.run("namespace", "apply", "shop")
    agent.run("acl", "policy", "apply", "shop", "-", stdin=rules)
    token = json.loads(agent.run("acl", "token", "create", "-policy", "shop", "-json").stdout)

    def run(line, **more):
        first, second, *rest = shlex.split(line)
        return agent.run(
            first, second, "-token", token["SecretID"], "-namespace", "shop", *rest, **more
        ).stdout

    run("job run -", stdin=service("web", command="/bin/sh", args='["-c", "echo hello; exec sleep 300"]'))
    [alloc] = [each["ID"] for each in json.loads(run("job allocs -json web"))]
    wait_for("its output", lambda: "hello" in run("job logs web"))
    assert run(f"alloc exec {alloc} /bin/echo inside") == "inside\n"
    for line in (
        "job status web",
        "job why web",
        f"alloc status {alloc}",
        f"alloc fs {alloc}",
        "deployment list",
    ):
        assert run(line)
    run("job stop -yes -purge web")


def test_deleting_a_policy_names_the_roles_that_still_list_it(agent):
    agent.run("acl", "policy", "apply", "nodes", "-", stdin='node { policy = "read" }')
    agent.run("acl", "role", "create", "-name", "ops", "-policy", "nodes")
    assert "still list it: role ops" in agent.run("acl", "policy", "delete", "nodes").stderr
    agent.run("acl", "role", "update", "-description", "Operators", "ops")
