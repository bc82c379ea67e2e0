"""Commands about jobs against a scripted agent on the real wire."""

import itertools
import json
from pathlib import Path
from typing import Any

import msgspec
import pytest

from daemon.api import catalog as api
from daemon.api.outcomes import AilingAllocation, Outcome, Stage, Standing, Verdict
from daemon.model.enums import DeploymentStatus
from daemon.model.errors import Conflict, InvalidInput, Unavailable
from daemon.model.job import JobSource, Task
from daemon.model.levels import LEVEL
from daemon.model.policies import PeriodicConfig
from daemon.model.releases.deployment import Deployment, GroupDeployment
from daemon.model.runs.launch import Launches, Run
from daemon.model.scheduling.annotation import GroupAnnotation
from daemon.model.scheduling.metrics import AllocMetric
from daemon.model.summary import LaunchCounts
from daemon.model.tasks import TaskState
from tests.support.cli.records import (
    ALLOC_2,
    EVAL,
    NOW_NS,
    make_alloc,
    make_eval,
    make_job,
    make_stub,
    running,
)
from tests.support.cli.scripted_agent import Encamp, ScriptedAgent, serve_outcomes
from tests.support.newer import newer

JOB_FILE = """
variable "count" {
  type    = number
  default = 1
}

job "web" {
  type = "%s"
  group "front" {
    count = var.count
    task "server" {
      driver = "raw_exec"
      config {
        command = "/bin/true"
      }
    }
  }
}
"""
ROLLOUT = Deployment(
    id="d5f3a000-1111-4222-8333-444455556666",
    job_id="web",
    job_version=3,
    task_groups={
        "front": GroupDeployment(desired_total=4, desired_canaries=1, healthy_allocs=1, placed_allocs=1)
    },
    status_description="in progress; once healthy, its canaries need a manual promotion",
)
METRIC = AllocMetric(nodes_evaluated=1, nodes_exhausted=1, dimension_exhausted={"memory": 1})
UNDER_WAY = Outcome(verdict=Verdict.UNDER_WAY, headline="")
UP = Outcome(verdict=Verdict.HEALTHY, headline='Job "web" is up: 1 running, its allocation is healthy')
BLOCKED = Outcome(
    verdict=Verdict.BLOCKED, headline="no room", details=("`encamp job why web` explains why.",)
)


def changing(healthy: int) -> Outcome:
    front = Standing(group="front", stage=Stage.CHANGING, wanted=2, healthy=healthy, deadline_ns=NOW_NS)
    return msgspec.structs.replace(
        UNDER_WAY, groups=(front,), deployment_id=ROLLOUT.id, deployment_status="running: under way"
    )


@pytest.fixture
def job_file(tmp_path: Path) -> Path:
    path = tmp_path / "web.hcl"
    path.write_text(JOB_FILE % "service")
    return path


@pytest.fixture
def batch_file(tmp_path: Path) -> Path:
    path = tmp_path / "batch.hcl"
    path.write_text(JOB_FILE % "batch")
    return path


def serve_run(
    agent: ScriptedAgent, *outcomes: Outcome, type: str = "service", allocs: Any = (), evaluation: Any = None
) -> None:
    """An agent that takes a job, and shows the outcomes in turn, and `allocs`, a list or an iterator of lists."""
    serve_outcomes(agent, *outcomes or [UNDER_WAY])
    agent.on(api.JOB_REGISTER, api.JobRegisterResponse(eval_id=EVAL, job_modify_index=7, warnings=("soft",)))
    agent.on(api.EVAL_GET, api.EvalResponse(evaluation=evaluation or make_eval()))
    agent.on(
        api.JOB_GET,
        api.JobResponse(job=make_job(type=type, status="dead" if type == "batch" else "running")),
    )
    agent.on(api.JOB_WHY, api.JobWhyResponse(id="web", status="running"))
    steps = iter(allocs) if hasattr(allocs, "__next__") else itertools.repeat(allocs)
    agent.on(api.ALLOC_LIST, lambda _: api.AllocListResponse(allocations=tuple(next(steps))))


