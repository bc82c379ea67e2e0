"""One DAG has the same outcome with Nomad and with encamp, with the policy and the settings of the manual. Another
one uses encamp's Python client."""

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
from tests.support.client_kit import ProtectedAgent, build_client, https_authority, manual_blocks, write_files

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

MANUAL = (ROOT / "docs/manual/api-clients.md").read_text().partition("## Airflow")[2]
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


@pytest.fixture(scope="module")
def airflow_with_client(airflow, tmp_path_factory):
    _, wheel = build_client(tmp_path_factory.mktemp("client"))
    pip = airflow.with_name("pip")
    # without --no-deps, pip could hide a conflict by changing Airflow's packages
    subprocess.run([pip, "install", "--quiet", "--no-deps", "--force-reinstall", wheel], check=True)
    return airflow


@pytest.fixture(params=["nomad", "encamp"])
def cluster(request, make_agent, tmp_path):
    """Its API with a management token, and the settings that Airflow needs for it."""
    if request.param == "nomad":
        with nomad_agent(NODE):
            api = Api(NOMAD)
            api.token = api("PUT acl/bootstrap")["SecretID"]
            yield api, {"agent_secure": "false"}
        return
    agent = make_agent(ProtectedAgent.CONFIG + NO_ENGINES)
    # the provider knows no other port
    agent.config.write_text(agent.config.read_text().replace("http = 0", "http = 4646"))
    agent.start()
    authority = tmp_path / "ca.pem"
    authority.write_text(https_authority(agent))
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
    write_settings(home, settings)


def write_settings(home, settings):
    settings["core"] = {"load_examples": "false"}
    settings["usage_data_collection"] = {"enabled": "false"}
    settings["metrics"] = {"statsd_on": "false", "otel_on": "false"}
    settings["traces"] = {"otel_on": "false"}
    with (home / "airflow.cfg").open("w") as file:
        settings.write(file)


def run_dag(airflow, home, dag="reports", **variables):
    """Returns Airflow's log."""
    env = {"AIRFLOW_HOME": str(home), "HOME": str(home), "PATH": os.defpath, "DO_NOT_TRACK": "1"}
    options = {
        "env": env | variables,
        "stdout": subprocess.PIPE,
        "stderr": subprocess.STDOUT,
        "text": True,
        "timeout": 400,
    }
    created = subprocess.run([airflow, "db", "migrate"], check=False, **options)
    assert created.returncode == 0, created.stdout
    return subprocess.run([airflow, "dags", "test", dag], check=False, **options).stdout


@needs_nomad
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


@pytest.mark.root
@pytest.mark.runc
def test_the_python_client_runs_in_a_task_of_airflow(airflow_with_client, make_agent, tmp_path):
    subprocess.run([airflow_with_client.with_name("pip"), "check"], check=True)
    # encamp's own wheel would replace this package of Airflow's
    subprocess.run(
        [airflow_with_client.with_name("python"), "-I", "-c", "from daemon import DaemonContext"], check=True
    )
    cluster = ProtectedAgent(make_agent(ProtectedAgent.CONFIG + NO_ENGINES).start())
    script = "import pathlib, sys\npath = pathlib.Path(sys.argv[1])\n"
    script += "pathlib.Path('results', path.name).write_text(str(2 * int(path.read_text())))\n"
    folder = tmp_path / "photos"
    write_files({"main.py": script, "inputs/a": "1", "inputs/b": "2"}, folder)
    home = tmp_path / "airflow"
    write_files({"dags/photos.py": manual_blocks("python")[1].replace("/srv/photos", str(folder))}, home)
    write_settings(home, configparser.ConfigParser())

    log = run_dag(airflow_with_client, home, "photos", XDG_CONFIG_HOME=str(cluster.config_home))
    assert "Returned value was: 2" in log, log[-9000:]
    assert {path.name: path.read_text() for path in (folder / "results").iterdir()} == {"a": "2", "b": "4"}

    write_files({"inputs/c": "three"}, folder)
    log = run_dag(airflow_with_client, home, "photos", XDG_CONFIG_HOME=str(cluster.config_home))
    assert re.search(r"JobFailed: .*2 of 3 succeeded, 1 failed", log), log[-9000:]
    assert "invalid literal for int() with base 10: 'three'" in log
