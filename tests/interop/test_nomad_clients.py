"""Nomad's command, python-nomad and Ansible do their everyday work, without and with ACLs."""

import json
import re
from functools import partial

import pytest

from tests.interop.conftest import installed
from tests.support.harness import wait_for

pytestmark = [pytest.mark.long, pytest.mark.parametrize("agent", ["open", "acl"], indirect=True)]

WEB = """
variable "word" { default = "one" }
job "web" {
  update {
    canary           = 1
    min_healthy_time = "200ms"
  }
  group "g" {
    network {
      port "http" {}
    }
    service {
      name     = "web"
      port     = "http"
      provider = "nomad"
    }
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "echo ${var.word}; echo kept > local/file; exec sleep 600"]
      }
      action "greet" {
        command = "/bin/echo"
        args    = ["hello"]
      }
    }
  }
}
"""
REPORT = """
job "report" {
  type = "batch"
  parameterized { meta_required = ["who"] }
  group "g" {
    task "t" {
      driver = "raw_exec"
      config { command = "/bin/true" }
    }
  }
}
"""
PYTHON = """
import nomad, os, sys, time
api = nomad.Nomad(address=os.environ["NOMAD_ADDR"], token=os.environ["NOMAD_TOKEN"] or None)
job = api.jobs.parse(open(sys.argv[1]).read())
assert api.job.plan_job("web", {"Job": job}, diff=True)["Diff"]["Type"] == "Added"
evaluation = api.job.register_job("web", {"Job": job})["EvalID"]
while not any(each["ClientStatus"] == "running" for each in api.evaluation.get_allocations(evaluation)):
    time.sleep(0.1)
[alloc] = api.job.get_allocations("web")
assert "web" in api.jobs and api.node.get_node(alloc["NodeID"])["Status"] == "ready"
assert api.allocation.get_allocation(alloc["ID"])["Job"]["ID"] == "web"
while not (text := api.client.stream_logs.stream(alloc["ID"], "t", "stdout", plain=True)):
    time.sleep(0.1)
api.variable.create_variable("a/b", {"Items": {"k": "v"}})
print(text.strip(), api.variable.get_variable("a/b")["Items"]["k"])
api.job.deregister_job("web", purge=True)
assert "web" not in api.jobs
"""


@pytest.fixture
def nomad(client):
    return partial(client, "nomad")


def test_a_service_is_deployed_inspected_updated_and_stopped(agent, nomad):
    file = agent.job(WEB)
    assert "validation successful" in nomad("job", "validate", file)
    assert "(1 create)" in nomad("job", "plan", file, code=1)
    assert re.search(r"Status += successful", nomad("job", "run", file))
    assert re.search(r"g +0 +0 +1 ", nomad("job", "status", "web"))
    # what it has read, it can submit without a change
    agent.job(nomad("job", "inspect", "web"), "read.json")
    nomad("job", "plan", "-json", str(agent.directory / "read.json"))
    nomad("job", "plan", file)

    [alloc] = (each["ID"][:8] for each in agent.running("web"))
    assert re.search(r"\*http +yes +127\.0\.0\.1:\d+", nomad("alloc", "status", alloc))
    assert nomad("alloc", "logs", alloc) == "one\n"
    assert nomad("alloc", "fs", alloc, "t/local/file") == "kept\n"
    assert nomad("alloc", "exec", "-i=false", alloc, "/bin/sh", "-c", "echo in; exit 3", code=3) == "in\n"
    assert nomad("action", "-job", "web", "-group", "g", "-task", "t", "-i=false", "greet") == "hello\n"
    assert alloc in nomad("service", "info", "web") and alloc in nomad("node", "status", "-self")

    nomad("job", "run", "-detach", "-var", "word=two", file)
    wait_for("a healthy canary", lambda: re.search(r"g +false +1 +1 +1 +1 ", nomad("job", "status", "web")))
    nomad("job", "promote", "web")
    wait_for(
        "the end of the deployment", lambda: "running" not in nomad("deployment", "list").split("Status")[1]
    )
    assert "echo two" in nomad("job", "history", "-p", "web")
    nomad("job", "revert", "web", "0")
    nomad("job", "scale", "web", "2")
    assert len(agent.running("web")) >= 2
    nomad("job", "stop", "web")
    nomad("job", "start", "-detach", "web")
    nomad("job", "stop", "-purge", "web")
    assert "No running jobs" in nomad("job", "status")


def test_the_cluster_is_operated(agent, nomad):
    nomad("job", "run", agent.job(REPORT))
    assert "report/dispatch-" in nomad("job", "dispatch", "-meta", "who=me", "report")
    assert "job-register" in nomad("eval", "list")
    nomad("namespace", "apply", "team")
    nomad("var", "put", "-namespace", "team", "a/b", "k=v")
    assert nomad("var", "get", "-namespace", "team", "-item", "k", "a/b") == "v"
    nomad("var", "purge", "-namespace", "team", "a/b")
    assert "alive" in nomad("server", "members")
    assert "Drain complete" in nomad("node", "drain", "-self", "-enable", "-yes")
    nomad("node", "eligibility", "-self", "-enable")
    if not agent.token:
        assert "ACL support disabled" in nomad("acl", "policy", "list", code=1)
        return
    nomad(
        "acl", "policy", "apply", "reader", agent.job('namespace "default" { policy = "read" }', "reader.hcl")
    )
    secret = json.loads(nomad("acl", "token", "create", "-json", "-policy", "reader"))["SecretID"]
    assert "report" in nomad("job", "status", NOMAD_TOKEN=secret)
    assert "Permission denied" in nomad("job", "stop", "-yes", "report", code=1, NOMAD_TOKEN=secret)


def test_python_nomad(agent, client):
    assert client("python", agent.job(PYTHON, "script.py"), agent.job(WEB)) == "one v\n"


def test_ansible_changes_a_job_only_when_it_differs(agent, client):
    host, port = agent.http.split(":")
    common = {"host": host, "port": int(port), "use_ssl": False, "timeout": 60, "token": agent.token or None}

    def step(changed, **arguments):
        task = {"community.general.nomad_job": common | arguments, "register": "done"}
        return task | {"failed_when": f"done.failed | default(false) or done.changed != {changed}"}

    steps = [
        step(True, state="present", content="{{ lookup('file', file) }}"),
        step(False, state="present", content="{{ lookup('file', file) }}"),
        step(True, state="absent", name="web"),
        step(True, state="present", name="web", force_start=True),
    ]
    variables = {"file": agent.job(WEB), "ansible_python_interpreter": str(installed("python"))}
    play = [{"hosts": "localhost", "gather_facts": False, "vars": variables, "tasks": steps}]
    client("ansible-playbook", agent.job(json.dumps(play), "play.yml"), limit_s=240)
    wait_for("the job to run again", lambda: agent.running("web"))
