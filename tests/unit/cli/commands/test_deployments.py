"""Commands about rollouts and versions against a scripted agent on the real wire."""

import json
from typing import Any

import msgspec
import pytest

from daemon.api import catalog as api
from daemon.api.outcomes import Outcome, Verdict
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.job import VersionTag
from daemon.model.releases.deployment import Deployment, GroupDeployment
from tests.support.cli.records import (
    ALLOC_2,
    ALLOC_3,
    crashing,
    make_alloc,
    make_eval,
    make_job,
    make_stub,
    running,
)
from tests.support.cli.scripted_agent import Encamp, ScriptedAgent, serve_outcomes

ROW = Deployment(
    id=ALLOC_2,
    job_id="web",
    job_version=3,
    task_groups={
        "front": GroupDeployment(desired_total=4, desired_canaries=1, healthy_allocs=1, placed_allocs=1),
        "back": GroupDeployment(desired_total=2, auto_revert=True, unhealthy_allocs=1),
    },
    status_description="in progress; once healthy, its canaries need a manual promotion",
)


@pytest.fixture
def rollouts(agent: ScriptedAgent) -> ScriptedAgent:
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(),)))
    agent.on(api.DEPLOYMENT_LIST, api.DeploymentListResponse(deployments=(ROW,)))
    agent.on(api.JOB_VERSIONS, api.JobVersionsResponse(versions=(make_job(),)))
    agent.on(api.JOB_DEPLOYMENTS, api.DeploymentListResponse(deployments=(ROW,)))
    agent.on(api.JOB_LATEST_DEPLOYMENT, api.DeploymentResponse(deployment=ROW))
    agent.on(api.DEPLOYMENT_GET, api.DeploymentResponse(deployment=ROW))
    agent.on(api.DEPLOYMENT_ALLOCS, api.AllocListResponse(allocations=(make_alloc(),)))
    for method in (api.DEPLOYMENT_PROMOTE, api.DEPLOYMENT_PAUSE, api.DEPLOYMENT_FAIL):
        agent.on(method, api.DeploymentUpdateResponse(eval_id="e" * 36))
    return agent


def follow(agent: ScriptedAgent, *verdicts: Verdict) -> None:
    agent.on(api.ALLOC_LIST, api.AllocListResponse())
    serve_outcomes(agent, *(Outcome(verdict=verdict, headline=f"now {verdict}") for verdict in verdicts))


def test_lists_have_the_whole_description_and_are_json_too(rollouts: ScriptedAgent, encamp: Encamp) -> None:
    out = encamp("deployment", "list").out
    assert ALLOC_2[:8] in out and "web" in out and "running" in out
    assert ROW.status_description in out
    assert json.loads(encamp("deployment", "list", "-json").out)[0]["JobVersion"] == 3
    assert encamp("job", "deployments", "web").out == out
    assert json.loads(encamp("job", "deployments", "-latest", "-json", "web").out)["ID"] == ALLOC_2


def test_status_shows_groups_and_what_to_do(rollouts: ScriptedAgent, encamp: Encamp) -> None:
    out = encamp("deployment", "status", ALLOC_2[:6]).out
    assert "front" in out and "back" in out and "Canaries" in out and "Auto Revert" in out
    assert "encamp job promote web" in out
    assert max(map(len, out.splitlines())) <= 80
    rollouts.on(api.DEPLOYMENT_ALLOCS, api.AllocListResponse(allocations=(crashing(job_version=3),)))
    out = encamp("deployment", "status", ALLOC_2[:6]).out
    assert "keeps restarting" in out and "  | no such table" in out and "encamp job logs -all web" in out
    whole = json.loads(encamp("deployment", "status", "-json", ALLOC_2[:6]).out)
    assert whole["Deployment"]["ID"] == ALLOC_2 and len(whole["Allocations"]) == 1


@pytest.mark.parametrize(
    ("verdict", "code"), [(Verdict.HEALTHY, 0), (Verdict.FAILED, 1), (Verdict.SUPERSEDED, 1)]
)
def test_following_ends_with_the_deployment(rollouts, encamp, verdict, code):
    follow(rollouts, Verdict.UNDER_WAY, Verdict.PROMOTABLE, verdict)
    result = encamp("deployment", "status", "-monitor", ALLOC_2[:6])
    assert result.code == code and f"now {verdict}" in result.out
    assert rollouts.called(api.JOB_OUTCOME)[-1].deployment_id == ALLOC_2


