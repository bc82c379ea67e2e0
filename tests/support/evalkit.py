"""An evaluation service with a scripted pool of workers and a log that applies at once; plans to check."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any

import msgspec
import pytest

from daemon.aio.faults import Faults
from daemon.evaluation.messages import Result
from daemon.evaluation.service import EvaluationService
from daemon.evaluation.workers import WorkerProcesses
from daemon.fleet.fleet import Fleet
from daemon.model.enums import EvalStatus, NodeStatus
from daemon.model.job import Job
from daemon.model.resources import Network, Port
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.plan import Attempt, EvalInput, Plan
from daemon.scheduler.schedule import schedule
from daemon.state import commands as c
from daemon.state.changes import Changes
from daemon.state.state import State
from tests.support.fleetkit import NOW, MiniWorld, make_eval, make_job, make_node

Answer = Callable[[EvalInput, int], Attempt]


class ScriptedPool:
    """One worker that answers with what the script makes of an input and the number of its attempt."""

    size = 1

    def __init__(self, service: EvaluationService, answer: Answer) -> None:
        self.service = service
        self.answer = answer
        self.inputs: list[EvalInput] = []
        self.replaced = 0

    def free_worker(self) -> object:
        return self

    def send(self, worker: object, items: Sequence[EvalInput], *, dry_run: bool = False) -> None:
        results = []
        for item in items:
            self.inputs.append(item)
            attempt = self.answer(item, len(self.inputs))
            results.append(Result(eval_id=item.evaluation.id, attempt=attempt))
        asyncio.get_running_loop().call_soon(self.service._on_results, results)

    def start(self) -> None:
        """Nothing to start."""

    async def close(self) -> None:
        """Nothing to stop."""


class World:
    """State, service and log in one."""

    def __init__(self) -> None:
        self.state = State()
        self.ids = iter(f"00000000-0000-4000-8000-{n:012x}" for n in range(1000))
        self.service = EvaluationService(
            self.state,
            self.propose,
            workers=WorkerProcesses(1),
            now_ns=lambda: NOW,
            faults=Faults(lambda: 0.0),
            seed=lambda: 7,
            new_id=self.ids.__next__,
        )

    def propose(self, command: c.AnyCommand) -> asyncio.Future[Changes]:
        future: asyncio.Future[Changes] = asyncio.get_running_loop().create_future()
        changes = self.state.apply(self.state.index + 1, command)
        self.service.observe(changes)
        future.set_result(changes)
        return future

    def node(self, name: str, **facts: Any) -> None:
        node = make_node(name, **facts)
        self.propose(c.NodeRegister(time_ns=NOW, node=node))
        self.propose(c.NodeStatusUpdate(time_ns=NOW, node_ids=(node.id,), status=NodeStatus.READY))

    def fleet(self) -> Fleet:
        """What a worker that is told everything would see."""
        fleet = Fleet()
        fleet.apply(self.service.tracker.delta_since(0))
        return fleet

    async def run(self, answer: Answer, **job: Any) -> tuple[ScriptedPool, list[Evaluation]]:
        """Register a job and follow it until nothing is under way."""
        pool = self.service.pool = ScriptedPool(self.service, answer)  # type: ignore[assignment]
        await self.service.start()
        registered = make_job(**job)
        evaluation = make_eval(registered)
        self.propose(c.JobRegister(time_ns=NOW, job=registered, evaluation=evaluation))
        async with asyncio.timeout(10):
            while any(e.status == EvalStatus.PENDING for e in self.state.evals()):
                await asyncio.sleep(0)
        return pool, self.state.evals_by_job("default", registered.id)  # type: ignore[return-value]


@pytest.fixture
async def world() -> AsyncIterator[World]:
    world = World()
    yield world
    await world.service.close()


def stale(item: EvalInput, fleet: Fleet) -> Attempt:
    """A plan for nodes as they were: its epochs hold no more."""
    attempt = schedule(item, fleet)
    blocks = tuple(
        msgspec.structs.replace(block, node_epochs=tuple(epoch - 1 for epoch in block.node_epochs))
        for block in attempt.plan.blocks
    )
    return msgspec.structs.replace(attempt, plan=msgspec.structs.replace(attempt.plan, blocks=blocks))


def plan_of(w: MiniWorld, job: Job, seed: int = 1) -> Plan:
    kept, w.allocs = w.allocs, {}
    try:
        return schedule(w.input(job, seed=seed), w.tracker.fleet).plan
    finally:
        w.allocs = kept


STATIC = Network(reserved_ports=(Port(label="http", value=8080),))
DYNAMIC = Network(dynamic_ports=(Port(label="http", to=-1),))
