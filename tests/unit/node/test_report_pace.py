"""How long a change of an allocation waits for its report."""

import asyncio
from types import SimpleNamespace

import pytest

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.node.report import Reporter
from tests.support import virtual_time


@pytest.mark.parametrize(
    ("allocs", "status", "waits_s"),
    [(1, ClientStatus.COMPLETE, 0), (1, ClientStatus.RUNNING, 0.15), (2, ClientStatus.COMPLETE, 0.15)],
)
def test_only_an_end_on_a_quiet_node_cuts_the_pause_short(allocs, status, waits_s):
    with asyncio.Runner(loop_factory=virtual_time.TestLoop) as runner:
        assert runner.run(wait_s(allocs, status)) == pytest.approx(waits_s, abs=0.002)


async def wait_s(allocs, status):
    """How long a change waits that comes 50 ms after a report about so many allocations."""
    loop, sent = asyncio.get_running_loop(), asyncio.Queue()

    async def call(method, request, timeout_s):
        sent.put_nowait(loop.time())

    reporter = Reporter(SimpleNamespace(node_id="n", secret_id="s"), SimpleNamespace(call=call), lambda: 0)
    for number in range(allocs):
        reporter.put(alloc(f"a{number}", ClientStatus.PENDING))
    running = asyncio.create_task(reporter.run())
    await sent.get()
    await asyncio.sleep(0.05)
    changed_at = loop.time()
    reporter.put(alloc("a0", status))
    sent_at = await sent.get()
    running.cancel()
    await asyncio.wait([running])
    return sent_at - changed_at


def alloc(id_, status):
    return Allocation(id=id_, name=id_, job_id="j", task_group="g", node_id="n", client_status=status)
