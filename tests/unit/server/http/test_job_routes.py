"""Jobs over HTTP, as Nomad's clients send and read them."""

import asyncio
import copy
from unittest.mock import ANY

import pytest

from daemon.api import catalog as api
from daemon.jobspec.round_trip import keep_stored_defaults
from daemon.model.defaults import canonicalize
from daemon.model.node import DriverInfo
from daemon.model.policies import LogRotation
from daemon.nomad_json.job_input import read_job
from daemon.nomad_json.parsed_job import parsed_json
from daemon.nomad_json.write import to_nomad
from tests.support.aclkit import WITH_ACLS, ask, token_for
from tests.support.casekit import case_files, parse_case
from tests.support.httpkit import HttpKit
from tests.support.serverkit import Kit, make_job
from tests.unit.server.admission.test_env_steps import project

TASK = {
    "Name": "t",
    "Driver": "raw_exec",
    "Config": {"command": "/bin/true"},
    "Resources": {"CPU": 20, "MemoryMB": 32},
}
FILE = """
variable "copies" { default = 1 }
job "web" {
  update { canary = 1 }
  group "g" {
    count = var.copies
    restart { attempts = 7 }
    task "t" {
      driver = "raw_exec"
      config { command = "/bin/true" }
    }
  }
}
"""


def job(id_="web", group=None, **fields):
    return {"Job": {"ID": id_, "TaskGroups": [{"Name": "g", "Tasks": [TASK], **(group or {})}], **fields}}


@pytest.fixture
async def kit():
    kit = await Kit(WITH_ACLS).start()
    await kit.until("the feature level", lambda: kit.server.context.state.feature_level > 1)
    await kit.node(drivers={"raw_exec": DriverInfo(detected=True, healthy=True)})
    yield kit
    await kit.close()


@pytest.fixture
def http(kit):
    return HttpKit(kit)


async def evaluated(http, answer):
    index = 0
    while (found := await http.get(f"/v1/evaluation/{answer['EvalID']}?index={index}"))[
        "Status"
    ] == "pending":
        index = found["ModifyIndex"]
    return found


async def test_an_evaluation_names_the_deployment_that_clients_must_wait_for(http):
    first = await evaluated(http, await http.put("/v1/jobs", job()))
    assert first["DeploymentID"] == (await http.get("/v1/job/web/deployment"))["ID"]
    assert (await evaluated(http, await http.put("/v1/jobs", job())))["DeploymentID"] == first["DeploymentID"]
    changed = await evaluated(http, await http.put("/v1/job/web", job(group={"Count": 2})))
    assert changed["DeploymentID"] not in ("", first["DeploymentID"])
    assert "DeploymentID" not in await evaluated(http, await http.delete("/v1/job/web"))
    assert "DeploymentID" not in await evaluated(http, await http.put("/v1/jobs", job("once", Type="batch")))


async def test_an_allocation_has_the_older_forms_of_its_resources(http):
    network = {"Networks": [{"DynamicPorts": [{"Label": "http"}]}]}
    done = await evaluated(http, await http.put("/v1/jobs", job(group=network)))
    [stub] = await http.get(f"/v1/evaluation/{done['ID']}/allocations")
    assert stub["JobType"] == "service" and "AllocatedResources" not in stub
    whole = await http.get(f"/v1/allocation/{stub['ID']}")
    given = whole["AllocatedResources"]
    assert (
        given["Tasks"]["t"]["Cpu"]["CpuShares"]
        == whole["TaskResources"]["t"]["CPU"]
        == whole["Resources"]["CPU"]
        == 20
    )
    assert (
        given["Shared"]["Networks"][0]["DynamicPorts"][0]["Value"] == given["Shared"]["Ports"][0]["Value"] > 0
    )


@pytest.mark.parametrize("drops_own_fields", [False, True])
async def test_a_job_that_is_read_and_sent_back_is_unchanged(kit, http, drops_own_fields):
    parsed = await http.put(
        "/v1/jobs/parse", {"JobHCL": FILE.replace("driver", "logs { quote = false }\ndriver")}
    )
    await http.put("/v1/jobs", {"Job": parsed})
    read = await http.get("/v1/job/web")
    if drops_own_fields:
        del read["MaxRunning"], read["TaskGroups"][0]["Tasks"][0]["LogConfig"]["Quote"]
    assert (await http.put("/v1/job/web/plan", {"job": read, "diff": True}))["Diff"]["Type"] == "None"
    await http.put("/v1/jobs", {"Job": read})
    stored = kit.server.context.state.job("default", "web")
    assert stored.version == 0 and stored.task_groups[0].tasks[0].log_config == LogRotation(quote=False)


