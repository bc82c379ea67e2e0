"""What commands say about jobs that do not work."""

import itertools

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.allocs import CheckResult
from daemon.cli.connection import node_stream
from daemon.cli.following.checks import CheckWatch
from daemon.cli.following.watch import AllocWatch
from daemon.cli.terminal.text import render
from daemon.cli.views import allocs, jobs
from daemon.cli.views.plan import plan
from daemon.jobspec.diff import diff_jobs
from daemon.model.base import encode
from daemon.model.errors import Unavailable
from daemon.model.job import JobSource
from daemon.model.monitoring.last_words import last_words
from daemon.model.networking.service import Check, Service
from daemon.model.tasks import START_FAILURES, TaskEvent, TaskState
from daemon.node.runner import task_events
from tests.support.cli.records import ALLOC, ALLOC_3, NOW_NS, make_alloc, make_job, make_stub, running

GREEN = "\x1b[32m"


def texts(lines):
    return [line.text for line in lines]


@pytest.mark.parametrize("health", ["pending", "blocked", "failed", "restarting", "idle", "unhealthy", ""])
def test_a_job_of_which_nothing_runs_is_not_green(health):
    [_, row] = render(jobs.job_list([make_stub(health=health)], all_namespaces=False), color=True)
    assert GREEN not in row and health in row
    assert ("running" not in row) == (health in ("pending", "blocked", "failed"))


@pytest.mark.parametrize("kind", sorted(START_FAILURES))
def test_a_failure_before_the_start_is_reported_when_it_first_occurs(kind):
    def after(restarts):
        failure = TaskEvent(type=kind, time_ns=NOW_NS, display_message="a:1:4: no key\n  {{ x }}\n     ^")
        events = (failure, task_events.restarting(NOW_NS, 0, "Restart within policy"))
        return make_alloc(task_states={"t": TaskState(restarts=restarts, events=events)})

    watch = AllocWatch()
    watch.step([make_alloc()])
    # the follower adopts the job's allocations after the evaluation, when this one may have failed already
    watch.adopt([after(1)])
    line = f'Task "t" of allocation "{ALLOC[:8]}" could not start: a:1:4: no key. Restart within policy'
    assert texts(watch.step([after(1)])) == [line, "    {{ x }}", "       ^"]
    assert texts(watch.step([after(2)])) == [line]
    source, caret = render(allocs.events(after(1).task_states["t"].events))[3:5]
    assert caret.index("^") == source.index("x")


def test_an_unhealthy_canary_is_reported_with_its_reason():
    reason = 'Not healthy within healthy_deadline: the check of service "api" fails: HTTP status 500'
    state = replace(running().task_states["server"], events=(task_events.unhealthy(NOW_NS, reason),))
    canary = running(False, task_states={"server": state}, client_description="Tasks are running")
    assert last_words(canary) == [reason]


def test_a_failing_check_is_reported_once_and_before_the_deadline():
    job = make_job()
    group = replace(job.task_groups[0], services=(Service(name="api", checks=(Check(),)),))
    watch = CheckWatch(replace(job, task_groups=(group,)), 0)
    assert not CheckWatch(job, 0).due(0.0, [running()])
    assert watch.due(0.0, [running(True, id=ALLOC_3), running()]) == [running()]
    assert not watch.due(1.0, [running()])
    result = CheckResult(
        id="c", service="api", check='service: "api" check', status="failure", status_code=500
    )
    assert texts(watch.step(running(), [result, result])) == [
        f'Allocation "{ALLOC[:8]}": the check of service "api" fails: HTTP status 500'
    ]


def test_the_plan_of_a_new_job_lists_its_fields_only_on_request():
    answer = api.JobPlanResponse(diff=diff_jobs(None, make_job()))
    assert [line.split()[1] for line in render(plan(answer, "f"))[:3]] == ["Job:", "Task", "Task:"]
    assert "KillTimeout" not in str(render(plan(answer, "f"))) and "KillTimeout" in str(
        render(plan(answer, "f", verbose=True))
    )


def serve_job(agent, job, allocations=()):
    agent.on(api.JOB_LIST, api.JobListResponse(jobs=(make_stub(),)))
    agent.on(api.JOB_GET, api.JobResponse(job=job, health="idle"))
    agent.on(api.ALLOC_LIST, api.AllocListResponse(allocations=allocations))
    agent.on(api.EVAL_LIST, api.EvalListResponse())
    agent.on(api.JOB_LATEST_DEPLOYMENT, api.DeploymentResponse())


def test_the_source_of_a_scaled_job_comes_with_a_note(agent, encamp):
    serve_job(agent, make_job())
    source = JobSource(source="job {}\n", written_counts={"front": 3})
    agent.on(api.JOB_SOURCE, api.JobSourceResponse(submission=source))
    result = encamp("job", "inspect", "-hcl", "web")
    assert result.out == "job {}\n" and 'Group "front" was scaled' in result.err


def serve_logs(agent, is_connected):
    async def logs(request, stream):
        if not is_connected(request):
            raise Unavailable("the node is not connected", retry_after_s=3)
        await stream.send(encode(api.FileFrame(data=b"hello\n", file="t.stdout.0")))

    serve_job(agent, make_job(), (running(), running(id=ALLOC_3)))
    agent.on_stream(api.FS_LOGS, logs)


@pytest.mark.parametrize("options", [(), ("-n", "5")])
def test_job_logs_waits_for_a_node_that_is_about_to_connect(agent, encamp, monkeypatch, options):
    monkeypatch.setattr(node_stream, "RETRY_S", 0)
    attempts = itertools.count()
    serve_logs(agent, lambda request: next(attempts) > 2)
    result = encamp("job", "logs", "-stdout", *options, "web")
    assert (result.code, result.out.count("hello"), result.err) == (0, 2, "")


def test_job_logs_shows_the_rest_and_fails_when_logs_are_missing(agent, encamp, monkeypatch):
    monkeypatch.setattr(node_stream, "WAIT_S", 0)
    serve_logs(agent, lambda request: request.id == ALLOC_3)
    result = encamp("job", "logs", "-stdout", "web")
    assert (result.code, result.out.count("hello")) == (1, 1) and "1 of 2 could not be read" in result.err
