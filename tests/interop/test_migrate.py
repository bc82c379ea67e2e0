"""`encamp migrate` moves the jobs and variables of a real Nomad, and they run."""

import json

import pytest

from tests.interop.real_nomad import NOMAD, needs_nomad, nomad_agent
from tests.support.harness import wait_for

pytestmark = [pytest.mark.long, needs_nomad]

PORT = 'network {\n  port "http" {}\n}\n'
SECRET = """template {
  destination = "secrets/env"
  env         = true
  data        = "WORD={{ with nomadVar \\"nomad/jobs/secret\\" }}{{ .word }}{{ end }}"
}"""
HOOK = 'task "first" {\n  driver = "raw_exec"\n  config { command = "/bin/true" }\n  lifecycle { hook = "prestart" }\n}'
CHECKED = """service {
  port     = "http"
  provider = "nomad"
  check {
    type     = "tcp"
    interval = "10s"
    timeout  = "2s"
  }
}"""
#: id -> more of the job, of its group, of its task.
JOBS = {
    "plain": ("", "count = 2", ""),
    "offered": ("", PORT + 'service {\n  name = "web"\n  port = "http"\n  provider = "nomad"\n}', ""),
    "secret": ('namespace = "team"', "", SECRET),
    "canary": ("update {\n  canary = 1\n  auto_revert = true\n}", "scaling { max = 3 }", ""),
    "everywhere": ('type = "system"', "", ""),
    "once": ('type = "batch"', "", 'kill_signal = "SIGINT"'),
    "nightly": ('type = "batch"\nperiodic { crons = ["0 3 1 1 *"] }', "", ""),
    "asked": ('type = "batch"\nparameterized { meta_optional = ["a"] }', "", ""),
    "hooked": ("", HOOK, "restart { attempts = 5 }"),
    "checked": ("", PORT, CHECKED),
    "picky": (
        'constraint {\n  attribute = "${attr.kernel.name}"\n  value = "linux"\n}',
        'spread { attribute = "${node.datacenter}" }',
        "",
    ),
}


def job_file(id_):
    config = 'config {\n  command = "/bin/sh"\n  args = ["-c", "echo $WORD; exec sleep 600"]\n}'
    job, group, task = JOBS[id_]
    task = f'task "t" {{\ndriver = "raw_exec"\n{config}\nresources {{\ncpu = 20\nmemory = 32\n}}\n{task}\n}}'
    return f'job "{id_}" {{\n{job}\ngroup "g" {{\n{group}\n{task}\n}}\n}}\n'


@pytest.fixture
def source():
    with nomad_agent():
        yield


@pytest.mark.parametrize("agent", ["acl"], indirect=True)
def test_varied_jobs_are_moved_and_run(source, agent, client):
    token = json.loads(client("nomad", "acl", "bootstrap", "-json", NOMAD_ADDR=NOMAD, NOMAD_TOKEN=""))[
        "SecretID"
    ]

    def nomad(*words):
        return client("nomad", *words, NOMAD_ADDR=NOMAD, NOMAD_TOKEN=token)

    nomad("namespace", "apply", "team")
    nomad("node", "pool", "apply", agent.job('node_pool "gpu" {}', "pool.hcl"))
    nomad("acl", "policy", "apply", "reader", agent.job('namespace "*" { policy = "read" }', "policy.hcl"))
    nomad("var", "put", "-namespace", "team", "nomad/jobs/secret", "word=moved")
    for id_ in JOBS:
        nomad("job", "run", "-detach", agent.job(job_file(id_)))

    def migrate(*options):
        done = agent.run("migrate", "-from", NOMAD, "-from-token", token, "-json", *options, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return [row["Outcome"] for row in json.loads(done.stdout)]

    assert migrate("-dry-run").count("to copy") == migrate().count("copied") == len(JOBS) + 4
    assert "copied" not in migrate() and not agent.allocs("plain")
    for id_ in JOBS:
        scope = ("-namespace", "team" if id_ == "secret" else "default")
        assert agent.run("job", "inspect", *scope, "-hcl", id_).stdout.strip() == job_file(id_).strip()
        agent.run("job", "start", *scope, "-detach", id_)
    assert "NomadOnly" not in agent.run("job", "plan", agent.job(job_file("offered")), check=False).stdout
    agent.run("job", "periodic", "force", "-detach", "nightly")
    agent.run("job", "dispatch", "-detach", "asked")

    def running():
        found = agent.run(
            "operator",
            "api",
            "-address",
            f"http://{agent.http}",
            "-token",
            agent.token,
            "/v1/allocations?namespace=*",
        ).stdout
        return {
            each["JobID"].partition("/")[0] for each in json.loads(found) if each["ClientStatus"] == "running"
        }

    wait_for("all jobs to run", lambda: running() == set(JOBS), 120, running)
    wait_for(
        "the variable", lambda: "moved" in agent.run("job", "logs", "-namespace", "team", "secret").stdout
    )
