"""Artifacts in the life of a task: events, retries by the restart policy, templates that read them, stops."""

import pytest

from daemon.config.settings import ArtifactSettings
from daemon.model.artifact import Artifact
from daemon.model.policies import SECOND, RestartPolicy
from daemon.model.template import Template
from tests.support.nodekit import Server, make_job, make_task, running, until
from tests.support.webkit import Answer, Web, serving


@pytest.fixture
def web():
    with serving(Web({"/app.tpl": b'{{ env "NOMAD_JOB_NAME" }}'})) as web:
        yield web


def events(server, alloc, kind):
    state = server.allocs[alloc].task_states.get("web")
    return [event.display_message for event in state.events if event.type == kind] if state else []


@pytest.mark.thorough
async def test_a_server_that_fails_once_costs_one_restart_and_its_delay(tmp_path, web):
    answers = [Answer(b"", 500), Answer(b"good")]
    web.pages["/flaky"] = lambda _: answers.pop(0)
    server = Server()
    async with running(tmp_path, server, artifact=ArtifactSettings(allow_loopback=True)) as agent:
        alloc = server.place(make_job(make_task(artifacts=(Artifact(source=f"{web.url}/flaky"),))))
        found = await server.status(alloc, "running")
        assert (agent.config.alloc_path / alloc / "web/local/flaky").read_text() == "good"
        assert events(server, alloc, "Failed Artifact Download") == [
            f"{web.url}/flaky returned 500 Internal Server Error"
        ]
        assert events(server, alloc, "Downloading Artifacts") == ["Downloading flaky"] * 2
        assert found.task_states["web"].restarts == 1


async def test_a_task_without_its_artifact_fails_as_its_restart_policy_says(tmp_path, web):
    never = RestartPolicy(attempts=0, interval_ns=SECOND, delay_ns=0, mode="fail")
    server = Server()
    async with running(tmp_path, server, artifact=ArtifactSettings(allow_loopback=True)):
        job = make_job(make_task(artifacts=(Artifact(source=f"{web.url}/nosuch"),)), restart_policy=never)
        alloc = server.place(job)
        await server.status(alloc, "failed")
        assert events(server, alloc, "Failed Artifact Download") == [
            f"{web.url}/nosuch returned 404 Not Found"
        ]


async def test_a_template_renders_from_an_artifact_and_a_restart_downloads_nothing(tmp_path, web):
    server = Server()
    template = Template(source="local/app.tpl", destination="local/app.conf", change_mode="noop")
    task = make_task(artifacts=(Artifact(source=f"{web.url}/app.tpl"),), templates=(template,))
    async with running(tmp_path, server, artifact=ArtifactSettings(allow_loopback=True)) as agent:
        alloc = server.place(make_job(task))
        await server.status(alloc, "running")
        assert (agent.config.alloc_path / alloc / "web/local/app.conf").read_text() == "job"
        agent.runners[alloc].restart("web", all_tasks=False, reason="a test")
        await until(lambda: server.allocs[alloc].task_states["web"].restarts)
        await until(lambda: server.allocs[alloc].task_states["web"].state == "running")
        assert len(web.asked) == 1


@pytest.mark.thorough
async def test_a_long_download_tells_how_far_it_is_and_ends_when_the_task_is_stopped(
    tmp_path, web, monkeypatch
):
    monkeypatch.setattr("daemon.node.runner.hooks.artifacts.FIRST_PROGRESS_S", 0.7)

    def slow(handler):
        handler.send_response(200)
        handler.send_header("Content-Length", str(4 << 20))
        handler.end_headers()
        while not handler.server.over.wait(0.05):
            handler.wfile.write(bytes(1 << 10))

    web.pages["/slow"] = slow
    server = Server()
    async with running(tmp_path, server, artifact=ArtifactSettings(allow_loopback=True)) as agent:
        alloc = server.place(make_job(make_task(artifacts=(Artifact(source=f"{web.url}/slow"),))))
        await until(
            lambda: any("of 4.0 MiB" in each for each in events(server, alloc, "Downloading Artifacts"))
        )
        server.stop(alloc)
        await server.status(alloc, "complete")
        assert not list((agent.config.alloc_path / alloc / "web/private").iterdir())


@pytest.mark.parametrize("command", ["tool", "${NOMAD_TASK_DIR}/tool", "local/script"])
@pytest.mark.sampled
async def test_a_downloaded_file_or_a_template_runs_as_the_command(tmp_path, web, command):
    web.pages["/tool"] = b"#!/bin/sh\nexec sleep 60"
    task = make_task(
        driver="raw_exec",
        config={"command": command},
        artifacts=(Artifact(source=f"{web.url}/tool"),),
        templates=(Template(source="local/tool", destination="local/script"),),
    )
    server = Server()
    async with running(tmp_path, server, raw_exec=True, artifact=ArtifactSettings(allow_loopback=True)):
        await server.status(server.place(make_job(task)), "running")