def test_promoting_all_or_some(rollouts: ScriptedAgent, encamp: Encamp) -> None:
    follow(rollouts, Verdict.HEALTHY)
    assert encamp("job", "promote", "web").code == 0
    assert encamp("deployment", "promote", "-detach", "-group", "front", ALLOC_2[:6]).code == 0
    first, second = rollouts.called(api.DEPLOYMENT_PROMOTE)
    assert first.all and not first.groups
    assert not second.all and second.groups == ("front",)


def test_a_refusal_is_shown_as_it_is(rollouts: ScriptedAgent, encamp: Encamp) -> None:
    def refuse(_: Any) -> None:
        raise Conflict("group front has 0 of 1 canaries healthy")

    rollouts.on(api.DEPLOYMENT_PROMOTE, refuse)
    result = encamp("job", "promote", "web")
    assert result.code == 1 and "0 of 1 canaries healthy" in result.err


def test_a_job_without_a_deployment(rollouts: ScriptedAgent, encamp: Encamp) -> None:
    rollouts.on(api.JOB_LATEST_DEPLOYMENT, api.DeploymentResponse())
    result = encamp("job", "promote", "web")
    assert result.code == 1 and "no deployment" in result.err


def test_pause_resume_fail(rollouts: ScriptedAgent, encamp: Encamp) -> None:
    assert "is paused" in encamp("deployment", "pause", ALLOC_2[:6]).out
    assert "was resumed" in encamp("deployment", "resume", ALLOC_2[:6]).out
    assert [request.pause for request in rollouts.called(api.DEPLOYMENT_PAUSE)] == [True, False]
    rollouts.on(api.DEPLOYMENT_FAIL, api.DeploymentUpdateResponse(reverted_job_version=5))
    assert "its new version is 5" in encamp("deployment", "fail", ALLOC_2[:6]).out


def test_reverting_by_number_and_by_tag(rollouts: ScriptedAgent, encamp: Encamp) -> None:
    rollouts.on(api.JOB_REVERT, api.JobRegisterResponse(eval_id="e" * 36, version=4))
    tagged = make_job(version=2, version_tag=VersionTag(name="good"))
    rollouts.on(api.JOB_VERSIONS, api.JobVersionsResponse(versions=(make_job(version=3), tagged)))
    assert encamp("job", "revert", "-detach", "web", "1").code == 0
    assert encamp("job", "revert", "-detach", "-tag", "good", "web").code == 0
    assert [each.job_version for each in rollouts.called(api.JOB_REVERT)] == [1, 2]
    missing = encamp("job", "revert", "-tag", "bad", "web")
    assert missing.code == 1 and "its tags: good" in missing.err
    assert encamp("job", "revert", "web").code == 1


def test_starting_a_stopped_job_brings_back_what_ran_last(rollouts: ScriptedAgent, encamp: Encamp) -> None:
    refused = encamp("job", "start", "web")
    assert refused.code == 1 and "not stopped" in refused.err
    rollouts.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(stop=True, version=5),)))
    versions = (make_job(version=5, stop=True), make_job(version=4), make_job(version=3))
    rollouts.on(api.JOB_VERSIONS, api.JobVersionsResponse(versions=versions))
    rollouts.on(api.JOB_REVERT, api.JobRegisterResponse(eval_id="e" * 36, version=6))
    assert encamp("job", "start", "-detach", "web").code == 0
    [request] = rollouts.called(api.JOB_REVERT)
    assert (request.job_version, request.enforce_prior_version) == (4, 5)
    for versions in (
        (make_job(version=5, stop=True, priority=9), make_job(version=4)),
        (make_job(version=5, stop=True),),
    ):
        rollouts.on(api.JOB_VERSIONS, api.JobVersionsResponse(versions=versions))
        assert encamp("job", "start", "-detach", "web").code == 0
        assert rollouts.called(api.JOB_REVERT)[-1].job_version == 5, "it was registered as stopped"


def test_allocations_of_a_job_are_listed(rollouts: ScriptedAgent, encamp: Encamp) -> None:
    rollouts.on(api.ALLOC_LIST, api.AllocListResponse(allocations=(make_alloc(),)))
    assert make_alloc().id[:8] in encamp("job", "allocs", "web").out
    assert json.loads(encamp("job", "allocs", "-json", "web").out)[0]["ID"] == make_alloc().id


def test_reverting_follows_until_healthy(rollouts: ScriptedAgent, encamp: Encamp) -> None:
    rollouts.on(api.JOB_REVERT, api.JobRegisterResponse(eval_id="e" * 36, version=4))
    rollouts.on(api.EVAL_GET, api.EvalResponse(evaluation=make_eval()))
    follow(rollouts, Verdict.HEALTHY)
    result = encamp("job", "revert", "web", "1")
    assert result.code == 0 and "version 1 is restored as version 4" in result.out