def test_run_follows_until_healthy(agent: ScriptedAgent, encamp: Encamp, job_file: Path) -> None:
    steps = itertools.chain([[make_alloc()], [running()]], itertools.repeat([running(healthy=True)]))
    serve_run(agent, changing(0), changing(0), changing(1), UP, allocs=steps)
    result = encamp("job", "run", "-var", "count=1", str(job_file))
    assert result.code == 0, result
    assert 'Monitoring evaluation "5f3a0000"' in result.out
    assert 'Allocation "8a1f0000" created: node "3c9e0000", group "front"' in result.out
    assert '"pending" -> "running"' in result.out
    assert 'Job "web" is up: 1 running, its allocation is healthy' in result.out
    assert [result.out.count(f'Group "front": {count} of 2 healthy') for count in (0, 1)] == [1, 1]
    assert result.out.count('Deployment "d5f3a000" running: under way') == 1
    assert "Warning: soft" in result.err
    (request,) = agent.called(api.JOB_REGISTER)
    assert request.job.task_groups[0].name == "front"
    assert request.submission.variables == {"count": "1"} and 'job "web"' in request.submission.source
    assert not request.enforce_index


@pytest.mark.parametrize(
    ("verdict", "code", "word"),
    [
        (Verdict.HEALTHY, 0, "healthy"),
        (Verdict.PROMOTABLE, 0, "promotable"),
        (Verdict.PLACED, 0, "placed"),
        (Verdict.COMPLETE, 0, "complete"),
        (Verdict.BLOCKED, 2, "blocked"),
        (Verdict.UNREACHABLE, 2, "blocked"),
        (Verdict.UNHEALTHY, 1, "unhealthy"),
        (Verdict.FAILED, 1, "failed"),
        (Verdict.SUPERSEDED, 1, "failed"),
        (Verdict.TIMED_OUT, 1, "timed-out"),
    ],
)
def test_run_reports_the_verdict_of_the_servers(agent, encamp, job_file, verdict, code, word):
    serve_run(
        agent, Outcome(verdict=verdict, headline="So it is", details=("a\x1b[2Jb",), warnings=("mind",))
    )
    result = encamp("run", "-json-output", str(job_file))
    data = json.loads(result.out)
    assert (result.code, data["ExitCode"], data["Outcome"], data["Message"]) == (code, code, word, "So it is")
    assert "    a [2Jb\n" in result.err and "Warning: mind" in result.err


@pytest.mark.parametrize(("until", "words"), [("promotable", "waiting for promotion"), ("healthy", "is up")])
def test_run_ends_at_canaries_or_goes_on_behind_them(agent, encamp, job_file, until, words):
    serve_run(agent, Outcome(verdict=Verdict.PROMOTABLE, headline="waiting for promotion"), UP)
    result = encamp("run", "-until", until, str(job_file))
    assert result.code == 0 and words in result.out.splitlines()[-1]


def test_a_failure_during_a_deployment_is_reported_once_with_the_deadline(agent, encamp, job_file):
    ailing = AilingAllocation(
        id=ALLOC_2, group="front", ailment="has failed", has_failed=True, lines=("Exit 3",)
    )
    trouble = msgspec.structs.replace(changing(0), ailing=(ailing,))
    serve_run(agent, trouble, trouble, UP)
    out = encamp("run", str(job_file)).out
    assert out.count('Allocation "8a1f0000" of group "front" has failed') == out.count("Exit 3") == 1
    assert "until 2026-01-02T03:04:05Z (progress_deadline)" in out


def test_deploy_follows_the_revert_of_a_failed_release_and_ends_with_the_way_to_its_data(
    agent, encamp, job_file
):
    revert = Outcome(verdict=Verdict.HEALTHY, headline="up again", version=1, returns_to=0)
    failure = api.JobOutcomeResponse(
        outcome=Outcome(verdict=Verdict.FAILED, headline="it failed"),
        revert=revert,
        data_warning="half migrated",
    )
    serve_run(agent)
    agent.on(
        api.JOB_OUTCOME,
        lambda query: api.JobOutcomeResponse(outcome=revert) if query.version == 1 else failure,
    )
    agent.on(api.IMAGE_HOSTS, api.ImageHostsResponse())
    agent.on(api.SERVER_MEMBERS, api.MembersResponse(feature_level=LEVEL))
    result = encamp("deploy", str(job_file))
    assert result.code == 1 and result.out.splitlines()[-5:] == [
        "==> it failed",
        "==> Rolling back to version 0",
        "==> up again",
        "==> The release has failed, and the previous one is back. Fix it, and deploy again.",
        "==> half migrated",
    ]


