"""Tasks on simulated machines, and the driver that starts them.

Theory: a task belongs to its machine, not to the agent: it goes on when the agent dies, and is gone when the machine
starts anew. The driver is a new object in each process, as in production; a handle leads back to the task. Its script
is the mock_driver's. While the machine's supervisor is away nothing can be started, stopped or taken back.

A task responds to checks and requests after the seconds in its variable START_S, until it hangs or is signalled.
"""

import asyncio
from math import inf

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

#: a task writes to each host volume that is mounted below this directory.
VOLUMES_DIRECTORY = "/volumes/"


class SimTask:
    """One process, from its start to its end."""

    def __init__(self, machine, config, script):
        self.machine = machine
        self.config = config
        self.script = script
        self.result = None
        self.waiters = []
        self.handle = TaskHandle(driver="mock_driver", task_id=config.id)
        self.is_prestart = config.task == "prestart"
        self.hangs = False
        #: it writes nothing, and its requests wait.
        self.is_frozen = False
        self.started_s = self._now_s
        self.signalled_s = None
        self.ended_s = None
        self.first_response_s = self.started_s + float(config.env.get("START_S", 0))
        #: the same, or the end of its last hang.
        self.responds_from_s = self.first_response_s
        #: when it last stopped responding.
        self.responded_until_s = -inf
        self.request_s = float(config.env.get("REQUEST_S", 0))
        #: when the last request that it has accepted ends.
        self.busy_until_s = -inf
        #: by ingress node: when the slow request through it ends.
        self.slow_until_s = {}
        #: when its present job ends. It does not exit before, whatever its signal.
        self.works_until_s = -inf
        #: the name of a `per_alloc` volume -> its directory.
        self.volumes = {}
        for mount in config.mounts:
            if mount.task_path.startswith(VOLUMES_DIRECTORY):
                name = mount.task_path.removeprefix(VOLUMES_DIRECTORY)
                self.volumes[f"{name}[{config.env['NOMAD_ALLOC_INDEX']}]"] = mount.host_path
        machine.world.later(seconds(script.run_for), self._finish)

    def __str__(self):
        return f"{self.config.alloc_name} ({self.config.alloc_id[:8]} on {self.machine.name})"

    @property
    def _now_s(self):
        return self.machine.world.loop.time()

    @property
    def is_running(self):
        return self.ended_s is None

    @property
    def is_broken(self):
        return self.responds_from_s == inf

    @property
    def responds(self):
        if not self.is_running or self.hangs or self.signalled_s is not None:
            return False
        return self._now_s >= self.responds_from_s

    @property
    def has_open_request(self):
        return self.responds and self._now_s < max([self.busy_until_s, *self.slow_until_s.values()])

    @property
    def stop_s(self):
        """How long it needs to exit."""
        return max(seconds(self.script.kill_after), self.works_until_s - self._now_s)

    def accept_request(self):
        if self.responds:
            self.busy_until_s = self._now_s + self.request_s

    def hang(self):
        self.machine.world.note(self.machine.name, "task hangs", self)
        self._stop_responding()
        self.hangs = True

    def resume(self):
        if self.hangs:
            self.hangs = False
            self.responds_from_s = max(self.responds_from_s, self._now_s)

    def signal(self):
        """The agent asks the task to stop."""
        if self.signalled_s is not None:
            return
        self.machine.world.note(self.machine.name, "task is signalled", self)
        for listener in self.machine.world.on_stop_signal:
            listener(self)
        self._stop_responding()
        self.signalled_s = self._now_s

    def _stop_responding(self):
        if self.responds:
            self.responded_until_s = self._now_s

    def _finish(self):
        if self.is_prestart and self.config.job_id in self.machine.world.hanging_prestarts:
            self.machine.world.later(1.0, self._finish)
        else:
            self.end(ExitResult(exit_code=self.script.exit_code))

    def end(self, result):
        if self.result is None:
            self._stop_responding()
            self.ended_s = self._now_s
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
        world = self._machine.world
        world.started[task.job_id].append(started)
        for port in task.ports:
            world.port_owners[self._machine.address, port.value] = started
        world.task_started(started)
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

    async def cgroups_to_freeze(self, task_id):
        await self._ask(0.02)
        self._known(task_id)
        return [task_id]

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
        task.signal()
        stop_s = task.stop_s
        await asyncio.sleep(min(stop_s, timeout_s))
        task.end(ExitResult(signal=15 if stop_s <= timeout_s else 9))

    async def destroy(self, task_id):
        await self._ask(0.02)
        task = self._machine.tasks.pop(task_id, None)
        if task is not None:
            task.end(ExitResult(signal=9))
