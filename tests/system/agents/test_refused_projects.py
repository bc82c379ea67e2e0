"""A Compose project that the servers refuse leaves nothing behind, and its plan says so."""

from tests.support.harness import wait_for
from tests.support.jobs import service

POLICY = """
namespace "default" {
  policy       = "write"
  capabilities = ["host-volume-create", "host-volume-read"]
  variables {
    path "*" { capabilities = ["read", "write", "list"] }
  }
}
host_volume "shop-*" { policy = "write" }
"""
PROJECT = """
services:
  app:
    image: app:1
    volumes: [data:/data]
    secrets: [word]
    x-encamp: {route: {host: %s, port: 80}}
volumes: {data: {}}
secrets: {word: {file: word.txt}}
"""
ROUTE = 'network {\n port "http" {}\n}\nservice {\n name = "web"\n port = "http"\n route { host = "taken.test" }\n}'
VOLUME = 'volume "data" {\n type = "host"\n source = "theirs"\n}'


def test_nothing_is_created_before_the_job_is_admitted(make_agent):
    agent = make_agent("acl { enabled = true }")
    agent.start()
    wait_for("ACLs", lambda: not agent.run("acl", "bootstrap", check=False).returncode, detail=agent.tail)
    agent.run("acl", "policy", "apply", "shop", agent.job(POLICY))
    token = agent.json("acl", "token", "create", "-policy", "shop", "-json")["SecretID"]
    agent.run("job", "run", "-detach", agent.job(service(count=0, group=ROUTE)))
    agent.job("hush", "word.txt")

    def job(verb, name, host, *options):
        file = agent.job(PROJECT % host, "compose.yaml")
        return agent.run("job", verb, "-token", token, "-name", name, *options, file, check=False)

    for name, host, options, reason in [
        ("blog", "free.test", [], "blog-data"),
        ("shop", "taken.test", [], "taken.test"),
        ("shop", "free.test", ["-check-index", "7"], "Enforcing job modify index 7: job does not exist"),
    ]:
        refused = job("run", name, host, "-detach", *options)
        assert refused.returncode == 1 and reason in refused.stderr, refused
        assert not agent.json("volume", "status", "-json")
        assert not agent.json("var", "list", "-out", "json")
    assert "`job run` would fail" in job("plan", "blog", "free.test").stderr
    plan = agent.run("job", "plan", "-token", token, agent.job(service("db", group=VOLUME)), check=False)
    assert "would be refused" in plan.stderr and "theirs" in plan.stderr, plan

    # the check needs no right that the submission does not need
    only_submits = 'namespace "default" { capabilities = ["register-job"] }'
    agent.run("acl", "policy", "apply", "shop", agent.job(only_submits))
    file = agent.job("services: {app: {image: app}}", "compose.yaml")
    agent.run("job", "run", "-token", token, "-name", "plain", "-detach", "-check-index", "0", file)
