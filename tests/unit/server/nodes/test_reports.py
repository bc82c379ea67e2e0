"""What a node tells again, after a restart of its agent, changes nothing."""

import pytest

from daemon.model.enums import ClientStatus
from daemon.model.tasks import TaskState
from tests.support.serverkit import Kit, make_job


@pytest.mark.parametrize("status", [ClientStatus.RUNNING, ClientStatus.COMPLETE])
async def test_what_is_known_does_not_modify_an_allocation(kit: Kit, status: ClientStatus) -> None:
    node = await kit.node()
    await kit.run_and_settle(make_job())
    [alloc] = kit.live("web")
    state = TaskState(started_at_ns=7)
    await kit.report(node, alloc, status, state=state)
    before = kit.server.context.state.alloc(alloc.id)
    await kit.report(node, alloc, status, state=state)
    assert kit.server.context.state.alloc(alloc.id) == before
    if status == ClientStatus.RUNNING:
        await kit.report(node, alloc, status, state=TaskState(started_at_ns=8))
        assert kit.server.context.state.alloc(alloc.id) != before
