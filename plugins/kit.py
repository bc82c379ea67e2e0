"""The driver conformance kit: tests that every task driver must pass, built-in or third-party.

Use it in your own pytest file:

    from encamp import DriverContract

    class TestMine(DriverContract):
        driver_class = MyDriver
        def sleeping(self): return {"command": "/bin/sleep", "args": ["600"]}
        ...

Theory: each test has its own driver, supervisor and directories below `tmp_path`. It runs on its own event loop, with a
timeout. If a driver cannot express a scenario, its method returns None, and the test is skipped. So are the tests of
optional methods that a driver does not have. `sleeping`, `exiting` and `broken` must be given. `ShellContract` has all
scenarios for drivers that run a command with arguments and find the programs of this machine. After every test nothing
may be left: a test fails if the supervisor still has tasks.

Not here: features of a single driver. The tests run in pytest, but this module can be imported without it.
Source: the rules in plugins/driver.py.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, ClassVar

import msgspec
lazy import pytest

from plugins.driver import ConfigError, Driver, DriverError, TaskHandle, TaskNotFound
from plugins.kit_bench import Bench, Scenario, ScriptedIO, eventually
from plugins.kit_scenarios import Scenarios, ShellScenarios

__all__ = ["Bench", "DriverContract", "Scenario", "ScriptedIO", "ShellContract", "eventually"]


class DriverContract(Scenarios):
    """Subclass it, name the subclass `Test...`, and implement the scenarios.

    needs_supervisor: drivers that start processes with the node's supervisor need it, also without this.
    deadline_s: timeout of one test.
    sleeping_prints: what a `sleeping` task prints when it is ready to end on SIGTERM; "": it is ready from its start.
    """

    driver_class: ClassVar[type[Driver]]
    needs_supervisor: ClassVar[bool] = False
    deadline_s: ClassVar[float] = 60.0
    sleeping_prints: ClassVar[bytes] = b""

    # -- internals

    def play(self, root: Path, story: Callable[[Bench], Coroutine[Any, Any, None]]) -> None:
        """Run one test with a new Bench."""

        async def all_of_it() -> None:
            bench = Bench(self, root)
            async with asyncio.timeout(self.deadline_s):
                await bench.open()
                try:
                    await story(bench)
                finally:
                    await bench.close()

        asyncio.run(all_of_it())

    @staticmethod
    def need(scenario: Any) -> Any:
        """Skip the test when the driver has no such scenario."""
        if scenario is None:
            pytest.skip("this driver has no such scenario")
        return scenario

    def need_method(self, name: str) -> None:
        """Skip the test when the driver does not have this optional method."""
        if not self.has(name):
            self.need(None)

    def has(self, name: str) -> bool:
        """Whether the driver has this optional method."""
        return getattr(self.driver_class, name) is not getattr(Driver, name)

    # -- declarations

    def test_declares_itself(self) -> None:
        """The driver has a name and configuration structs, and refuses unknown keys."""
        assert self.driver_class.name
        for kind in (self.driver_class.task_config, self.driver_class.plugin_config):
            assert kind is None or kind.__struct_config__.forbid_unknown_fields, (
                f"{kind} silently accepts unknown keys"
            )

    def test_fingerprint_is_quick_and_healthy(self, tmp_path: Path) -> None:
        """The driver is healthy on the machine that runs its tests."""

        async def story(bench: Bench) -> None:
            found = await asyncio.wait_for(bench.driver.fingerprint(), 5.0)
            assert found.health == "healthy", found.description
            assert found.attributes.get(f"driver.{bench.driver.name}")

        self.play(tmp_path, story)

    # -- start and end

    def test_exit_code_is_told_again_and_again(self, tmp_path: Path) -> None:
        """Every caller of `wait` gets the result, until `destroy`."""

        async def story(bench: Bench) -> None:
            for code in (0, 7):
                config = self.exiting(code)
                if config is None:
                    continue
                task = bench.task(config)
                await bench.driver.start(task)
                results = await asyncio.gather(*(bench.driver.wait(task.id) for _ in range(3)))
                results.append(await bench.driver.wait(task.id))
                assert {(result.exit_code, result.signal, result.error) for result in results} == {
                    (code, 0, "")
                }
                assert results[0].successful == (code == 0)
                await bench.driver.stop(task.id, "SIGTERM", 1.0)
                await bench.driver.destroy(task.id)
                await bench.driver.destroy(task.id)

        self.play(tmp_path, story)

    def test_failed_start_says_why_and_leaves_nothing(self, tmp_path: Path) -> None:
        """An expected failure is a DriverError or a ConfigError with a message."""
        config = self.need(self.broken())

        async def story(bench: Bench) -> None:
            task = bench.task(config)
            try:
                await bench.driver.start(task)
            except (DriverError, ConfigError) as error:
                assert len(str(error)) > 10
            else:
                raise AssertionError("the start of a broken task succeeded")
            with contextlib.suppress(TaskNotFound):
                await bench.driver.wait(task.id)
                raise AssertionError("a task that failed to start can be waited for")

        self.play(tmp_path, story)

    def test_unknown_config_key_is_refused(self, tmp_path: Path) -> None:
        """A key that the driver does not support is an error, and is not ignored."""

        async def story(bench: Bench) -> None:
            with contextlib.suppress(DriverError, ConfigError):
                await bench.driver.start(bench.task({**self.sleeping(), "no_such_key": 1}))
                raise AssertionError("an unknown key was accepted")

        self.play(tmp_path, story)

    def test_second_start_takes_over(self, tmp_path: Path) -> None:
        """`start` is idempotent for each task id."""

        async def story(bench: Bench) -> None:
            task = bench.task(self.sleeping())
            first = await bench.driver.start(task)
            again = (
                await bench.new_driver().start(task)
                if bench.supervisor is not None
                else await bench.driver.start(task)
            )
            assert first.task_id == again.task_id == task.id
            await bench.driver.stop(task.id, "SIGTERM", 5.0)
            await bench.driver.destroy(task.id)

        self.play(tmp_path, story)

    def test_unknown_task(self, tmp_path: Path) -> None:
        """Calls for an unknown task raise TaskNotFound; `stop` and `destroy` are idempotent."""

        async def story(bench: Bench) -> None:
            handle = TaskHandle(driver=bench.driver.name, task_id="no/such/0")
            asks: dict[str, Callable[[], Coroutine[Any, Any, Any]]] = {
                "wait": lambda: bench.driver.wait("no/such/0"),
                "stats": lambda: bench.driver.stats("no/such/0"),
                "signal": lambda: bench.driver.signal("no/such/0", "SIGHUP"),
                "recover": lambda: bench.driver.recover(handle),
            }
            for name, ask in asks.items():
                if self.has(name):
                    with contextlib.suppress(TaskNotFound):
                        await ask()
                        raise AssertionError(f"an unknown task was known (`{name}`)")
            await bench.driver.stop("no/such/0", "SIGTERM", 1.0)
            await bench.driver.destroy("no/such/0")

        self.play(tmp_path, story)

    # -- stop and signals

    def test_stop_is_gentle_first(self, tmp_path: Path) -> None:
        """A task that reacts to the signal ends long before the timeout."""

        async def story(bench: Bench) -> None:
            task = bench.task(self.sleeping())
            await bench.driver.start(task)
            if self.sleeping_prints:
                await eventually(
                    lambda: self.sleeping_prints in bench.log(task, "stdout"), "the task is ready"
                )
            began_s = time.monotonic()
            await bench.driver.stop(task.id, "SIGTERM", 30.0)
            assert time.monotonic() - began_s < 20.0
            result = await bench.driver.wait(task.id)
            assert not result.successful and not result.oom_killed
            await bench.driver.stop(task.id, "SIGTERM", 1.0)
            await bench.driver.destroy(task.id)

        self.play(tmp_path, story)

    def test_stop_kills_after_the_timeout(self, tmp_path: Path) -> None:
        """A task that ignores the signal is killed."""
        config = self.need(self.stubborn())

        async def story(bench: Bench) -> None:
            task = bench.task(config)
            await bench.driver.start(task)
            await eventually(lambda: b"ready" in bench.log(task, "stdout"), "the stubborn task is ready")
            began_s = time.monotonic()
            await bench.driver.stop(task.id, "SIGTERM", 0.5)
            assert 0.4 < time.monotonic() - began_s < 20.0
            assert (await bench.driver.wait(task.id)).signal == 9
            await bench.driver.destroy(task.id)

        self.play(tmp_path, story)

    def test_destroy_kills_what_runs(self, tmp_path: Path) -> None:
        """After `destroy`, the task is unknown, and its id can be used again."""

        async def story(bench: Bench) -> None:
            task = bench.task(self.sleeping())
            await bench.driver.start(task)
            await bench.driver.destroy(task.id)
            with contextlib.suppress(TaskNotFound):
                await bench.driver.wait(task.id)
                raise AssertionError("a destroyed task can be waited for")
            await bench.driver.start(task)
            await bench.driver.destroy(task.id)

        self.play(tmp_path, story)

    def test_signals_by_name(self, tmp_path: Path) -> None:
        """Valid signal names are sent, others are an error."""

        async def story(bench: Bench) -> None:
            if not bench.driver.capabilities.send_signals:
                return
            task = bench.task(self.sleeping())
            await bench.driver.start(task)
            await bench.driver.signal(task.id, "SIGWINCH")
            with contextlib.suppress(DriverError):
                await bench.driver.signal(task.id, "SIGNONSENSE")
                raise AssertionError("a signal that does not exist was sent")
            await bench.driver.destroy(task.id)

        self.play(tmp_path, story)

    def test_wait_may_be_cancelled(self, tmp_path: Path) -> None:
        """A cancelled `wait` affects neither the task nor later calls of `wait`."""

        async def story(bench: Bench) -> None:
            task = bench.task(self.sleeping())
            await bench.driver.start(task)
            for _ in range(3):
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(bench.driver.wait(task.id), 0.05)
                    raise AssertionError("a sleeping task ended")
            waiting = asyncio.ensure_future(bench.driver.wait(task.id))
            await bench.driver.stop(task.id, "SIGTERM", 5.0)
            assert not (await waiting).successful
            await bench.driver.destroy(task.id)

        self.play(tmp_path, story)

    # -- restart of the agent

    def test_recover_from_the_handle(self, tmp_path: Path) -> None:
        """A new driver object takes over the task, from a handle that was converted to JSON and back."""
        self.need_method("recover")

        async def story(bench: Bench) -> None:
            task = bench.task(self.sleeping())
            handle = await bench.driver.start(task)
            await bench.driver.close()
            bench.driver = bench.new_driver()
            await bench.driver.recover(msgspec.json.decode(msgspec.json.encode(handle), type=TaskHandle))
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(bench.driver.wait(task.id), 0.1)
                raise AssertionError("the task ended while the agent was away")
            if self.has("stats"):
                assert (await bench.driver.stats(task.id)).timestamp_ns > 0
            await bench.driver.stop(task.id, "SIGTERM", 5.0)
            assert not (await bench.driver.wait(task.id)).error
            await bench.driver.destroy(task.id)

        self.play(tmp_path, story)

    def test_recover_an_ended_task(self, tmp_path: Path) -> None:
        """The exit code of a task that ended in the meantime is not lost."""
        self.need_method("recover")
        config = self.need(self.exiting(3))

        async def story(bench: Bench) -> None:
            task = bench.task(config)
            handle = await bench.driver.start(task)
            await bench.driver.wait(task.id)
            await bench.driver.close()
            bench.driver = bench.new_driver()
            await bench.driver.recover(handle)
            assert (await bench.driver.wait(task.id)).exit_code == 3
            await bench.driver.destroy(task.id)

        self.play(tmp_path, story)

    # -- output, environment, statistics, exec

    def test_output_is_in_the_logs(self, tmp_path: Path) -> None:
        """Each stream has its own log file."""
        config = self.need(self.printing("to stdout", "to stderr"))

        async def story(bench: Bench) -> None:
            task = bench.task(config)
            await bench.driver.start(task)
            assert (await bench.driver.wait(task.id)).successful
            await eventually(lambda: b"to stdout" in bench.log(task, "stdout"), "stdout is logged")
            await eventually(lambda: b"to stderr" in bench.log(task, "stderr"), "stderr is logged")
            assert b"to stderr" not in bench.log(task, "stdout")
            await bench.driver.destroy(task.id)
            assert b"to stdout" in bench.log(task, "stdout"), "destroy must leave the logs"

        self.play(tmp_path, story)

    def test_environment_is_given(self, tmp_path: Path) -> None:
        """The task gets its environment variables."""
        config = self.need(self.printing_env("KIT"))

        async def story(bench: Bench) -> None:
            task = bench.task(config)
            await bench.driver.start(task)
            await bench.driver.wait(task.id)
            await eventually(lambda: b"conformance" in bench.log(task, "stdout"), "the variable is printed")
            await bench.driver.destroy(task.id)

        self.play(tmp_path, story)

    def test_exec_copies_and_tells_the_code(self, tmp_path: Path) -> None:
        """The command gets its input, and the caller gets the output and the exit code."""
        echo = self.need(self.echo_argv())

        async def story(bench: Bench) -> None:
            task = bench.task(self.sleeping())
            await bench.driver.start(task)
            io = ScriptedIO(b"over and out\n" * 10_000)
            result = await bench.driver.exec(task.id, echo, tty=False, io=io)
            assert result.successful, result
            assert io.stdout == b"over and out\n" * 10_000
            if failing := self.failing_argv(9):
                assert (await bench.driver.exec(task.id, failing, tty=False, io=ScriptedIO())).exit_code == 9
            await bench.driver.destroy(task.id)

        self.play(tmp_path, story)

    def test_exec_can_be_cancelled(self, tmp_path: Path) -> None:
        """If the caller disconnects, the command ends, and the driver still works."""
        echo = self.need(self.echo_argv())

        async def story(bench: Bench) -> None:
            task = bench.task(self.sleeping())
            await bench.driver.start(task)
            with contextlib.suppress(TimeoutError):
                io = ScriptedIO(b"x", hold=True)
                await asyncio.wait_for(bench.driver.exec(task.id, echo, tty=False, io=io), 1.0)
                raise AssertionError("a command with open input ended")
            assert (await bench.driver.exec(task.id, echo, tty=False, io=ScriptedIO(b"y"))).successful
            await bench.driver.destroy(task.id)

        self.play(tmp_path, story)


class ShellContract(ShellScenarios, DriverContract):
    """The contract for a driver whose tasks have a `command` and `args`, and find /bin/sh."""
