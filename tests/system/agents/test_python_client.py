"""The Python client against a real agent with TLS and ACLs."""

import json
import os
import pickle
import random
import shutil
import ssl
import subprocess
import sys
from pathlib import Path

import httpx
import pytest
from encamp_client import (
    Client,
    EncampError,
    InvalidInput,
    JobFailed,
    NotFound,
    PermissionDenied,
    Unavailable,
    WaitTimeout,
)

from tests.support.client_kit import CLIENT, ProtectedAgent, manual_blocks, write_files
from tests.support.harness import Agent, wait_for
from tests.support.jobs import service

pytestmark = [
    pytest.mark.runc,
    pytest.mark.root,
    pytest.mark.skipif(shutil.which("runc") is None, reason="needs runc"),
    pytest.mark.xdist_group("python-client"),
]

ONCE = "restart { attempts = 0 }\nreschedule {\n attempts = 0\n unlimited = false\n}"
SMALL = {"memory": 64, "cpu": 0.1}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, fork_server):
    agent = Agent(tmp_path_factory.mktemp("agent"), ProtectedAgent.CONFIG)
    try:
        yield ProtectedAgent(agent.start())
    finally:
        agent.clean_up()


@pytest.fixture(autouse=True)
def user(cluster, tmp_path, monkeypatch):
    """Works in an empty folder, and has imported an invitation with the policy of the manual."""
    for name in [name for name in os.environ if name.startswith(("ENCAMP_", "NOMAD_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(cluster.config_home))
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def client():
    with Client() as client:
        yield client


@pytest.fixture
def admin(cluster):
    with Client("encamp", token=cluster.admin_token) as client:
        yield client


def job_file(name, script, *, job="", type_="batch", group=ONCE, **more):
    text = service(name, type_=type_, args=json.dumps(["-c", script]), group=group, **more)
    path = Path(f"{name}.hcl")
    path.write_text(text.replace('group "g"', f'{job}\ngroup "g"'))
    return path


def files_in(folder):
    paths = [path for path in Path(folder).rglob("*") if path.is_file()]
    return {str(path.relative_to(folder)): path.read_text() for path in paths}


def test_the_program_of_the_manual_retries_only_the_failed_inputs():
    script = (
        "import os, pathlib, sys\n"
        "path, memory = pathlib.Path(sys.argv[1]), os.environ['NOMAD_MEMORY_LIMIT']\n"
        "assert int(memory) >= int(path.read_text())\n"
        "pathlib.Path('results', path.name).write_text(memory)\n"
    )
    write_files({"main.py": script, "inputs/small": "1", "inputs/large": "800"})
    program = [sys.executable, "-W", "error", "-c", manual_blocks("python")[0]]
    subprocess.run(program, env=os.environ | {"PYTHONPATH": str(CLIENT)}, check=True, timeout=120)
    assert files_in("results") == {"small": "512", "large": "1000"}


def test_variables_arrive_as_they_are(client, cluster):
    texts = ["${HOME}", "$${a}", "%{ if x }", "$", 'a "b" \\b \\', "\n\t\b\f\x01", "größe 🙂", "${", "%%{"]
    values = {"text": "${1 + 1}", "texts": texts, "sizes": {"a b": 1.5, "${c}": -2}, "is_on": True}
    declarations = """
    variable "text" { type = string }
    variable "texts" { type = list(string) }
    variable "sizes" { type = map(number) }
    variable "is_on" { type = bool }
    """
    meta = "meta { values = jsonencode([var.text, var.texts, var.sizes, var.is_on]) }"
    file = job_file("variables", "true", job=meta, count=0)
    file.write_text(declarations + file.read_text())

    job = client.run(file, values)

    stored = cluster.agent.json("job", "inspect", job.id)["Job"]["Meta"]["values"]
    assert json.loads(stored) == list(values.values())
    with pytest.raises(InvalidInput, match="texts"):
        client.run(file, values | {"texts": 3})
    with pytest.raises(InvalidInput, match="'text' needs a value that JSON has"):
        client.run(file, values | {"text": object()})


def test_logs_come_in_the_order_of_the_numbers(client):
    job = client.run(job_file("counts", "echo out $NOMAD_ALLOC_INDEX; echo err >&2", count=3))
    status = client.wait(job)
    assert (status.ok, status.succeeded, status.total, status.is_over) == (True, 3, 3, True)
    assert client.status("counts") == status
    assert client.logs(job) == "out 0\nout 1\nout 2\n"
    assert client.logs(job, number=1) == "out 1\n"
    assert client.logs("counts", number=0, stderr=True) == "err\n"
    with pytest.raises(InvalidInput, match="has nothing that has failed"):
        client.retry(job)


def test_a_failure_has_its_cause_and_last_lines(client):
    job = client.run(job_file("fails", "echo no such größe >&2; exit 3"))
    with pytest.raises(JobFailed) as caught:
        client.wait(job)
    [failure] = caught.value.status.failures
    assert failure.last_lines == ("no such größe",)
    assert str(caught.value).splitlines() == [
        'job "fails": 0 of 1 succeeded, 1 failed',
        f"0 on {failure.node}: Exit Code: 3",
        "  | no such größe",
    ]
    assert client.wait(job, check=False) == caught.value.status
    # a pool of processes passes an error on like this
    assert pickle.loads(pickle.dumps(caught.value)).status == caught.value.status


def test_a_task_that_has_not_started_has_no_logs(client):
    broken = 'template {\n data = "{{ index 1 2 }}"\n destination = "local/x"\n}'
    job = client.run(job_file("unstarted", "true", task=broken))
    assert not client.wait(job, check=False).ok
    assert client.logs(job) == ""


def test_a_timeout_says_why_nothing_runs(client):
    job = client.run(job_file("huge", "true", memory=9_000_000))
    wait_for("the evaluation", lambda: client.status(job).waits)
    with pytest.raises(WaitTimeout, match="(?s)0 of 1 succeeded.*memory") as caught:
        client.wait(job, timeout=0.1)
    assert not caught.value.status.is_over
    assert client.logs(job) == ""
    client.stop(job)
    with pytest.raises(JobFailed, match="it was stopped"):
        client.wait(job)


def test_each_dispatch_is_a_launch_of_its_own(admin):
    parameters = 'parameterized {\n payload = "optional"\n meta_required = ["day"]\n}'
    payload = 'dispatch_payload { file = "in" }'
    script = "echo $NOMAD_META_day; cat local/in; test $NOMAD_META_day != never"
    parent = admin.run(job_file("report", script, job=parameters, task=payload))
    launches = [admin.dispatch(parent, {"day": day}, b"\xff data") for day in ("monday", "monday", "never")]
    assert len({launch.id for launch in launches}) == 3
    assert [admin.wait(launch, check=False).ok for launch in launches] == [True, True, False]
    assert admin.logs(launches[0]) == "monday\n\ufffd data"
    with pytest.raises(InvalidInput, match="day"):
        admin.dispatch("report")
    with pytest.raises(InvalidInput, match='need a batch job or a launch, but job "report" only launches'):
        admin.wait(parent)


@pytest.mark.parametrize(
    ("name", "options", "kind"),
    [
        ("web", {"type_": "service", "count": 0}, "is a service job"),
        ("yearly", {"job": 'periodic { crons = ["0 0 29 2 *"] }'}, "only launches other jobs"),
    ],
)
def test_a_job_without_an_end_cannot_be_waited_for(client, cluster, name, options, kind):
    job = client.run(job_file(name, "true", group="", **options))
    with pytest.raises(InvalidInput, match=f'need a batch job or a launch, but job "{name}" {kind}'):
        client.wait(job)
    client.stop(job)
    assert cluster.agent.json("job", "inspect", name)["Job"]["Stop"]


def test_a_service_has_the_outcome_of_the_version_that_was_submitted(client):
    job = client.run(job_file("served", "exec sleep 600", type_="service", group=""))
    assert client.outcome(job, timeout=0).verdict in ("under-way", "healthy")
    outcome = client.outcome(job)
    assert outcome.ok and outcome.services == {"g": "1 of 1 healthy"} and "is up" in str(outcome)
    client.stop(job)
    assert (client.outcome(job).verdict, client.outcome("served").verdict) == ("healthy", "stopped")


def test_the_folders_of_a_job_file_are_uploaded(client):
    blocks = 'artifact {\n source = "./site"\n destination = "local/site"\n}\nworkspace { output = "out" }'
    script = "cat /local/site/page /work/note > /work/out/both"
    text = job_file("folders", script, driver="exec", task=blocks).read_text()
    write_files({"project/job.hcl": text, "project/site/page": "page ", "project/note": "note"})
    client.wait(client.run("project/job.hcl"))
    assert files_in("project/out") == {"both": "page note"}


def test_a_chosen_namespace_overrides_that_of_the_file(cluster):
    cluster.agent.run("namespace", "apply", "data")
    file = job_file("placed", "true", job='namespace = "data"', count=0)
    with Client(address=cluster.url, token=cluster.admin_token, ca_cert=str(cluster.authority)) as unchosen:
        job = unchosen.run(file)
        assert (job.namespace, unchosen.status(job).total) == ("data", 0)
    with Client("encamp", namespace="default") as chosen:
        assert chosen.run(file).namespace == "default"
        assert chosen.status("placed").total == 0


def test_odd_file_names_stay_one_argument_and_secrets_stay_here(client):
    names = ["a b", 'it\'s "so"', "line\nbreak", "${HOME}", "größe", "-n"]
    write_files({f"project/{name}.txt": name for name in names} | {"project/.env": "secret"})
    command = ["sh", "-c", 'test ! -e .env && cp "$1" out/', "sh", "{}"]
    job = client.batch(
        command, folder="project", each="*.txt", output=Path("project/out").absolute(), **SMALL
    )
    assert client.wait(job).succeeded == len(names)
    assert job.id.startswith("project-")
    expected = {f"{name}.txt": name for name in names}
    assert files_in("project/out") == expected
    client.wait(job.id, output="again")
    assert files_in("again") == expected


def test_two_inputs_that_write_one_file_are_reported_and_kept(client):
    command = ["sh", "-c", 'echo "$PREFIX$0" > out/same']
    job = client.batch(command, inputs=["a", Path("b")], output="out", env={"PREFIX": "${x}"}, **SMALL)
    with pytest.warns(UserWarning, match="'same' of 'b' was also written by 'a'"):
        client.wait(job)
    assert files_in("out") == {"same": "${x}a\n", "encamp-conflicts/1/same": "${x}b\n"}


def test_small_files_and_results_share_their_requests(client, monkeypatch):
    files = {f"{number}.txt": str(number) * number for number in range(100)}
    write_files(files, Path("in"))
    paths, send = [], httpx.Client.send
    monkeypatch.setattr(
        httpx.Client, "send", lambda *args, **more: paths.append(args[1].url.path) or send(*args, **more)
    )
    job = client.batch(
        ["sh", "-c", "cp in/*$0.txt out", "{}"], inputs=map(str, range(10)), output="out", **SMALL
    )
    client.wait(job)
    assert files_in("out") == files
    assert 0 < sum("/blob" in path for path in paths) < 10
    assert not [path for path in paths if path.endswith("/result")]


@pytest.mark.parametrize(
    ("method", "path", "body", "explanation"),
    [
        ("GET", "results", None, "must have 1 to 64 ids"),
        ("PUT", "blobs/small", {"Blobs": [{"Digest": f"sha256:{0:064}", "Data": "eA=="}]}, "has the digest"),
        ("PUT", "blobs/small", {"Blobs": [{"Digest": f"sha256:{0:064}"}] * 65}, "at most 64"),
    ],
)
def test_bad_bundles_are_refused(cluster, method, path, body, explanation):
    response = httpx.request(
        method,
        f"{cluster.url}/v1/encamp/{path}",
        json=body,
        headers={"X-Nomad-Token": cluster.admin_token},
        verify=ssl.create_default_context(cafile=cluster.authority),
        trust_env=False,
    )
    assert (response.status_code, explanation in response.text) == (400, True), response.text


def test_large_files_travel_both_ways(client):
    content = random.Random(0).randbytes(3_500_000)
    Path("large").write_bytes(content)
    Path(".gitignore").write_text("large")
    job = client.batch(["cp", "large", "out/copy"], include=["large"], output="out", name="large", **SMALL)
    with pytest.raises(EncampError, match="the result of 0 was not written"):
        client.wait(job, output="large")
    client.wait(job)
    assert Path("out/copy").read_bytes() == content
    with pytest.raises(InvalidInput, match='there is a job "large" already'):
        client.batch(["true"], name="large")


@pytest.mark.long
def test_an_input_that_takes_too_long_fails(client):
    job = client.batch(["sleep"], inputs=["100"], timeout=1, **SMALL)
    with pytest.raises(JobFailed, match="'100' on .*: it ran longer than its limit of 1s"):
        client.wait(job)


def test_a_retry_with_the_repaired_folder_runs_only_the_failed_input(client):
    write_files({"work.sh": "test $1 = good || exit 4; echo old > out/$1"})
    job = client.batch(["sh", "work.sh"], inputs=["good", "bad"], output="out", **SMALL)
    with pytest.raises(JobFailed, match="'bad' on .*: Exit Code: 4"):
        client.wait(job)
    assert files_in("out") == {"good": "old\n"}
    write_files({"work.sh": "echo new | tee out/$1"})
    assert client.wait(client.retry(job, folder=".")).succeeded == 2
    assert files_in("out") == {"good": "old\n", "bad": "new\n"}
    assert client.logs(job, number=1) == "new\n"


def test_a_retry_continues_a_stopped_job(client):
    write_files({"work.sh": "echo begun; exec sleep 100"})
    job = client.batch(["sh", "work.sh"], **SMALL)
    wait_for("its output", lambda: client.logs(job) == "begun\n")
    client.stop(job)
    status = client.wait(job, check=False)
    assert (status.is_stopped, status.ok, status.running) == (True, False, 0)
    write_files({"work.sh": "echo ended"})
    client.wait(client.retry(job, folder="."))
    assert client.logs(job) == "ended\n"


@pytest.mark.parametrize(
    ("options", "explanation"),
    [
        ({"command": "python main.py"}, "must be a list of words"),
        ({"command": []}, "the command is missing"),
        ({"each": "none/*"}, "matches no file"),
        ({"each": "*", "inputs": ["a"]}, "cannot be combined"),
        ({"inputs": []}, "is empty"),
        ({"inputs": "a*"}, "must be a list"),
        ({"inputs": ["\udcff"]}, "cannot be sent"),
        ({"output": "../out"}, "'../out' is not"),
        ({"folder": "absent"}, "absent cannot be uploaded"),
        ({"gpus": 64}, "has 64 or more GPUs"),
        ({"memory": -1}, "must be a positive number"),
    ],
)
def test_bad_batch_work_is_refused_at_once(client, options, explanation):
    with pytest.raises(InvalidInput, match=explanation):
        client.batch(**{"command": ["true"]} | options)


def test_a_bad_job_file_is_refused_with_its_reason(client):
    write_files({"typo.hcl": 'job "typo" {\n  tpye = "batch"\n}\n', "empty.hcl": 'job "empty" {}'})
    for file, reason in (("typo.hcl", "(?s):2.*tpye"), ("empty.hcl", "group"), ("absent.hcl", "absent.hcl")):
        with pytest.raises(InvalidInput, match=reason):
            client.run(file)


@pytest.mark.parametrize("method", ["wait", "status", "logs", "retry", "stop", "dispatch"])
def test_an_unknown_job_is_not_found(admin, method):
    with pytest.raises(NotFound, match="no/such job"):
        getattr(admin, method)("no/such job")


def test_an_unknown_region_is_not_blamed_on_the_job():
    with Client(region="mars") as client, pytest.raises(InvalidInput, match="^there is no region 'mars'"):
        client.status("any")


def test_a_refusal_names_what_the_token_lacks():
    with Client(namespace="other") as client, pytest.raises(PermissionDenied, match="other"):
        client.batch(["true"])
    with Client(token="wrong") as client, pytest.raises(PermissionDenied, match="token"):
        client.status("any")


def test_a_certificate_from_an_unknown_authority_is_not_trusted(cluster, monkeypatch):
    with Client(address=cluster.url) as client, pytest.raises(Unavailable, match="certificate verify failed"):
        client.wait("any", timeout=0)
    monkeypatch.setenv("ENCAMP_SKIP_VERIFY", "true")
    with Client(address=cluster.url, token=cluster.admin_token) as client, pytest.raises(NotFound):
        client.status("any")
