"""The simulated world: its time, its randomness, its trace, and what went wrong in it.

Everything that happens is `note`d into one digest, so two runs of a seed can be compared by a line; the lines
themselves are kept only when somebody wants to read the story.
"""

import asyncio
import contextlib
import contextvars
import hashlib
import logging
import sqlite3
import warnings
from collections import defaultdict
from random import Random

from daemon.model.errors import EncampError, InvariantBroken
from tests.sim.loop import EPOCH_NS, VirtualLoop
from tests.sim.network import Network
from tests.sim.process import CURRENT, Machine


class World:
    """One run of one seed."""

    def __init__(self, seed, *, story=False):
        self.seed = seed
        self.random = self.stream("world")
        self.loop = VirtualLoop(self._on_error)
        self.story = [] if story else None
        #: broken invariants, in words. The first one ends the run.
        self.violations = []
        #: what the checkers of the guarantees have found. The run continues, because these may be known failures.
        self.broken_guarantees = []
        #: machine -> when it last lost the results of its checks: its process died on a full disk, or its power failed.
        self.lost_check_results = {}
        self._trace = hashlib.blake2b(digest_size=16)
        self._nobody = contextvars.Context()
        self.network = Network(self)
        #: what is listened at: RPC, consensus and gossip, each by address.
        self.listeners = {}
        self.wires = {}
        self.gossip = {}
        self.machines = {}
        #: RPC address -> the name of its machine, also while nobody listens there.
        self.hosts = {}
        #: of dead processes, kept from the garbage collector: it would unwind them in the middle of the run.
        self.tasks = []
        self.is_over = False
        #: what a scenario is about, once it has happened.
        self.seen = {}
        self.on_append = lambda machine, entries: None
        self.cpu_percent = lambda task: 0.0
        #: HTTP paths whose checks fail.
        self.broken_paths = set()
        #: the jobs whose prestart tasks do not end.
        self.hanging_prestarts = []
        #: job -> all tasks that were ever started for it.
        self.started = defaultdict(list)
        #: (address, port) -> the last task that was started with that port.
        self.port_owners = {}
        #: the functions that are called with a task just before it gets its stop signal.
        self.on_stop_signal = []

    def stream(self, name):
        """A source of randomness of its own, so that one part drawing more does not change the others."""
        return Random(f"{self.seed} {name}")

    def machine(self, name):
        machine = self.machines[name] = Machine(self, name)
        return machine

    def running(self, job_id):
        """The job's tasks that exist now."""
        return [task for task in self.started[job_id] if task.is_running]

    def wall_ns(self, ahead_s):
        return EPOCH_NS + int((self.loop.time() + ahead_s) * 1e9)

    # scheduling for the harness

    def at(self, when, function, *args):
        self.loop.call_at(when, function, *args, context=self._nobody)

    def later(self, delay_s, function, *args):
        self.at(self.loop.time() + delay_s, function, *args)

    def into(self, process, function):
        """A function that calls `function` as the next step of a process; nothing when it is dead."""

        def call(*args):
            self.loop.call_soon(function, *args, context=process.context)

        return call

    async def first(self, *futures_and_limit):
        """Wait for one of some futures, at most for the last argument's seconds."""
        *futures, timeout_s = futures_and_limit
        await asyncio.wait(futures, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)

    def run_until(self, when):
        """Let time pass; stops early when an invariant is broken."""
        if not self.violations:
            self.at(when, self.loop.stop)
            self.loop.run()

    def saw(self, what):
        """Something that a scenario is about has happened."""
        if what not in self.seen:
            self.note("SEEN", what)
            self.seen[what] = None

    # trace

    def note(self, *what):
        line = f"{self.loop.time():.6f} {' '.join(map(str, what))}"
        self._trace.update(line.encode())
        if self.story is not None:
            self.story.append(line)

    @property
    def digest(self):
        return self._trace.hexdigest()

    def violated(self, what):
        """An invariant is broken: the run ends here."""
        self.note("VIOLATION", what)
        self.violations.append(what)
        self.loop.stop()

    def end(self):
        """Unwind what is left of all processes, where nobody looks any more."""
        for machine in self.machines.values():
            machine.kill()
        self.is_over = True
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            for task in self.tasks:
                task._log_destroy_pending = False
                with contextlib.suppress(BaseException):
                    task.get_coro().close()
            self.tasks.clear()
        self.loop.close()

    def on_main_failed(self, process, error):
        self.violated(f"{process.name} ended by itself: {type(error).__name__}: {error}")

    def _on_error(self, context):
        # when somebody is told of an error that nobody took is up to the garbage collector: no part of a replay
        if self.is_over or "never retrieved" in context.get("message", ""):
            return
        process = CURRENT.get()
        error = context.get("exception")
        where = process.name if process is not None else "harness"
        self.violated(f"nobody handled an exception in {where}: {context.get('message')}: {error!r}")


class StoryHandler(logging.Handler):
    """Log lines of the simulated programs, as part of the story and not of the digest.

    A line about an exception that only a bug can raise breaks a rule, even if the cluster gets over it.
    """

    def __init__(self, world):
        super().__init__()
        self._world = world

    def emit(self, record):
        process = CURRENT.get()
        if process is None:
            return
        words, error = record.getMessage(), record.exc_info[1] if record.exc_info else None
        if error is not None:
            words += f" [{error!r}]"
        if self._world.story is not None:
            self._world.story.append(
                f"{self._world.loop.time():.6f} {process.name} {record.levelname.lower()} {record.name}: {words}"
            )
        is_bad_luck = isinstance(error, EncampError | OSError | sqlite3.Error) and not isinstance(
            error, InvariantBroken
        )
        # no object's work may end with a refusal that nobody has expected
        is_bad_luck &= not (record.name == "encamp.faults" and isinstance(error, EncampError))
        if error is not None and not is_bad_luck and not self._world.is_over:
            self._world.violated(f"{process.name} has hit a bug: {words}")
