"""Evaluation workers in the test's own process: the production pool and the production worker, without a socket."""

import asyncio

from daemon.evaluation.messages import Answer, Work
from daemon.evaluation.worker import Worker
from daemon.model.base import decode, encode
from tests.sim.workers import SimWorkers

#: seconds from a message to its answer, so that the server goes on meanwhile as it does with a process.
ANSWER_S = 0.002


class LocalWorkers(SimWorkers):
    """For `ServerPorts.workers`. Unlike the simulation's workers, these never fail."""

    async def _spawn(self, name):
        return LocalWorker(self, name)


class LocalWorker:
    """One worker, with the methods of a process that the pool uses."""

    pid = 0
    returncode = None

    def __init__(self, pool, name):
        self._pool, self._name = pool, name.encode()
        self._worker = Worker(name)
        self._loop = asyncio.get_running_loop()
        self._ended = asyncio.Event()
        self._answers = [encode(Answer())]
        self._loop.call_later(ANSWER_S, self._answer)

    def take(self, data):
        self._answers.append(encode(self._worker.handle(decode(data, Work))))
        self._loop.call_later(ANSWER_S, self._answer)

    def _answer(self):
        if self.returncode is None:
            self._pool.answered(self._name, self._answers.pop(0))

    def kill(self):
        self.returncode = -9
        self._ended.set()

    async def wait(self):
        await self._ended.wait()
        return self.returncode