@pytest.mark.parametrize(
    "command", ["job run FILE", "deploy FILE", "env set web A=1", "rollback web", "job retry web"]
)
def test_no_change_begins_while_a_server_is_too_old(agent, encamp, job_file, command):
    def refuse(_: Any) -> Any:
        raise Unavailable("finish the upgrade of server s2", too_old=True)

    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(),)))
    serve_run(agent)
    agent.on(api.JOB_OUTCOME, refuse)
    result = encamp(*command.replace("FILE", str(job_file)).split())
    assert result.code == 1 and "nothing was changed: finish the upgrade of server s2" in result.err
    assert not any(api.OPERATIONS[name].is_write for name, _ in agent.calls)


def test_run_exits_2_when_something_is_not_placed(
    agent: ScriptedAgent, encamp: Encamp, job_file: Path
) -> None:
    blocked = make_eval(failed_tg_allocs={"front": METRIC}, blocked_eval=ALLOC_2)
    serve_run(agent, BLOCKED, evaluation=blocked)
    result = encamp("run", str(job_file))
    assert result.code == 2
    assert 'Dimension "memory" exhausted on 1 node' in result.out
    assert "encamp job why web" in result.out


def test_run_exits_1_when_time_is_up(agent: ScriptedAgent, encamp: Encamp, job_file: Path) -> None:
    serve_run(agent, allocs=[make_alloc()])
    result = encamp("run", "-timeout", "300ms", str(job_file))
    assert result.code == 1
    assert "is not healthy after" in result.out


