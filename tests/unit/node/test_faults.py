"""An unexpected exception for one allocation: the node runs the others, reports it, and tries again."""

import pytest

from daemon.model.monitoring.fault import Subject
from tests.support.faults import plant
from tests.support.nodekit import Server, make_job, running, until

pytestmark = pytest.mark.planted_errors


@pytest.fixture(autouse=True)
def quick_retries(monkeypatch):
    monkeypatch.setattr("daemon.aio.faults._FIRST_S", 0.01)


@pytest.mark.parametrize(
    "target",
    [
        "daemon.node.allocations.AllocRunner",
        "daemon.node.runner.alloc_runner.AllocRunner._first_input",
    ],
)
async def test_a_new_allocation_starts_once_its_fault_is_gone(data_dir, monkeypatch, target):
    monkeypatch.setattr(
        "daemon.node.runner.alloc_runner.AllocRunner.__repr__", lambda self: self.placed.job.id
    )
    server = Server()
    async with running(data_dir, server) as agent:
        with monkeypatch.context() as patch:
            plant(patch, target)
            broken = server.place(make_job(job_id="poison"))
            await server.status(server.place(make_job()), "running")
            await until(agent.faults.current)
            assert [fault.subject for fault in agent.faults.current()] == [Subject.allocation(broken)]
        await server.status(broken, "running")


async def test_a_stop_that_has_failed_holds_up_no_other_and_is_repeated(data_dir, monkeypatch):
    server = Server()
    async with running(data_dir, server):
        broken, other = server.place(make_job(job_id="poison")), server.place(make_job())
        await server.status(broken, "running")
        with monkeypatch.context() as patch:
            calls = plant(patch, "daemon.node.allocations.Allocations._changed")
            server.stop(broken)
            server.stop(other)
            await server.status(other, "complete")
            assert calls
        await server.status(broken, "complete")


async def test_an_allocation_that_cannot_be_restored_does_not_keep_the_agent_from_starting(
    data_dir, monkeypatch
):
    server = Server()
    async with running(data_dir, server) as agent:
        broken = server.place(make_job(job_id="poison"))
        await server.status(broken, "running")
        await agent.stop(kill_tasks=False)
    calls = plant(monkeypatch, "daemon.node.allocations.AllocRunner")
    async with running(data_dir, server) as agent:
        await server.status(server.place(make_job()), "running")
        assert calls
        monkeypatch.undo()
        await until(lambda: broken in agent.runners)
        server.stop(broken)
        await server.status(broken, "complete")
