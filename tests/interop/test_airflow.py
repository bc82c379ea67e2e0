"""One DAG has the same outcome with Nomad and with encamp, with the policy and the settings of the manual."""

import configparser
import json
import os
import re
import subprocess
import uuid
from pathlib import Path

import pytest

from tests import ROOT
from tests.interop.api_tour import BATCH, NO_RESCHEDULING, Api, job_file
from tests.interop.conftest import cache
from tests.interop.real_nomad import NO_ENGINES, NODE, NOMAD, needs_nomad, nomad_agent

pytestmark = [pytest.mark.long, needs_nomad, pytest.mark.timeout(900)]

MANUAL = (ROOT / "docs/manual/api-clients.md").read_text().partition("## Airflow")[2]
#: the settings with which `cluster init` protects the API.
PROTECTED = """
acl {
  enabled       = true
  require_token = true
}
tls { auto = true }
"""
#: a word that the task prints is not in its job file, which Airflow logs too.
JOBS = {
    "works": ("echo half$((1))way >&2; echo $((6 * 7))", "memory = 32"),
    "fails": ("echo no$((1))input >&2; exit 3", "memory = 32"),
    "absent": ("true", "memory = 32"),
    "huge": ("true", "memory = 9000000"),
    "daily": ("echo $NOMAD_ALLOC_ID", "memory = 32"),
}
DAG = """
import json, os
from airflow.providers.nomad.operators.job import NomadJobOperator
from airflow.providers.nomad.operators.task import NomadTaskOperator
from airflow.sdk import DAG, task

def record(name, outcome):
    with open(os.path.join(os.environ["AIRFLOW_HOME"], name + ".outcome"), "w") as file:
        json.dump(outcome, file)

def failed(context):
    record(context["ti"].task_id, {"error": str(context["exception"])})

@task
def follows(result):
    record("works", {"result": result})

@task
def compares(first, second):
    record("daily", [first, second])

with DAG("reports", default_args={"on_failure_callback": failed}):
    follows(NomadJobOperator(task_id="works", template_path="works.nomad.hcl").output)
    NomadJobOperator(task_id="fails", template_path="fails.nomad.hcl")
    NomadJobOperator(task_id="absent", template_path="absent.nomad.hcl")
    NomadJobOperator(task_id="huge", template_path="huge.nomad.hcl")
    monday, tuesday = (NomadTaskOperator(task_id=day, template_path="daily.nomad.hcl") for day in ("mon", "tue"))
    monday >> tuesday
    compares(monday.output, tuesday.output)
"""


def from_manual(language):
    return re.search(rf"```{language}\n(.*?)```", MANUAL, re.DOTALL)[1]


@pytest.fixture(scope="module")
def airflow():
    """The installation needs the network, so it must come before a test enters its network namespace."""
    prefix = cache() / "airflow"
    subprocess.run([ROOT / "contrib/dev/install-airflow", prefix], check=True)
    return prefix / "bin/airflow"


@pytest.fixture(params=["nomad", "encamp"])
def cluster(request, make_agent, tmp_path):
    """Its API with a management token, and the settings that Airflow needs for it."""
    if request.param == "nomad":
        with nomad_agent(NODE):
            api = Api(NOMAD)
            api.token = api("PUT acl/bootstrap")["SecretID"]
            yield api, {"agent_secure": "false"}
        return
    agent = make_agent(PROTECTED + NO_ENGINES)
    # the provider knows no other port
    agent.config.write_text(agent.config.read_text().replace("http = 0", "http = 4646"))
    agent.start()
    authority = tmp_path / "ca.pem"
    authority.write_text(agent.run("cluster", "ca").stdout)
    api = Api("https://127.0.0.1:4646", authority=str(authority))
    api.token = agent.json("acl", "bootstrap", "-json")["SecretID"]
    yield api, {"agent_verify": str(authority)}


def write_home(home, provider_settings):
    (home / "dags").mkdir(parents=True)
    (home / "dags/reports.py").write_text(DAG)
    once = "restart { attempts = 0 }\n" + NO_RESCHEDULING
    for name, (script, resources) in JOBS.items():
        # like a container whose image cannot be pulled, it fails before it has any output
        task = 'artifact { source = "http://127.0.0.1:1/absent" }' if name == "absent" else ""
        text = job_file(name, script, job=BATCH, group=once, task=task, resources=resources)
        (home / f"dags/{name}.nomad.hcl").write_text(text)
    settings = configparser.ConfigParser()
    settings.read_string(from_manual("ini"))
    quick = {"operator_poll_delay": "1", "alloc_pending_timeout": "3", "runner_log_dir": str(home)}
    settings["nomad_provider"].update({"agent_host": "127.0.0.1"} | quick | provider_settings)
    settings["core"] = {"load_examples": "false"}
    settings["usage_data_collection"] = {"enabled": "false"}
    settings["metrics"] = {"statsd_on": "false", "otel_on": "false"}
    settings["traces"] = {"otel_on": "false"}
    with (home / "airflow.cfg").open("w") as file:
        settings.write(file)


def run_dag(airflow, home):
    """Returns Airflow's log."""
    env = {"AIRFLOW_HOME": str(home), "HOME": str(home), "PATH": os.defpath, "DO_NOT_TRACK": "1"}
    options = {
        "env": env,
        "stdout": subprocess.PIPE,
        "stderr": subprocess.STDOUT,
        "text": True,
        "timeout": 400,
    }
    created = subprocess.run([airflow, "db", "migrate"], check=False, **options)
    assert created.returncode == 0, created.stdout
    return subprocess.run([airflow, "dags", "test", "reports"], check=False, **options).stdout


def test_the_operator_gets_output_result_and_failure_and_gives_up(airflow, cluster, tmp_path):
    api, settings = cluster
    api("PUT namespace", body={"Name": "data"})
    api("PUT acl/policy/{}", "airflow", body={"Name": "airflow", "Rules": from_manual("hcl")})
    token = api("PUT acl/token", body={"Name": "airflow", "Type": "client", "Policies": ["airflow"]})
    home = tmp_path / "airflow"
    write_home(home, settings | {"agent_token": token["SecretID"]})

    log = run_dag(airflow, home)

    outcomes = {file.stem: json.loads(file.read_text()) for file in Path(home).glob("*.outcome")}
    assert outcomes.keys() == JOBS.keys(), log[-9000:]
    assert outcomes["works"] == {"result": "42"}
    # the manual's operator runs the same file again
    assert len({uuid.UUID(alloc_id) for alloc_id in outcomes["daily"]}) == 2
    for job, line in (("works", "42"), ("works", "half1way"), ("fails", "no1input")):
        assert re.search(rf"\[job: {job}\]\[alloc: \S+\] {line}\b", log)
    assert "Exit Code: 3" in outcomes["fails"]["error"]
    assert "error" in outcomes["absent"]
    assert "Job huge got killed due to error" in outcomes["huge"]["error"]
    assert "{'memory': 1}" in outcomes["huge"]["error"]
    assert api("GET job/{}", "huge", namespace="data")["Stop"]