def test_run_says_that_the_job_goes_on_when_its_server_does_not(
    agent: ScriptedAgent, encamp: Encamp, job_file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    serve_run(agent)

    def gone(_: Any) -> Any:
        raise Unavailable("no server can be reached")

    agent.on(api.EVAL_GET, gone)
    monkeypatch.setattr("daemon.cli.following.follow.PATIENCE_S", 0.0)
    monkeypatch.setattr("daemon.cli.following.follow.POLL_S", 0.01)
    done = encamp("job", "run", str(job_file))
    assert done.code == 1 and "no server can be reached" in done.err
    assert "stays submitted" in done.err


def test_detach_returns_at_once(agent: ScriptedAgent, encamp: Encamp, job_file: Path) -> None:
    serve_run(agent)
    result = encamp("run", "-detach", str(job_file))
    assert result.code == 0
    assert result.out.splitlines() == ["Job registration successful", f"Evaluation ID: {EVAL}"]
    assert agent.called(api.EVAL_GET) == []


@pytest.mark.parametrize("args", [(), ("-wait",)])
def test_a_batch_job_is_followed_to_its_end_only_on_request(agent, encamp, batch_file, args):
    serve_run(agent, Outcome(verdict=Verdict.COMPLETE, headline="done"), type="batch")
    assert encamp("run", *args, str(batch_file)).code == 0
    assert agent.called(api.JOB_OUTCOME)[-1].skips_completion is not bool(args)


def test_json_output_is_json_alone_on_stdout(agent: ScriptedAgent, encamp: Encamp, job_file: Path) -> None:
    serve_run(agent, BLOCKED, evaluation=make_eval(failed_tg_allocs={"front": METRIC}))
    result = encamp("run", "-json-output", str(job_file))
    data = json.loads(result.out)
    assert result.code == 2
    assert (data["JobID"], data["Outcome"], data["ExitCode"]) == ("web", "blocked", 2)
    assert data["FailedTGAllocs"]["front"]["DimensionExhausted"] == {"memory": 1}
    assert "Monitoring evaluation" in result.err


def test_check_index_is_sent(agent: ScriptedAgent, encamp: Encamp, job_file: Path) -> None:
    serve_run(agent)
    assert encamp("run", "-detach", "-check-index", "0", str(job_file)).code == 0
    (request,) = agent.called(api.JOB_REGISTER)
    assert request.enforce_index and request.job_modify_index == 0


def test_a_conflict_is_explained(agent: ScriptedAgent, encamp: Encamp, job_file: Path) -> None:
    def refuse(_: Any) -> Any:
        raise Conflict("job web has modify index 9, not 3; plan it again")

    agent.on(api.JOB_REGISTER, refuse)
    result = encamp("run", "-check-index", "3", str(job_file))
    assert result.code == 1 and "modify index 9, not 3" in result.err


def test_a_bad_file_is_never_submitted(agent: ScriptedAgent, encamp: Encamp, tmp_path: Path) -> None:
    bad = tmp_path / "bad.hcl"
    bad.write_text('job "web" {\n  datacentres = ["dc1"]\n}\n')
    result = encamp("run", str(bad))
    assert result.code == 1
    assert "bad.hcl:2:3" in result.err and "datacenters" in result.err
    assert encamp("plan", str(bad)).code == 255
    assert agent.calls == []


def test_output_prints_the_job_without_an_agent(encamp: Encamp, job_file: Path) -> None:
    result = encamp("run", "-output", "-namespace", "team", "-address", "127.0.0.1:1", str(job_file))
    assert result.code == 0
    assert json.loads(result.out)["Job"]["Namespace"] == "team"


def test_validate_needs_no_agent(encamp: Encamp, job_file: Path, tmp_path: Path) -> None:
    assert encamp("validate", str(job_file)).out == "Job validation successful\n"
    bad = tmp_path / "bad.hcl"
    bad.write_bytes(b"\x00\xff\x01")
    result = encamp("validate", str(bad))
    assert result.code == 1 and "is not valid" in result.err
    answer = encamp("validate", "-json-output", str(bad))
    assert answer.code == 1 and json.loads(answer.out)["Valid"] is False


def test_var_forms(encamp: Encamp, job_file: Path, tmp_path: Path) -> None:
    values = tmp_path / "x.vars"
    values.write_text("count = 4\n")
    for args in (("-var", "count=4"), ("-var=count=4",), ("-var-file", str(values))):
        result = encamp("run", "-output", *args, str(job_file))
        assert result.code == 0, result
        assert json.loads(result.out)["Job"]["TaskGroups"][0]["Count"] == 4
    assert encamp("run", "-output", "-var", "count", str(job_file)).code == 1


@pytest.mark.parametrize(
    ("annotation", "failed_groups", "code"),
    [
        (GroupAnnotation(ignore=1), {}, 0),
        (GroupAnnotation(in_place_update=1), {}, 0),
        (GroupAnnotation(place=2), {}, 1),
        (GroupAnnotation(stop=1), {}, 1),
        (GroupAnnotation(), {"front": METRIC}, 1),
    ],
)
def test_plan(
    agent: ScriptedAgent,
    encamp: Encamp,
    job_file: Path,
    annotation: GroupAnnotation,
    failed_groups: Any,
    code: int,
) -> None:
    agent.on(
        api.JOB_PLAN,
        api.JobPlanResponse(
            annotations={"front": annotation}, failed_tg_allocs=failed_groups, job_modify_index=12
        ),
    )
    result = encamp("plan", str(job_file))
    assert result.code == code, result
    assert "Job Modify Index: 12" in result.out
    assert f"encamp job run -check-index 12 {job_file}" in result.out
    assert ("Failed to place" in result.out) is bool(failed_groups)


def test_plan_error_is_255(agent: ScriptedAgent, encamp: Encamp, job_file: Path) -> None:
    def refuse(_: Any) -> Any:
        raise InvalidInput("no such datacenter")

    agent.on(api.JOB_PLAN, refuse)
    assert encamp("plan", str(job_file)).code == 255


def test_status_lists_and_shows_one(agent: ScriptedAgent, encamp: Encamp) -> None:
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(),)))
    agent.on(api.JOB_GET, api.JobResponse(job=make_job(), summary={"front": api.GroupSummary(running=1)}))
    agent.on(api.ALLOC_LIST, api.AllocListResponse(allocations=(running(),)))
    agent.on(api.EVAL_LIST, api.EvalListResponse(evaluations=(make_eval(),)))
    agent.on(api.JOB_LATEST_DEPLOYMENT, api.DeploymentResponse(deployment=ROLLOUT))
    assert "web  service" in encamp("status").out
    assert json.loads(encamp("status", "-json").out)[0]["ID"] == "web"
    one = encamp("status", "-evals", "we")
    assert one.code == 0
    for heading in ("Summary", "Evaluations", "Allocations"):
        assert f"\n{heading}\n" in one.out
    assert all(len(line) <= 80 for line in one.out.splitlines())
    assert json.loads(encamp("status", "-json", "web").out)["Job"]["ID"] == "web"
    assert "\x1b[" in encamp("status", "-force-color").out


