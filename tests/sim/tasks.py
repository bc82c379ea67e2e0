"""Tasks on simulated machines, and the driver that starts them.

Theory: a task belongs to its machine, not to the agent: it goes on when the agent dies, and is gone when the machine
starts anew. The driver is a new object in each process, as in production; a handle leads back to the task. Its script
is the mock_driver's. While the machine's supervisor is away nothing can be started, stopped or taken back.
"""

from __future__ import annotations

import asyncio

from plugins import configblock
from plugins.driver import (
    Capabilities,
    ConfigError,
    Driver,
    DriverError,
    ExitResult,
    Fingerprint,
    TaskHandle,
    TaskNotFound,
    TaskStats,
)
from plugins.mock_driver.config import MockConfig, seconds
from tests.sim.process import CURRENT


class SimTask:
    """One running program."""

    def __init__(self, machine, config, script):
        self.machine = machine
        self.config = config
        self.script = script
        self.result = None
        self.waiters = []
        self.handle = TaskHandle(driver="mock_driver", task_id=config.id)
        machine.world.later(seconds(script.run_for), self.end, ExitResult(exit_code=script.exit_code))

    def end(self, result):
        if self.result is None:
            self.result = result
            self.machine.world.note(self.machine.name, "task ends", self.config.id, result.exit_code)
            for waiter in self.waiters:
                waiter()
            self.waiters.clear()


class SimDriver(Driver):
    """The scripted driver, over the tasks of the machine that its process runs on."""

    name = "mock_driver"
    capabilities = Capabilities(network_modes=("host", "none"), mounts=True)
    task_config = MockConfig

    def __init__(self, context):
        super().__init__(context)
        self._process = CURRENT.get()
        self._machine = self._process.machine
        self._random = self._process.random

    async def _engine(self):
        while self._machine.engine_hangs:
            await asyncio.sleep(0.5)

    async def held(self):
        await self._engine()
        return await super().held()

    async def fingerprint(self):
        await self._engine()
        if self._machine.supervisor_is_away:
            return Fingerprint(health="unhealthy", description="the supervisor is away")
        return Fingerprint(attributes={"driver.mock_driver": "1"})

    async def _ask(self, most_s):
        """The way to the supervisor and back."""
        await asyncio.sleep(self._random.uniform(0.001, most_s))
        if self._machine.supervisor_is_away:
            raise DriverError("the supervisor is away", recoverable=True)

    async def start(self, task):
        await self._ask(0.1)
        known = self._machine.tasks.get(task.id)
        if known is not None:
            return known.handle
        try:
            script = configblock.decode(MockConfig, task.config)
        except ConfigError as error:
            raise DriverError(f"task config: {error}") from error
        await asyncio.sleep(seconds(script.start_block_for))
        if script.start_error:
            raise DriverError(script.start_error, recoverable=script.start_error_recoverable)
        started = self._machine.tasks[task.id] = SimTask(self._machine, task, script)
        self._machine.world.task_started(started)
        await asyncio.sleep(self._random.uniform(0.0, 0.01))
        return started.handle

    async def recover(self, handle):
        await self._ask(0.02)
        self._known(handle.task_id)

    def _known(self, task_id):
        task = self._machine.tasks.get(task_id)
        if task is None:
            raise TaskNotFound(f"driver {self.name!r} knows no task {task_id!r}")
        return task

    async def wait(self, task_id):
        task = self._known(task_id)
        if task.result is None:
            ended = asyncio.get_running_loop().create_future()
            tell = self._machine.world.into(self._process, lambda: ended.done() or ended.set_result(None))
            task.waiters.append(tell)
            await ended
        return task.result

    async def stats(self, task_id):
        await self._ask(0.02)
        return TaskStats(timestamp_ns=0, cpu_percent=self._machine.world.cpu_percent(self._known(task_id)))

    async def exec(self, task_id, argv, *, tty, io, env=None):
        await self._ask(3.0)
        self._machine.world.saw(f"{argv[0]} has run")
        return ExitResult(exit_code=self._random.randrange(2))

    async def stop(self, task_id, signal, timeout_s):
        await self._ask(0.02)
        task = self._machine.tasks.get(task_id)
        if task is None or task.result is not None:
            return
        patience_s = min(seconds(task.script.kill_after), timeout_s)
        await asyncio.sleep(patience_s)
        task.end(ExitResult(signal=15))

    async def destroy(self, task_id):
        await self._ask(0.02)
        task = self._machine.tasks.pop(task_id, None)
        if task is not None:
            task.end(ExitResult(signal=9))
