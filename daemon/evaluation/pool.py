"""The leader's worker pool: which worker has which evaluations, and which version of the fleet each worker has.

Theory: a worker has up to IN_FLIGHT messages, each with one evaluation or several small ones, and sends one answer to
each message. If an answer takes longer than `hang_s`, the worker is replaced. Its evaluations go back to the owner
through `on_lost`, and the owner returns them to the broker (`nack`). Workers of the other servers are used in the same
way: `borrow` communicates with one over a stream.

Not here: processes (workers.py), the choice of the next evaluation (broker), the commit of a plan (service).
"""

import asyncio
import logging
from collections.abc import Callable, Sequence

from daemon.aio.scope import Scope
from daemon.evaluation.messages import Answer, Result, Work
from daemon.evaluation.workers import Workers
from daemon.fleet.deltas import FleetDelta
from daemon.model.base import decode, encode
from daemon.model.errors import EncampError
from daemon.model.scheduling.plan import EvalInput
from daemon.rpc.stream import Stream

log = logging.getLogger("encamp.pool")

#: messages that one worker has at the same time: it works on one while the others wait, so that it is never idle.
IN_FLIGHT = 4


class WorkerHandle:
    """The leader's data about one worker."""

    def __init__(self, name: str, slot: int, post: Callable[[bytes], None], kill: Callable[[], None]) -> None:
        self.name = name
        #: its position in the pool, which its successor takes over.
        self.slot = slot
        self.post = post
        self.kill = kill
        #: evaluation id -> time at which it was sent.
        self.busy: dict[str, float] = {}
        #: messages without an answer so far.
        self.messages = 0
        #: sequence and epoch of the last fleet delta that it got; 0: none.
        self.sequence = 0
        self.epoch = 0
        #: evaluations that it has answered; the server's usage now includes what it reserved for them.
        self.settled: list[str] = []
        self.memory_bytes = 0


class Pool:
    """All methods run on the event loop on which the pool was created."""

    def __init__(
        self,
        own: Workers,
        *,
        delta_since: Callable[[int, int, tuple[str, ...]], FleetDelta],
        on_results: Callable[[Sequence[Result]], None],
        on_lost: Callable[[list[str], str], None],
        on_free: Callable[[], None],
        contended: Callable[[], bool] = lambda: False,
        hang_s: float = 30.0,
    ) -> None:
        self._own = own
        self._delta_since = delta_since
        self._on_results = on_results
        self._on_lost = on_lost
        self._on_free = on_free
        self._contended = contended
        self._hang_s = hang_s
        self.workers: dict[str, WorkerHandle] = {}
        self._scope = Scope("pool")
        self._loop = asyncio.get_running_loop()

    def start(self) -> None:
        """Start to use the server's own workers; each of them reports when it is ready."""
        self._own.use(self)
        self._scope.spawn(self._watch(), "watch")

    @property
    def size(self) -> int:
        """The number of workers, including own ones that are still starting."""
        return max(self._own.size, len(self.workers))

    # ---- sending work ----

    def free_worker(self) -> WorkerHandle | None:
        """The worker with the fewest evaluations, if it may take one more message."""
        ready = [worker for worker in self.workers.values() if worker.messages < IN_FLIGHT]
        return min(ready, key=lambda worker: len(worker.busy), default=None)

    def send(self, worker: WorkerHandle, items: Sequence[EvalInput], *, dry_run: bool = False) -> None:
        """Send evaluations to a worker in one message, with all changes of the fleet since its last message."""
        delta = self._delta_since(worker.sequence, worker.epoch, tuple(worker.settled))
        worker.sequence, worker.epoch = delta.sequence, delta.epoch
        worker.settled.clear()
        now = self._loop.time()
        worker.busy.update((item.evaluation.id, now) for item in items)
        worker.messages += 1
        share = (worker.slot, self.size) if self._contended() else (0, 1)
        worker.post(encode(Work(delta=delta, inputs=tuple(items), dry_run=dry_run, share=share)))

    # ---- messages from workers ----

    def on_ready(self, name: str) -> None:
        """Start to send work to one of the server's own workers, which is ready."""
        self._add(name, lambda data: self._own.post(name, data), lambda: self._own.kill(name))

    def _add(self, name: str, post: Callable[[bytes], None], kill: Callable[[], None]) -> WorkerHandle:
        taken = {worker.slot for worker in self.workers.values()}
        slot = next(slot for slot in range(len(taken) + 1) if slot not in taken)
        worker = self.workers[name] = WorkerHandle(name, slot, post, kill)
        self._on_free()
        return worker

    def on_answer(self, name: str, data: bytes) -> None:
        """Handle a worker's answer to one message."""
        worker = self.workers.get(name)
        if worker is None:
            return
        try:
            answer = decode(data, Answer)
        except EncampError as error:
            log.error("worker %s sent what cannot be read (%s); it is replaced", name, error)
            worker.kill()
            return
        worker.messages -= 1
        worker.memory_bytes = max(worker.memory_bytes, answer.memory_bytes)
        for result in answer.results:
            worker.busy.pop(result.eval_id, None)
            if result.resync:
                worker.sequence = 0
            else:
                worker.settled.append(result.eval_id)
        self._on_results(answer.results)

    def on_ended(self, name: str, why: str) -> None:
        """Remove a worker that has ended, and return its evaluations."""
        worker = self.workers.pop(name, None)
        if worker is not None:
            self._on_lost(list(worker.busy), why)

    async def borrow(self, name: str, stream: Stream) -> None:
        """Use a worker of another server while its stream is open."""
        outgoing: asyncio.Queue[bytes] = asyncio.Queue()
        # lent again before its old stream was found dead: its old evaluations will not be answered
        self.on_ended(name, f"borrowed worker {name} was lent anew")
        sending = self._scope.spawn(_send_all(outgoing, stream), f"send to {name}")
        worker = self._add(name, outgoing.put_nowait, stream.end)
        why = "its server has taken it back"
        try:
            while (data := await stream.recv()) is not None and self.workers.get(name) is worker:
                self.on_answer(name, data)
        except EncampError as error:
            why = str(error)
        finally:
            sending.cancel()
            if self.workers.get(name) is worker:
                self.on_ended(name, f"borrowed worker {name} is gone: {why}")

    async def _watch(self) -> None:
        """Replace workers that take too long for an evaluation."""
        while True:
            await asyncio.sleep(min(1.0, self._hang_s / 4))
            now = self._loop.time()
            for worker in list(self.workers.values()):
                oldest = min(worker.busy.values(), default=now)
                if now - oldest > self._hang_s:
                    log.error(
                        "evaluation worker %s has not responded for %.0f s; it is replaced",
                        worker.name,
                        now - oldest,
                    )
                    worker.kill()
                    self.on_ended(worker.name, f"worker {worker.name} did not respond")

    @property
    def replaced(self) -> int:
        """The number of own workers that had to be replaced."""
        return self._own.replaced

    async def close(self) -> None:
        """Stop using all workers. Idempotent."""
        self._own.use(None)
        self.workers.clear()
        await self._scope.close()


async def _send_all(outgoing: asyncio.Queue[bytes], stream: Stream) -> None:
    """Send queued messages to a borrowed worker; at most IN_FLIGHT messages are queued."""
    while True:
        await stream.send(await outgoing.get())