def test_status_shows_what_is_missing(agent: ScriptedAgent, encamp: Encamp) -> None:
    blocked = make_eval(status="blocked", failed_tg_allocs={"front": METRIC})
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(),)))
    agent.on(api.JOB_GET, api.JobResponse(job=make_job()))
    agent.on(api.ALLOC_LIST, api.AllocListResponse())
    agent.on(api.EVAL_LIST, api.EvalListResponse(evaluations=(blocked,)))
    agent.on(api.JOB_LATEST_DEPLOYMENT, api.DeploymentResponse())
    agent.on(api.EVAL_GET, api.EvalResponse(evaluation=blocked))
    out = encamp("status", "web").out
    assert "Placement Failure" in out and "encamp job why web" in out and "No allocations placed" in out


def test_lists_are_read_page_by_page(agent: ScriptedAgent, encamp: Encamp) -> None:
    def page(request: Any) -> Any:
        assert request.per_page > 0
        if not request.next_token:
            return api.JobListResponse(jobs=(make_stub(id="a"),), next_token="b")
        return api.JobListResponse(jobs=(make_stub(id="b"),))

    agent.on(api.JOB_LIST, page)
    assert [row.split()[0] for row in encamp("status").out.splitlines()[1:]] == ["a", "b"]


def test_namespace_and_region_go_with_every_request(agent: ScriptedAgent, encamp: Encamp) -> None:
    agent.on(api.JOB_LIST, api.JobListResponse())
    encamp("status", "-namespace", "*", "-region", "west")
    (request,) = agent.called(api.JOB_LIST)
    assert (request.namespace, request.region) == ("*", "west")


def test_ambiguous_and_unknown_jobs(agent: ScriptedAgent, encamp: Encamp) -> None:
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(id="web-1"), make_stub(id="web-2"))))
    result = encamp("why", "web")
    assert result.code == 1 and result.out == ""
    assert "web-1" in result.err and "web-2" in result.err
    agent.on(api.JOB_LIST, api.JobListResponse())
    unknown = encamp("why", "web")
    assert unknown.code == 1 and "encamp job status" in unknown.err


def test_why(agent: ScriptedAgent, encamp: Encamp) -> None:
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(), make_stub(id="web-2"))))
    agent.on(api.JOB_WHY, api.JobWhyResponse(id="web", status="pending", headline="no node is ready"))
    assert encamp("why", "web").out == 'Job "web": no node is ready\n'
    assert json.loads(encamp("why", "-json", "web").out)["Ok"] is False


def test_stop_waits_until_nothing_runs(agent: ScriptedAgent, encamp: Encamp) -> None:
    stopping = running(desired_status="stop")
    steps = itertools.chain([[stopping]] * 3, itertools.repeat([make_alloc(client_status="complete")]))
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(),)))
    serve_run(agent, allocs=steps)
    agent.on(api.JOB_DEREGISTER, api.EvalIdResponse(eval_id=EVAL))
    result = encamp("stop", "-purge", "web")
    assert result.code == 0, result
    assert 'Job "web" has stopped' in result.out
    assert not any(request.no_shutdown_delay for request in agent.called(api.JOB_DEREGISTER))


@pytest.mark.parametrize("words", [("stop", "web"), ("job", "eval", "web")])
def test_an_evaluation_that_a_newer_one_replaces_is_no_failure(agent, encamp, words):
    newer = make_eval(id="6e4b" + EVAL[4:], create_index=9)
    evaluations = {EVAL: make_eval(status="canceled", create_index=8), newer.id: newer}
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(),)))
    serve_run(agent)
    agent.on(api.EVAL_GET, lambda request: api.EvalResponse(evaluation=evaluations[request.id]))
    agent.on(api.EVAL_LIST, api.EvalListResponse(evaluations=(newer,)))
    for operation in (api.JOB_DEREGISTER, api.JOB_EVALUATE):
        agent.on(operation, api.EvalIdResponse(eval_id=EVAL))
    result = encamp(*words)
    assert result.code == 0 and 'Evaluation "6e4b0000" finished with status "complete"' in result.out


def test_the_purge_of_a_job_that_does_not_stop_is_left_to_the_servers(
    agent: ScriptedAgent, encamp: Encamp, monkeypatch: Any
) -> None:
    monkeypatch.setattr("daemon.cli.following.follow.stop_limit_s", lambda _: 0.3)
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(),)))
    serve_run(agent, allocs=itertools.repeat([running(desired_status="stop")]))
    agent.on(api.JOB_DEREGISTER, api.EvalIdResponse(eval_id=EVAL))
    result = encamp("stop", "-purge", "web")
    assert result.code == 1 and "when it has stopped" in result.err
    assert [request.purge for request in agent.called(api.JOB_DEREGISTER)] == [True]