def test_tags(rollouts: ScriptedAgent, encamp: Encamp) -> None:
    rollouts.on(api.JOB_TAG, api.JobTagResponse(version=2))
    assert 'is tagged "good"' in encamp("job", "tag", "apply", "-name", "good", "-version", "2", "web").out
    assert encamp("job", "tag", "unset", "-name", "good", "web").code == 0
    first, second = rollouts.called(api.JOB_TAG)
    assert (first.name, first.version, first.unset) == ("good", 2, False) and second.unset


def test_status_without_an_id_is_the_list(rollouts: ScriptedAgent, encamp: Encamp) -> None:
    assert encamp("deployment", "status").out == encamp("deployment", "list").out
    result = encamp("deployment", "status", "-monitor")
    assert result.code == 1 and "encamp deployment list" in result.err
    assert "Progress Deadline" in encamp("deployment", "status", "-verbose", ALLOC_2[:6]).out


def test_a_refused_promotion_names_the_canaries_that_are_not_healthy(
    rollouts: ScriptedAgent, encamp: Encamp
) -> None:
    good, bad = running(healthy=True), running(healthy=False, id=ALLOC_3)
    group = msgspec.structs.replace(ROW.task_groups["front"], placed_canaries=(good.id, bad.id))
    row = msgspec.structs.replace(ROW, task_groups={"front": group})
    rollouts.on(api.DEPLOYMENT_LIST, api.DeploymentListResponse(deployments=(row,)))
    rollouts.on(api.DEPLOYMENT_ALLOCS, api.AllocListResponse(allocations=(good, bad)))

    def refuse(_: Any) -> None:
        raise InvalidInput("group 'front' has 1 healthy canaries of 2")

    rollouts.on(api.DEPLOYMENT_PROMOTE, refuse)
    result = encamp("job", "promote", "web")
    assert result.code == 1 and "1 healthy canaries of 2" in result.err
    assert f"canary {ALLOC_3[:8]} of group 'front' is running, unhealthy" in result.err
    assert good.id[:8] not in result.err


def test_rollouts_of_an_earlier_job_only_with_all(rollouts: ScriptedAgent, encamp: Encamp) -> None:
    old = msgspec.structs.replace(ROW, id=ALLOC_3, job_create_index=7)
    rollouts.on(api.JOB_DEPLOYMENTS, api.DeploymentListResponse(deployments=(ROW, old)))
    assert ALLOC_3[:8] not in encamp("job", "deployments", "web").out
    assert ALLOC_3[:8] in encamp("job", "deployments", "-all", "web").out


def test_reverting_to_the_current_version_is_refused(rollouts: ScriptedAgent, encamp: Encamp) -> None:
    rollouts.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(version=3),)))
    result = encamp("job", "revert", "web", "3")
    assert result.code == 1 and "at version 3 already" in result.err and "releases web" in result.err
    assert not rollouts.called(api.JOB_REVERT)


def test_an_allocation_names_its_deployment(rollouts: ScriptedAgent, encamp: Encamp) -> None:
    alloc = running(deployment_id=ALLOC_2)
    rollouts.on(api.ALLOC_LIST, api.AllocListResponse(allocations=(alloc,)))
    rollouts.on(api.ALLOC_GET, api.AllocResponse(allocation=alloc, job=make_job()))
    out = encamp("alloc", "status", alloc.id[:8]).out
    assert any(line.split() == ["Deployment", "ID", "=", ALLOC_2[:8]] for line in out.splitlines())


@pytest.mark.parametrize(
    "words",
    [
        ("job", "promote", "-json", "-detach", "web"),
        ("deployment", "promote", "-json", "-detach", ALLOC_2[:6]),
        ("deployment", "pause", "-json", ALLOC_2[:6]),
        ("deployment", "resume", "-json", ALLOC_2[:6]),
        ("deployment", "fail", "-json", ALLOC_2[:6]),
        ("job", "revert", "-json", "-detach", "web", "1"),
    ],
)
def test_what_acts_answers_in_json(rollouts: ScriptedAgent, encamp: Encamp, words: tuple[str, ...]) -> None:
    rollouts.on(api.JOB_REVERT, api.JobRegisterResponse(eval_id="e" * 36, version=4))
    result = encamp(*words)
    assert result.code == 0 and json.loads(result.out)["EvalID"] == "e" * 36


def test_following_and_json_exclude_each_other(rollouts: ScriptedAgent, encamp: Encamp) -> None:
    result = encamp("deployment", "status", "-monitor", "-json", ALLOC_2[:6])
    assert result.code == 1 and "omit either -json" in result.err and not result.out
