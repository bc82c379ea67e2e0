"""The conformance kit, filled in for the drivers raw_exec and mock_driver."""

from plugins.kit import DriverContract
from plugins.mock_driver.driver import MockDriver
from plugins.raw_exec.driver import RawExecDriver
from tests.support.script_checks import ScriptChecks


class RawExecContract(ScriptChecks, DriverContract):
    driver_class = RawExecDriver
    needs_supervisor = True

    def sleeping(self):
        return {"command": "/bin/sleep", "args": ["3600"]}

    def exiting(self, code):
        return {"command": "/bin/sh", "args": ["-c", f"exit {code}"]}

    def broken(self):
        return {"command": "no-such-command"}

    def stubborn(self):
        return {"command": "/bin/sh", "args": ["-c", "trap '' TERM; echo ready; while :; do sleep 1; done"]}

    def printing(self, stdout, stderr):
        return {"command": "/bin/sh", "args": ["-c", f"echo '{stdout}'; echo '{stderr}' >&2"]}

    def printing_env(self, name):
        return {"command": "/bin/sh", "args": ["-c", f"echo ${name}"]}

    def echo_argv(self):
        return ["cat"]

    def failing_argv(self, code):
        return ["sh", "-c", f"exit {code}"]


def play(root, story, contract=None, **settings):
    contract = contract or RawExecContract()
    contract.plugin_settings = lambda: settings
    contract.play(root, story)


def shell(script, **more):
    return {"command": "/bin/sh", "args": ["-c", script], **more}


async def output(bench, config, **changes):
    task = bench.task(config, **changes)
    await bench.driver.start(task)
    result = await bench.driver.wait(task.id)
    await bench.driver.destroy(task.id)
    assert result.successful, (result, bench.log(task, "stderr"))
    return bench.log(task, "stdout").decode()


class MockContract(DriverContract):
    driver_class = MockDriver

    def sleeping(self):
        return {"run_for": "1h", "exec_command": {}}

    def exiting(self, code):
        return {"run_for": "10ms", "exit_code": code}

    def broken(self):
        return {"start_error": "scripted to fail"}

    def stubborn(self):
        return {"run_for": "1h", "kill_after": "1h", "stdout_string": "ready"}

    def printing(self, stdout, stderr):
        return {"run_for": "50ms", "stdout_string": stdout, "stderr_string": stderr}

    def echo_argv(self):
        return ["cat"]
