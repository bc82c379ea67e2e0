"""The process of an idle worker ends, and the next evaluation gets a new one."""

import asyncio
from asyncio.subprocess import Process
from collections.abc import AsyncIterator
from signal import SIGKILL

import pytest

from daemon.evaluation import workers
from tests.support.serverkit import Kit, make_job

pytestmark = pytest.mark.real_time


@pytest.fixture
async def kit(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Kit]:
    """A server whose worker has seen the fleet, and has no process any more."""
    monkeypatch.setattr(workers, "IDLE_S", 0.1)
    kit = await Kit(workers=workers.WorkerProcesses).start()
    await kit.node()
    await kit.run_and_settle(make_job("first"))
    await kit.until("the worker's process to end", lambda: kit.server.workers.pid("worker-1") == 0)
    yield kit
    await kit.close()


async def test_a_job_is_placed_after_the_worker_was_idle(kit: Kit) -> None:
    evaluation = await kit.settled((await kit.run(make_job("second"))).eval_id)
    pool = kit.server.leader.evaluation.pool
    assert evaluation.placed and list(pool.workers) == ["worker-1"] and pool.replaced == 0


@pytest.mark.thorough
async def test_a_worker_that_is_killed_while_it_has_no_process_is_replaced(kit: Kit) -> None:
    registered = await kit.run(make_job("second"))
    kit.server.workers.kill("worker-1")
    assert (await kit.settled(registered.eval_id)).placed
    pool = kit.server.leader.evaluation.pool
    await kit.until("its successor", lambda: list(pool.workers) == ["worker-2"])


async def test_closing_waits_for_an_idle_process_that_is_just_ending(monkeypatch: pytest.MonkeyPatch) -> None:
    loop = asyncio.get_running_loop()
    ending: asyncio.Future[Process] = loop.create_future()

    def kill_slowly(process: Process) -> None:
        ending.set_result(process)
        loop.call_later(0.05, process.send_signal, SIGKILL)

    monkeypatch.setattr(workers, "IDLE_S", 0.1)
    monkeypatch.setattr(Process, "kill", kill_slowly)
    processes = workers.WorkerProcesses(1)
    await processes.start()
    process = await ending
    await processes.close()
    assert process.returncode == -SIGKILL