def test_stop_waits_beyond_its_limit_while_allocations_go_on_ending(agent, encamp, monkeypatch):
    # each round of waiting then ends after its first look at the allocations
    monkeypatch.setattr("daemon.cli.following.follow.stop_limit_s", lambda _: -1.0)
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(),)))
    steps = [[running(id=f"{n:08}", desired_status="stop") for n in range(left)] for left in range(9, 0, -1)]
    serve_run(agent, allocs=itertools.chain(steps, itertools.repeat([make_alloc(client_status="complete")])))
    agent.on(api.JOB_DEREGISTER, api.EvalIdResponse(eval_id=EVAL))
    result = encamp("stop", "web")
    assert result.code == 0 and 'Job "web" has stopped' in result.out


def test_stop_without_waiting_purges_at_once(agent: ScriptedAgent, encamp: Encamp) -> None:
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(),)))
    serve_run(agent, allocs=itertools.repeat([running()]))
    agent.on(api.JOB_DEREGISTER, api.EvalIdResponse(eval_id=EVAL))
    assert encamp("stop", "-purge", "-detach", "web").code == 0
    assert [request.purge for request in agent.called(api.JOB_DEREGISTER)] == [True]


def test_stop_never_guesses(agent: ScriptedAgent, encamp: Encamp) -> None:
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(),)))
    result = encamp("stop", "we")
    assert result.code == 1 and "-yes" in result.err
    assert agent.called(api.JOB_DEREGISTER) == []


@pytest.mark.parametrize(
    ("step", "message"),
    [
        ({"begun": ("8a1f0000-a",), "pending": ("8a1f0000-a",)}, "after 0.05 s: allocation 8a1f0000"),
        ({"begun": ("8a1f0000-a",), "failure": "the disk is full"}, "the disk is full"),
        (
            {"waiting": "1 of 3 are available."},
            "2 allocations not restarted after 0.05 s. 1 of 3 are available.",
        ),
    ],
)
def test_restart_says_why_it_fails(agent: ScriptedAgent, encamp: Encamp, step, message) -> None:
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(),)))
    agent.on(api.JOB_RESTART, api.JobRestartResponse(cursor="next", total=3, remaining=2, **step))
    result = encamp("job", "restart", "-timeout", "50ms", "web")
    assert result.code == 1
    assert message in result.err


def test_restart_continues_after_an_error_if_asked_to(agent: ScriptedAgent, encamp: Encamp) -> None:
    steps = {
        "": api.JobRestartResponse(
            cursor="2", total=2, remaining=1, begun=("a",), failure="the disk is full"
        ),
        "2": api.JobRestartResponse(cursor="3", total=2, begun=("b",), pending=("b",)),
        "3": api.JobRestartResponse(total=2, finished=("b",)),
    }
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(),)))
    agent.on(api.JOB_RESTART, lambda request: steps[request.cursor])
    result = encamp("job", "restart", "-on-error", "continue", "web")
    assert result.code == 1
    assert 'Allocation "b" is running' in result.out
    assert "1 of 2 batches failed" in result.out


def test_inspect_and_history(agent: ScriptedAgent, encamp: Encamp) -> None:
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(),)))
    agent.on(api.JOB_GET, api.JobResponse(job=make_job(version=1)))
    agent.on(
        api.JOB_VERSIONS, api.JobVersionsResponse(versions=(make_job(version=1), make_job(reverts_to=0)))
    )
    failed = Deployment(
        id="d", job_id="web", job_version=0, status=DeploymentStatus.FAILED, status_description="why"
    )
    agent.on(api.JOB_DEPLOYMENTS, api.DeploymentListResponse(deployments=(failed,)))
    assert "Reverts To  = version 0\nDeployment  = failed: why" in encamp("history", "web").out
    agent.on(api.JOB_SOURCE, api.JobSourceResponse(submission=JobSource(source='job "web" {}')))
    assert json.loads(encamp("inspect", "web").out)["Job"]["Version"] == 1
    assert json.loads(encamp("inspect", "-version", "0", "web").out)["Job"]["Version"] == 0
    assert "keep: 1, 0" in encamp("inspect", "-version", "9", "web").err
    assert encamp("inspect", "-hcl", "web").out == 'job "web" {}\n'
    assert [line for line in encamp("history", "web").out.splitlines() if line.startswith("Version")] == [
        "Version     = 1",
        "Version     = 0",
    ]
    assert len(json.loads(encamp("history", "-json", "web").out)) == 2


