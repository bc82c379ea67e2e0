"""Machines and the processes on them: what dies, pauses, and loses its time or its disk.

Theory: a process is one life of an agent. Everything that asyncio runs on its behalf carries it in its context, so
killing it needs no cooperation: its steps are never run again, as after SIGKILL or a power cut. What a thread of it was
writing at that moment reached the disk, or did not.
"""

import asyncio
import contextvars
from random import Random

from daemon.api.access import Role

#: the process on whose behalf the present step runs; None: the harness.
CURRENT = contextvars.ContextVar("simulated process", default=None)


class Machine:
    """Hardware: a wall clock, a disk's speed and fullness, and at most one agent's process."""

    def __init__(self, world, name):
        self.world = world
        self.name = name
        self.random = Random(f"{world.seed} {name}")
        self.wall_ahead_s = self.random.uniform(-0.05, 0.05)
        self.disk_slow_s = 0.0
        self.disk_is_full = False
        self.volumes_are_mounted = True
        self.volumes_are_full = False
        self.process = None
        self.lives = 0
        #: what runs here besides the agent, by the driver's id; it outlives the agent, not the machine.
        self.tasks = {}
        #: path -> CSI volume.
        self.mounts = {}
        #: (directory of an allocation, task) -> path -> what a template has written there.
        self.task_files = {}
        self.supervisor_is_away = False
        self.engine_hangs = False
        self.was_rebooted = False
        #: what agents here have begun to count by since the machine was started.
        self.clock_ahead_ns = None
        #: who it is to servers.
        self.role = Role.OPERATOR
        self.node_id = ""
        self.region = "global"

    @property
    def is_up(self):
        return self.process is not None

    @property
    def is_active(self):
        return self.is_up and not self.process.paused

    def wall_ns(self):
        """What a program here reads as the time of day."""
        return self.world.wall_ns(self.wall_ahead_s)

    def boot(self, main):
        """Start a process that runs the coroutine function `main`."""
        assert self.process is None, f"{self.name} has a process already"
        self.lives += 1
        process = self.process = Process(self, f"{self.name}.{self.lives}")
        self.world.note(self.name, "starts", self.lives)
        context = contextvars.copy_context()
        context.run(CURRENT.set, process)
        process.context = context
        task = context.run(lambda: self.world.loop.create_task(main(), context=context))
        task.add_done_callback(process.main_ended, context=contextvars.Context())
        return process

    def kill(self, *, power_cut=False):
        """End the process at once, as SIGKILL does; with a power cut nobody is told."""
        process, self.process = self.process, None
        if process is not None:
            self.world.note(self.name, "dies")
            process.die(silently=power_cut)
        if power_cut or (process is not None and self.disk_is_full):
            self.world.lost_check_results[self.name] = self.world.loop.time()

    def terminate(self):
        """Ask the process to end in its own way, as SIGTERM does."""
        if self.process is not None:
            self.world.note(self.name, "is asked to end")
            self.world.into(self.process, self.process.terminated.set)()


class Process:
    """One life of an agent."""

    def __init__(self, machine, name):
        self.machine = machine
        self.name = name
        self.random = Random(f"{machine.world.seed} {name}")
        self.alive = True
        self._paused_at = None
        self._answers_pings = False
        #: set by SIGTERM; the program looks at it.
        self.terminated = asyncio.Event()
        self.connections = {}
        self.context = None
        self._late = []
        self._jobs = {}
        self._executors = {}
        self._tasks = []
        self._tasks_max = 1000
        #: called when it is dead.
        self.on_death = []

    # what the loop asks

    @property
    def paused(self):
        return self._paused_at is not None

    @property
    def silent_s(self):
        """For how long its connections have given no sign of life."""
        is_silent = self.paused and not self._answers_pings
        return self.machine.world.loop.time() - self._paused_at if is_silent else 0.0

    def may_run(self, handle):
        if self.paused and self.alive:
            self._late.append(handle)
            return False
        return self.alive

    def owns(self, task):
        """Keep the task, so that nothing of a dead process is collected, and unwound, before the end."""
        self._tasks.append(task)
        if len(self._tasks) > self._tasks_max:
            self._tasks = self.pending
            self._tasks_max = 1000 + 2 * len(self._tasks)

    @property
    def pending(self):
        return [task for task in self._tasks if not task.done()]

    def job(self, executor, future, func, args):
        """When a thread would have finished this. An executor with one worker does one thing after the other."""
        now = start = self.machine.world.loop.time()
        alone = getattr(executor, "_max_workers", 0) == 1
        if alone:
            start = max(now, self._executors.get(executor, 0.0))
        random = self.random
        done = start + random.uniform(0.0001, 0.004) + random.random() * self.machine.disk_slow_s
        if alone:
            self._executors[executor] = done
        self._jobs[future] = (func, args)
        return done

    def run_job(self, future):
        func, args = self._jobs.pop(future)
        try:
            result = func(*args)
        except BaseException as error:
            if not future.cancelled():
                future.set_exception(error)
        else:
            if not future.cancelled():
                future.set_result(result)

    # what happens to it

    def pause(self, *, answers_pings=False):
        """`answers_pings`: only the event loop hangs; ZeroMQ's own thread goes on."""
        self._answers_pings = answers_pings
        self.machine.world.note(self.name, "pauses")
        self._paused_at = self.machine.world.loop.time()

    def resume(self):
        self.machine.world.note(self.name, "goes on")
        self._paused_at = None
        late, self._late = self._late, []
        self.machine.world.loop.run_again(late)

    def die(self, *, silently=False):
        """What its threads were at is done, or not; in the order of their queue."""
        self.alive = False
        for func, args in list(self._jobs.values()):
            if self.random.random() < 0.5:
                break
            try:
                self.context.copy().run(func, *args)
            except Exception as error:
                self.machine.world.note(self.name, "thread failed while it died", type(error).__name__)
        self._jobs.clear()
        self.machine.world.tasks += self.pending
        for close in self.on_death:
            close()
        for connection in list(self.connections):
            connection.end(silently=silently)

    def main_ended(self, task):
        if not self.alive:
            return
        if not task.cancelled() and task.exception() is not None:
            self.machine.world.on_main_failed(self, task.exception())
        self.machine.kill()
