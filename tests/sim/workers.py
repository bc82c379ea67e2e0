"""Evaluation workers without processes: the production keeper of workers, and the production worker at the other end.

Each worker has its own fleet, fed by messages alone; work takes time, answers come late, workers die with what they
hold, and now and then one hangs until somebody kills it.
"""

import asyncio
from types import SimpleNamespace

from daemon.evaluation.messages import Answer, Work
from daemon.evaluation.worker import Worker
from daemon.evaluation.workers import WorkerProcesses
from daemon.model.base import decode, encode
from tests.sim.process import CURRENT


class SimWorkers(WorkerProcesses):
    """Its workers live in the server's own process, beyond a simulated pipe."""

    async def start(self):
        self._pump = SimpleNamespace(send=self._send, close=lambda: None)
        for number in range(self.size):
            self._scope.spawn(self._keep(), f"worker {number}")

    async def _spawn(self, name):
        return SimWorker(self, name)

    def _send(self, parts):
        name, data = parts
        self._processes[name.decode()].take(data)

    def answered(self, name, data):
        self._on_message([name, data])


class SimWorker:
    """One worker, with what its keeper wants of a process."""

    def __init__(self, keeper, name):
        self._keeper = keeper
        self._name = name.encode()
        self._owner = CURRENT.get()
        self._world = self._owner.machine.world
        self._random = self._world.stream(f"{self._owner.name} {name}")
        self._worker = Worker(name)
        self._free_at = 0.0
        self._is_hung = False
        self._end = self._world.loop.create_future()
        self.pid = 0
        self.returncode = None
        self._reply(encode(Answer()), self._random.uniform(0.1, 1.5))

    def take(self, data):
        """Work comes in; it is looked at after what came before it."""
        random, chaos = self._random, self._world.chaos
        if random.random() < chaos.worker_dies:
            self._world.later(random.uniform(0, 0.1), self._world.into(self._owner, self.kill))
        if random.random() < chaos.worker_hangs:
            self._is_hung = True
        now = self._world.loop.time()
        took_s = random.uniform(0.002, 0.05) + random.random() ** 4 * chaos.worker_slow_s
        self._free_at = max(now, self._free_at) + took_s
        self._world.at(self._free_at, self._world.into(self._owner, self._work), data)

    def _work(self, data):
        if self.returncode is None and not self._is_hung:
            self._reply(encode(self._worker.handle(decode(data, Work))), self._random.uniform(0.0005, 0.01))

    def _reply(self, data, after_s):
        self._world.later(after_s, self._world.into(self._owner, self._arrive), data)

    def _arrive(self, data):
        if self.returncode is None:
            self._keeper.answered(self._name, data)

    def kill(self):
        if self.returncode is None:
            self.returncode = -9
            self._end.set_result(None)

    async def wait(self):
        await asyncio.wait([self._end])
        return self.returncode