def test_eval_forces_and_follows(agent: ScriptedAgent, encamp: Encamp) -> None:
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(),)))
    agent.on(api.JOB_EVALUATE, api.EvalIdResponse(eval_id=EVAL))
    serve_run(agent, BLOCKED, evaluation=make_eval(failed_tg_allocs={"front": METRIC}))
    assert encamp("job", "eval", "-force-reschedule", "web").code == 2
    assert agent.called(api.JOB_EVALUATE)[0].force_reschedule
    assert encamp("job", "eval", "-detach", "web").out == f"Evaluation ID: {EVAL}\n"


def test_dispatch_sends_payload_and_meta(agent: ScriptedAgent, encamp: Encamp, tmp_path: Path) -> None:
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(id="encode"),)))
    agent.on(
        api.JOB_DISPATCH, api.JobDispatchResponse(dispatched_job_id="encode/dispatch-1-ab", eval_id=EVAL)
    )
    payload = tmp_path / "video.json"
    payload.write_bytes(b"{}")
    done = encamp(
        "job", "dispatch", "-detach", "-meta", "size=large", "-priority", "70", "encode", str(payload)
    )
    assert done.code == 0 and "encode/dispatch-1-ab" in done.out
    [request] = agent.called(api.JOB_DISPATCH)
    assert (request.payload, request.meta, request.priority) == (b"{}", {"size": "large"}, 70)
    assert encamp("job", "dispatch", "-meta", "nonsense", "encode").code == 1
    assert encamp("job", "dispatch", "encode", str(tmp_path / "absent")).code == 1


def test_a_periodic_job_is_launched_by_force(agent: ScriptedAgent, encamp: Encamp) -> None:
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(id="nightly"),)))
    agent.on(api.PERIODIC_FORCE, api.PeriodicForceResponse(job_id="nightly/periodic-1", eval_id=EVAL))
    done = encamp("job", "periodic", "force", "-detach", "nightly")
    assert done.code == 0 and "nightly/periodic-1" in done.out


def test_a_forced_launch_without_room_says_that_it_stays_queued(agent, encamp):
    serve_run(agent, BLOCKED, evaluation=make_eval(failed_tg_allocs={"front": METRIC}, blocked_eval=ALLOC_2))
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(id="nightly"),)))
    agent.on(api.PERIODIC_FORCE, api.PeriodicForceResponse(job_id="nightly/periodic-1", eval_id=EVAL))
    done = encamp("job", "periodic", "force", "-wait", "nightly")
    assert done.code == 2 and "`encamp job stop nightly/periodic-1` withdraws it" in done.err


def test_status_of_a_periodic_job_shows_its_launches(agent: ScriptedAgent, encamp: Encamp) -> None:
    job = make_job(id="nightly", type="batch", periodic=PeriodicConfig(specs=("@daily",)))
    runs = (
        Run(job_id="nightly/periodic-2", launch_ns=2 * 10**18),
        Run(launch_ns=10**18, outcome="skipped", reason="the last launch still runs"),
    )
    row = Launches(namespace="default", job_id="nightly", runs=runs)
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(id="nightly"),)))
    agent.on(
        api.JOB_GET,
        api.JobResponse(
            job=job, launches=row, next_launch_ns=3 * 10**18, children=api.JobChildren(running=1, dead=4)
        ),
    )
    agent.on(api.ALLOC_LIST, api.AllocListResponse())
    agent.on(api.EVAL_LIST, api.EvalListResponse())
    agent.on(api.JOB_LATEST_DEPLOYMENT, api.DeploymentResponse())
    agent.on(api.JOB_LAUNCHES, api.LaunchListResponse(counts=LaunchCounts(running=1, complete=3, failed=1)))
    out = encamp("job", "status", "nightly").out
    assert "0 queued, 1 running, 3 complete, 1 failed, 0 stopped" in out and "garbage collected" in out
    assert "`encamp job status -launches -failed nightly`" in out
    assert json.loads(encamp("job", "status", "-json", "nightly").out)["LaunchCounts"]["Failed"] == 1
    assert "Next Periodic Launch = 2065-01-24T05:20:00Z (in" in out
    assert "0 pending, 1 running, 4 dead" in out
    assert "nightly/periodic-2" in out and "the last launch still runs" in out
    assert max(len(line) for line in out.splitlines()) <= 100


