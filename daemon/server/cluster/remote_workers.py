"""RemoteWorkers: a follower lets its workers evaluate for the leader.

Theory: each worker has its own stream to the leader. This module passes the bytes on in both directions and does not
read them. The leader gives a lent worker work in the same way as its own. When the stream ends, for any reason, the
worker is offered to the current leader. If the worker is busy at that moment, it is replaced, because nothing waits for
its answer any more.
"""

import asyncio
import logging
import random

from daemon.aio.retry import backoff_s
from daemon.aio.scope import Scope
from daemon.api import catalog as api
from daemon.evaluation.workers import Workers
from daemon.model.errors import EncampError
from daemon.server.cluster.peers import ToLeader

log = logging.getLogger("encamp.cluster")

_RETRY_MAX_S = 5.0


class RemoteWorkers:
    """Lends the workers to the leader, from `start` to `close`."""

    def __init__(self, workers: Workers, leader: ToLeader, server_id: str) -> None:
        self._workers = workers
        self._leader = leader
        self._server_id = server_id
        self._random = random.Random(server_id)
        self._answers: dict[str, asyncio.Queue[bytes | None]] = {}
        self._scope = Scope("lending")

    def start(self) -> None:
        """Offer all workers."""
        self._workers.use(self)

    async def close(self) -> None:
        """Take them back."""
        self._workers.use(None)
        await self._scope.close()

    def on_ready(self, name: str) -> None:
        """A worker is ready: offer it to the leader."""
        self._answers[name] = asyncio.Queue()
        self._scope.spawn(self._lend(name, self._answers[name]), name)

    def on_answer(self, name: str, data: bytes) -> None:
        """Pass a worker's answer to the leader."""
        if name in self._answers:
            self._answers[name].put_nowait(data)

    def on_ended(self, name: str, why: str) -> None:
        """A worker has ended: end its stream, which tells the leader."""
        answers = self._answers.pop(name, None)
        if answers is not None:
            answers.put_nowait(None)

    async def _lend(self, name: str, answers: asyncio.Queue[bytes | None]) -> None:
        """Offer one worker to the leader, again after each stream, until the worker ends."""
        tries = 0
        while name in self._answers:
            try:
                await self._serve(name, answers)
                tries = 0
            except EncampError as error:
                log.debug("worker %s is not wanted at the moment: %s", name, error)
            if self._workers.is_busy(name):
                self._workers.kill(name)
                return
            tries += 1
            await asyncio.sleep(backoff_s(tries, first_s=0.2, max_s=_RETRY_MAX_S, random_=self._random))

    async def _serve(self, name: str, answers: asyncio.Queue[bytes | None]) -> None:
        """Return when the worker or the stream has ended. Raises: EncampError, when the leader never sent any work."""
        connection = await self._leader()
        if connection is None:
            return
        request = api.WorkerLendRequest(name=f"{self._server_id[:8]}/{name}")
        async with connection.stream(api.WORKER_LEND, request) as stream, Scope("lent worker") as scope:

            async def answer() -> None:
                while (data := await answers.get()) is not None:
                    await stream.send(data)
                stream.end()

            scope.spawn(answer(), "answers")
            is_used = False
            try:
                while (work := await stream.recv()) is not None:
                    is_used = True
                    self._workers.post(name, work)
            except EncampError:
                if not is_used:
                    raise