@pytest.mark.thorough
def test_every_accepted_job_file_survives_each_json_form():
    checked = 0
    for result in map(parse_case, case_files("good")):
        if (written := result.job) is None:
            continue
        forms = [
            to_nomad(written),
            *(parsed_json(written, result.fields, with_defaults=each) for each in (True, False)),
        ]
        for form in forms:
            warnings = []
            read = canonicalize(read_job(copy.deepcopy(form), warnings))
            assert keep_stored_defaults(read, written) == written
            assert not [each for each in warnings if "has no field" in each]
        checked += 1
    assert checked > 20


async def test_parsing_leaves_open_what_the_file_does_not_say(http):
    plain = await http.put("/v1/jobs/parse", {"JobHCL": FILE, "Variables": "copies = 3"})
    [group] = plain["TaskGroups"]
    assert (plain["Type"], plain["Update"]["Canary"], plain["Update"]["MaxParallel"]) == (None, 1, None)
    assert (group["Count"], group["Update"], group["RestartPolicy"]["Mode"]) == (3, None, None)
    full = await http.put("/v1/jobs/parse", {"JobHCL": FILE, "Canonicalize": True})
    assert (full["Type"], full["TaskGroups"][0]["Update"]["Canary"]) == ("service", 1)
    status, text = await http.refusal(
        "POST", "/v1/jobs/parse", {"JobHCL": FILE.replace('"/bin/true"', 'file("x")')}
    )
    assert status == 400 and text.startswith("Failed to parse job: input.hcl:10:")


async def test_an_unknown_field_is_a_warning_and_a_wrong_one_an_error(http):
    answer = await http.put("/v1/jobs", job(group={"Novelty": 1}) | {"Other": 1})
    assert "Job.TaskGroups[0].Novelty" in answer["Warnings"] and "Other" in answer["Warnings"]
    status, text = await http.refusal("PUT", "/v1/jobs", job(Multiregion={"Regions": [{"Name": "a"}]}))
    assert "there is no region 'a'" in text
    status, text = await http.refusal("PUT", "/v1/jobs", job(group={"Count": "many"}))
    assert status == 500 and "Job.TaskGroups[0].Count" in text


async def test_a_body_cannot_set_who_is_calling(kit, http):
    token = await token_for(kit, "reader", 'namespace "default" { policy = "read" }')
    body = job() | {"Token": "", "OnBehalfOf": ["local"], "SecretID": "x"}
    assert await http.refusal("PUT", "/v1/jobs", body, token=token.secret_id) == (403, "Permission denied")


async def test_who_may_only_list_jobs_gets_none_of_their_groups(kit, http):
    await kit.run(make_job("web", meta={"a": "b"}, task={"env": {"KEY": "secret"}}))
    token = await token_for(kit, "lister", 'namespace "default" { capabilities = ["list-jobs"] }')
    assert (await http.get("/v1/jobs?meta=true", token=token.secret_id))[0]["Meta"] == {"a": "b"}
    [stub] = (await ask(kit, api.JOB_LIST, token, whole=True)).whole
    assert b"secret" not in stub.encoded_job


async def test_a_job_is_registered_as_stopped_and_started_again(kit, http):
    await evaluated(http, await http.put("/v1/jobs", job(Stop=True)))
    read = await http.get("/v1/job/web")
    assert (read["Stop"], read["Status"], kit.live("web")) == (True, "dead", [])
    await evaluated(http, await http.put("/v1/jobs", {"Job": read | {"Stop": False}}))
    assert len(kit.live("web")) == 1


