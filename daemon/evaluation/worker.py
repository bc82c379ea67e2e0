"""An evaluation worker: a process that runs the pure scheduler over its own copy of the fleet.

Theory: the worker has one DEALER socket to the agent and a plain blocking loop. Messages bring deltas of the fleet and
evaluations; answers go back in the same order. The worker reserves its own placements in its fleet until a delta from
the server replaces them, so that its evaluations in flight do not compete for the same room. It dies with its parent
(PR_SET_PDEATHSIG), and the agent kills it when it seems to hang. Nothing is lost then, because the broker delivers
again.

Not here: retries, attempts, commits (daemon.evaluation.service). It imports neither zmq.asyncio nor textual.
"""

import argparse
import gc
import os
import resource
import signal
import sys
import traceback
import zlib

import zmq

from daemon.evaluation.messages import Answer, Result, Work
from daemon.fleet.deltas import GapError
from daemon.fleet.fleet import Fleet
from daemon.model.base import decode, encode
from daemon.model.scheduling.plan import EvalInput
from daemon.scheduler.schedule import schedule
from plugins import syscalls


class Worker:
    """The fleet and the answers of one worker. `handle` does all the work; the loop around it only moves bytes."""

    def __init__(self, name: str = "") -> None:
        # each worker takes equal nodes in a different order, so that two workers seldom choose the same one.
        self.fleet = Fleet(order=zlib.crc32(name.encode()))

    def handle(self, work: Work) -> Answer:
        """Answer each evaluation. If changes of the fleet are missing, ask for a full delta instead."""
        memory = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024
        return Answer(results=tuple(self._results(work)), memory_bytes=memory)

    def _results(self, work: Work) -> list[Result]:
        if work.delta is not None:
            try:
                self.fleet.apply(work.delta)
            except GapError:
                return [Result(eval_id=item.evaluation.id, resync=True) for item in work.inputs]
        self.fleet.share = work.share
        return [self._evaluate(item, work.dry_run) for item in work.inputs]

    def _evaluate(self, item: EvalInput, dry_run: bool) -> Result:
        try:
            attempt = schedule(item, self.fleet)
            if not (dry_run or attempt.wants_nodes or attempt.plan.empty):
                self.fleet.reserve(attempt.plan)
        except Exception:
            return Result(eval_id=item.evaluation.id, error=traceback.format_exc(limit=8))
        return Result(eval_id=item.evaluation.id, attempt=attempt)


def run(address: str, name: str) -> None:
    """Connect, report that the worker is ready, and work until the agent ends."""
    context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
    socket = context.socket(zmq.DEALER)
    socket.setsockopt(zmq.ROUTING_ID, name.encode())
    socket.setsockopt(zmq.LINGER, 0)
    socket.connect(address)
    worker = Worker(name)
    # what is loaded now stays in memory: the garbage collector need not check it again
    gc.freeze()
    gc.set_threshold(10_000)
    socket.send(encode(Answer()))
    while True:
        socket.send(encode(worker.handle(decode(socket.recv(), Work))))


def main() -> None:
    """Entry point of `python -m daemon.evaluation.worker`."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--address", required=True)
    parser.add_argument("--name", required=True)
    parser.add_argument("--parent", type=int, required=True)
    options = parser.parse_args()
    syscalls.die_with_parent()
    if os.getppid() != options.parent:
        sys.exit("the agent that started this worker is gone")
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    run(options.address, options.name)


if __name__ == "__main__":
    main()
