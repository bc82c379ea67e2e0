"""The raw_exec driver keeps the contract, on real processes."""

import os
from pathlib import Path

import msgspec
import pytest

from plugins import configblock
from plugins.driver import ConfigError, DriverError, TaskNotFound
from plugins.kit import eventually
from plugins.raw_exec.driver import RawExecDriver
from tests.support.contracts import RawExecContract, output, play, shell
from tests.support.supervisorkit import is_dead


class TestRawExecContract(RawExecContract):
    pass


def test_off_unless_asked_for(tmp_path):
    async def story(bench):
        context = msgspec.structs.replace(bench.driver.context, dev=False)
        driver = RawExecDriver(context)
        found = await driver.fingerprint()
        assert found.health == "undetected" and "enabled = true" in found.description
        assert found.attributes == {"driver.raw_exec": ""}
        with pytest.raises(DriverError, match="disabled"):
            await driver.start(bench.task(shell("true")))
        enabled = RawExecDriver(msgspec.structs.replace(context, config={"enabled": True}))
        assert (await enabled.fingerprint()).health == "healthy"

    play(tmp_path, story)


def test_command_is_looked_for(tmp_path):
    async def story(bench):
        with pytest.raises(
            DriverError, match=r"looked for an executable 'webserver' in .*/local, .*/web, /usr/sbin"
        ) as caught:
            await bench.driver.start(bench.task({"command": "webserver"}))
        assert not caught.value.recoverable
        with pytest.raises(DriverError, match="not an executable file"):
            await bench.driver.start(bench.task({"command": "/etc/passwd"}))
        task = bench.task({"command": "tool"})
        tool = Path(task.task_dir) / "local/tool"
        tool.write_text("#!/bin/sh\npwd; exit 5\n")
        tool.chmod(0o755)
        await bench.driver.start(task)
        assert (await bench.driver.wait(task.id)).exit_code == 5
        assert bench.log(task, "stdout").decode().strip() == task.task_dir
        await bench.driver.destroy(task.id)
        tool.write_text("no interpreter named here")
        with pytest.raises(DriverError, match="#!"):
            await bench.driver.start(task)

    play(tmp_path, story)


def test_work_dir_user_and_environment(tmp_path):
    async def story(bench):
        assert await output(bench, shell("pwd", work_dir="/usr")) == "/usr\n"
        with pytest.raises(DriverError, match="work_dir '/no/such'"):
            await bench.driver.start(bench.task(shell("pwd", work_dir="/no/such")))
        with pytest.raises(DriverError, match="absolute"):
            await bench.driver.start(bench.task(shell("pwd", work_dir="here")))
        env = {"PATH": "/usr/bin:/bin", "AWS_KEY": "1", "AWS_ID": "2", "KEEP": "3", "TOKEN": "4"}
        text = await output(bench, shell("env", denied_envvars=["AWS_*"]), env=env)
        assert "KEEP=3" in text and "AWS" not in text and "TOKEN" not in text

    play(tmp_path, story, denied_envvars=["TOKEN"])


def test_what_a_task_forks_dies_with_it(tmp_path):
    """With and without cgroups."""

    async def story(bench):
        script = "(setsid sh -c 'echo $$ > pid; exec sleep 6000' &); echo up; exec sleep 6000"
        task = bench.task(shell(script))
        await bench.driver.start(task)
        pid_file = Path(task.task_dir) / "pid"
        await eventually(lambda: pid_file.exists() and pid_file.read_text().strip(), "the daemon is there")
        stats = await bench.driver.stats(task.id)
        assert stats.pids >= 2 and stats.memory_rss_bytes > 0
        await bench.driver.stop(task.id, "SIGTERM", 10)
        await is_dead(int(pid_file.read_text()))
        with pytest.raises(TaskNotFound):
            await bench.driver.stats(task.id)
        await bench.driver.destroy(task.id)

    play(tmp_path / "a", story)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("plugins.supervisor.client.find_machine", lambda: None)
        play(tmp_path / "b", story)


@pytest.mark.parametrize(
    ("config", "path"),
    [
        ({"command": ""}, "command"),
        ({}, "command"),
        ({"command": "x", "comand": 1}, "comand"),
        ({"command": "x", "oom_score_adj": 2000}, "oom_score_adj"),
        ({"command": "x", "args": "not a list"}, "args"),
    ],
)
def test_config_errors_name_the_key(config, path):
    with pytest.raises(ConfigError) as caught:
        configblock.decode(RawExecDriver.task_config, config)
    assert caught.value.problems[0][0] == path


@pytest.mark.parametrize("text", ["x", "5-", "9-3", "1,,b"])
def test_plugin_config_errors(text):
    with pytest.raises(ConfigError, match="denied_host_uids"):
        configblock.decode(RawExecDriver.plugin_config, {"denied_host_uids": text})


def test_without_root_only_the_agent_s_own_user_is_possible(tmp_path, monkeypatch):
    async def story(bench):
        monkeypatch.setattr(os, "geteuid", lambda: 54321)
        monkeypatch.setattr(os, "getegid", lambda: 54321)
        with pytest.raises(DriverError, match="user = 'nobody' needs an agent that runs as root"):
            await bench.driver.start(bench.task(shell("true"), user="nobody"))
        assert await output(bench, shell("echo same"), user="54321") == "same\n"
        monkeypatch.undo()

    play(tmp_path, story)