async def test_counts_and_resources_can_be_preserved(kit, http):
    await http.put("/v1/jobs", job(group={"Count": 3}))
    larger = job(group={"Tasks": [TASK | {"Resources": {"CPU": 99}, "Env": {"A": "b"}}]})
    await http.put("/v1/jobs", larger | {"PreserveCounts": True, "PreserveResources": True})
    [group] = kit.server.context.state.job("default", "web").task_groups
    assert (group.count, group.tasks[0].resources.cpu, group.tasks[0].env) == (3, 20, {"A": "b"})


async def test_a_value_goes_only_if_it_is_named(kit, http):
    await kit.run(project({"KEY": "1"}))
    without = job(MaxRunning=0)
    assert "-unset KEY" in (await http.send("PUT", "/v1/jobs", without)).text
    await http.put("/v1/jobs", without | {"Unset": ["KEY"]})
    assert kit.server.context.state.job("default", "web").tasks[0].encrypted_env == ()


async def test_the_autoscaler_reads_back_its_metadata_and_waits_for_changes(http):
    registered = await http.put("/v1/jobs", job(Type="batch", group={"Scaling": {"Min": 1, "Max": 3}}))
    await evaluated(http, registered)
    waiting = {}
    for path in ("scale", "summary"):
        index = (await http.send("GET", f"/v1/job/web/{path}")).headers["x-nomad-index"]
        waiting[path] = asyncio.ensure_future(http.get(f"/v1/job/web/{path}?index={index}"))
    assert not (await asyncio.wait(waiting.values(), timeout=5))[0]
    meta = {"load": 0.9, "reasons": ["cpu"], "by": "me"}
    await http.put("/v1/job/web/scale", {"Count": 2, "Target": {"Group": "g"}, "Meta": meta})
    assert not (await asyncio.wait(waiting.values(), timeout=5))[1]
    assert waiting["scale"].result()["TaskGroups"]["g"]["Events"][0]["Meta"] == meta
    refused = [
        {"Count": 4},
        {"Count": 1, "JobModifyIndex": registered["JobModifyIndex"]},
        {"Target": {"Group": "h"}},
    ]
    assert [await http.refusal("POST", "/v1/job/web/scale", each) for each in refused] == [
        (400, "group count was greater than scaling policy maximum: 4 > 3"),
        (409, ANY),
        (400, 'task group "h" specified for scaling does not exist in job'),
    ]


async def test_a_launched_job_is_found_by_its_id_with_a_slash(http):
    await http.put("/v1/jobs", job(Type="batch", ParameterizedJob={"MetaOptional": ["a"]}))
    child = (await http.put("/v1/job/web/dispatch/payload", b"\xff"))["DispatchedJobID"]
    assert (await http.get(f"/v1/job/{child}"))["Payload"] == "/w=="
    assert (await http.get(f"/v1/job/{child}/summary"))["JobID"] == child
    assert [each["ID"] for each in await http.get("/v1/jobs")] == ["web", child]
    assert await http.refusal("GET", f"/v1/job/{child}/plan") == (405, "Invalid method")


async def test_the_source_comes_back_as_it_was_sent(http):
    sent = {"Source": "text", "Format": "hcl2", "VariableFlags": {"a": "1"}, "Variables": "b = 2"}
    await http.put("/v1/jobs", job() | {"Submission": sent})
    assert (await http.get("/v1/job/web/submission?version=0")).items() >= sent.items()
    assert await http.refusal("GET", "/v1/job/web/submission?version=1") == (404, "job source not found")


@pytest.mark.parametrize(
    ("target", "body", "status"),
    [
        ("/v1/jobs", b"{", 400),
        ("/v1/jobs", b"[]", 400),
        ("/v1/jobs", b"[" * 100_000, 400),
        ("/v1/jobs", b'{"Job": ' * 70 + b"1" + b"}" * 70, 400),
        ("/v1/jobs", b" " * (5 * 2**20), 413),
        ("/v1/jobs", job(Priority=10**30), 400),
        ("/v1/jobs", job() | {"EvalPriority": 101}, 400),
        ("/v1/jobs", job() | {"Submission": 1}, 400),
        ("/v1/jobs?region=mars", job(), 500),
        ("/v1/job/other", job(), 400),
    ],
    ids=lambda value: str(value)[:30],
)
async def test_a_bad_request_is_refused_and_changes_nothing(http, target, body, status):
    assert (await http.refusal("PUT", target, body))[0] == status
    assert await http.get("/v1/jobs") == []
