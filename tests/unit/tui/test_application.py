"""The page of an application, and what its keys do."""

from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace

from contrib.pictures.application import BATCH_RUN, PROJECT
from daemon.api.batch import BATCH_STATUS
from daemon.cli.connection.settings import Settings
from tests.support.tuikit import seen, stage
from tests.unit.tui.test_random_keys import burst, key
from tui.commands import Caution, Runner


@asynccontextmanager
async def page_of(job=PROJECT):
    async with stage(first="jobs") as hands:
        hands.app.runner.job = job
        await hands.press("enter")
        yield hands.app


async def press(app, *keys):
    """One at a time, without waiting for the actions that wait for an answer."""
    for name in keys:
        await burst(app, [key(name)])


def shows(app, *texts):
    screen = seen(app)
    assert all(text in screen for text in texts), screen


async def test_the_first_tab_answers_the_usual_questions_at_80x24():
    async with page_of() as app:
        shows(app, "https://billing.example.com/", "commit 3aed39a45a00", "5h ago", "passed 4h ago")
        shows(app, "postgres:17", "m1, m2, m3", "next in 19h", "s shell", "b rollback", "O forward")
        await press(app, "j", "j", "l")
        assert app.page.subject["group"] == "web"
        await press(app, "escape", "shift+tab")
        shows(app, "Because of")


async def test_a_rollback_shows_its_warnings_first_and_names_the_versions_that_it_has_shown():
    async def dry_run(words, namespace):
        return [*(f"difference {number}" for number in range(30)), Caution("Warning: old data", "yellow")]

    async with page_of() as app:
        app.runner.report = dry_run
        await press(app, "b")
        shows(app, "old data", "difference 0", "Roll back job billing to version 3?", "y yes")
        await press(app, "pagedown", "pagedown")
        shows(app, "difference 29")
        await press(app, "y")
        assert app.runner.ran[-1] == ("rollback", "-prior-version=4", "-version=3", "-yes", "--", "billing")


async def test_a_secret_is_neither_shown_nor_an_argument():
    started = []

    async def follow(words, namespace, check, secret):
        started.append((words, secret))
        yield ["rolled out"]

    async with page_of() as app:
        app.runner.follow = follow
        await press(app, "$")
        assert "a-long-random-text" not in seen(app)
        await press(app, "enter")
        shows(app, "a-long-random-text")
        await press(app, "e", "enter", *"s3 ")
        assert "s3" not in seen(app)
        await press(app, "enter", "y")
        assert started == [(("env", "set", "--", "billing", "SECRET_KEY"), "s3 ")]
        app.execute("env set billing KEY=s3")
        await press(app, "H")
        assert "s3" not in seen(app)


@pytest.mark.real_time
async def test_a_command_gets_its_secret_on_standard_input():
    runner = Runner(Settings())
    runner.command = lambda argv, namespace: ["cat"]
    assert [lines async for lines in runner.follow((), check=True, secret="s3")] == [["s3"]]


async def test_a_shell_on_a_job_asks_for_the_service_and_a_run_for_its_command():
    async with page_of() as app:
        commands = []
        app.run_in_terminal = lambda argv, *more, **options: commands.append(argv[1:])
        await press(app, "j", "j", "o", *"ls -l", "enter", "y", "escape", "s")
        shows(app, "Which service of billing?")
        await press(app, "enter")
        assert commands == [
            ["once", "-task", "web", "--", "billing/web", "ls", "-l"],
            ["alloc", "exec", "-task", "server", "db-0", "/bin/sh"],
        ]


async def test_a_forward_is_started_listed_and_stopped():
    async with page_of() as app:
        await press(app, "O", *"5432", "enter")
        shows(app, "127.0.0.1:15432", "billing/db", "listening")
        await press(app, "ctrl+q")
        shows(app, "Still running: the forward")
        await press(app, "n", "K", "y")
        assert not app.forwards


async def test_batch_work_shows_its_progress_and_retries_its_failed_inputs():
    async with page_of(BATCH_RUN) as app:
        shows(app, "71 of 200 succeeded", "cat.png", "Exit Code: 1", "Y retry")
        await press(app, "enter")
        shows(app, "alloc status 8a1f")
        await press(app, "escape", "Y", "y")
        assert app.runner.ran[-1] == ("job", "retry", "--", "billing")


async def test_inputs_that_ran_out_of_memory_are_offered_more():
    async with page_of(BATCH_RUN) as app:
        real = app.runner.ask

        async def ask(method, *given, **fields):
            answer = await real(method, *given, **fields)
            if method is not BATCH_STATUS:
                return answer
            return replace(answer, failures=(replace(answer.failures[0], is_out_of_memory=True),))

        app.runner.ask = ask
        await press(app, "Y", *"2G", "enter", "y")
        assert app.runner.ran[-1] == ("batch", "retry", "-detach", "-memory=2G", "--", "billing")


async def test_a_key_that_does_not_apply_says_so():
    async with page_of() as app:
        await press(app, "Y", "4", "s")
        shows(app, "Y does not apply to this job", "s does not apply to what is selected")