def test_status_lists_all_pages_of_launches(agent: ScriptedAgent, encamp: Encamp) -> None:
    def page(request):
        number = request.next_token or "1"
        launch = api.LaunchStub(
            id=f"fan/{number}", outcome="failed", meta={"in": f"a {number}"}, cause="Exit Code: 7"
        )
        if request.next_token:
            return api.LaunchListResponse(launches=(launch,))
        return api.LaunchListResponse(launches=(launch,), next_token="2", counts=LaunchCounts(failed=2))

    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(id="fan"),)))
    agent.on(api.JOB_LAUNCHES, page)
    _, first, second, _, counts, _ = encamp("job", "status", "-launches", "-failed", "fan").out.splitlines()
    assert "'in=a 1'" in first and "'in=a 2'" in second and "Exit Code: 7" in second and "2 failed" in counts
    listed = json.loads(encamp("job", "status", "-outcome", "stopped", "-json", "fan").out)
    assert [launch["Meta"] for launch in listed] == [{"in": "a 1"}, {"in": "a 2"}]
    encamp("job", "status", "-launches", "fan")
    assert [request.outcome for request in agent.called(api.JOB_LAUNCHES)][::2] == ["failed", "stopped", ""]
    assert "name the job" in encamp("job", "status", "-launches").err
    assert "contradicts" in encamp("job", "status", "-failed", "-outcome", "queued", "fan").err


def test_a_busy_leader_is_asked_again_and_other_refusals_are_not(
    agent: ScriptedAgent, encamp: Encamp, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(),)))
    answers = iter(
        [Unavailable("busy: too much", retry_after_s=0.01, busy=True), api.EvalIdResponse(eval_id=EVAL)]
    )

    def answer(_: Any) -> Any:
        found = next(answers)
        if isinstance(found, Exception):
            raise found
        return found

    agent.on(api.JOB_EVALUATE, answer)
    done = encamp("job", "eval", "-detach", "web")
    assert done.code == 0 and "busy: too much" in done.err
    answers = iter([Unavailable("the connection was lost", retry_after_s=0.01)])
    assert encamp("job", "eval", "-detach", "web").code == 1
    monkeypatch.setattr("daemon.cli.connection.session.BUSY_S", 0.0)
    answers = iter([Unavailable("busy: too much", retry_after_s=0.01, busy=True)])
    assert encamp("job", "eval", "-detach", "web").code == 1


def test_a_block_that_the_servers_do_not_know_is_not_sent(
    agent: ScriptedAgent, encamp: Encamp, tmp_path: Path
) -> None:
    """An older server would drop it and run the rest."""
    serve_run(agent, allocs=[running(healthy=True)])
    agent.on(api.SERVER_MEMBERS, api.MembersResponse(feature_level=6))
    path = tmp_path / "web.hcl"
    path.write_text(
        (JOB_FILE % "service").replace('driver = "raw_exec"', 'driver = "raw_exec"\n kill_signal = "SIGINT"')
    )
    with newer(Task, "kill_signal", 7):
        refused = encamp("job", "run", "-detach", str(path))
        assert refused.code == 1 and "kill_signal was not sent" in refused.err, refused
        assert not agent.called(api.JOB_REGISTER)
        agent.on(api.SERVER_MEMBERS, api.MembersResponse(feature_level=7))
        assert encamp("job", "run", "-detach", str(path)).code == 0
        [sent] = agent.called(api.JOB_REGISTER)
        assert sent.job.task_groups[0].tasks[0].kill_signal == "SIGINT"


@pytest.mark.parametrize("state", ["running", "dead"])
def test_stop_warns_of_tasks_on_a_node_that_was_down_already(agent, encamp, state):
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(),)))
    lost = make_alloc(client_status="lost", desired_status="stop", task_states={"t": TaskState(state=state)})
    serve_run(agent, allocs=itertools.repeat([lost]))
    agent.on(api.JOB_DEREGISTER, api.EvalIdResponse(eval_id=EVAL))
    assert ("may still run" in encamp("stop", "web").err) == (state == "running")
