"""Who may restart for new files: as many instances at a time as the update policy allows, and none after a bad one."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from daemon.api.templates import NODE_RESTART_SLOT, RestartSlotRequest
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, TaskStateName
from daemon.model.policies import SECOND, UpdateStrategy
from daemon.model.service import Health, ServiceInstance
from daemon.model.tasks import TaskState
from daemon.server.config import ServerConfig
from daemon.server.deployments.rolling_restart import is_healthy, may_restart
from tests.support.serverkit import Kit, make_job

UPDATE = UpdateStrategy(max_parallel=2, min_healthy_time_ns=10 * SECOND)


@pytest.mark.parametrize(
    ("well", "restarting", "may"),
    [
        ("abcde", "", True),
        ("abcde", "b", True),
        ("abcde", "bc", False),
        ("abcd", "", True),
        ("abc", "", False),
        ("bcd", "", True),
    ],
    ids=[
        "all are well",
        "one restarts",
        "as many restart as may",
        "one is missing",
        "two are missing",
        "the one that asks is not well itself",
    ],
)
def test_so_many_instances_may_be_missing_at_a_time(well, restarting, may):
    assert may_restart("a", set(well), set(restarting), 5, UPDATE) == may


def test_without_a_limit_all_restart_at_once():
    assert may_restart("a", {"a"}, set(), 5, replace(UPDATE, max_parallel=0))


def test_an_instance_is_well_after_the_minimum_healthy_time_and_while_its_checks_pass():
    job = make_job("web", group={"update": UPDATE})
    (group,) = job.task_groups
    now = 100 * SECOND

    def well(started_s, status=ClientStatus.RUNNING, health=Health.PASSING):
        state = TaskState(state=TaskStateName.RUNNING, started_at_ns=started_s * SECOND)
        alloc = Allocation(
            id="a", name="web.g[0]", job_id="web", task_group="g", node_id="n", client_status=status
        )
        alloc = replace(alloc, task_states={"t": state})
        return is_healthy(alloc, group, [ServiceInstance(id="s", service_name="s", status=health)], now)

    assert well(90) and not well(91)
    assert not well(0, ClientStatus.FAILED) and not well(0, health=Health.FAILING)


async def test_the_leader_gives_turns():
    kit = await Kit(ServerConfig(data_dir=None)).start()
    try:
        node = await kit.node()
        quick = UpdateStrategy(max_parallel=1, min_healthy_time_ns=0)
        await kit.run_and_settle(make_job("web", count=3, group={"update": quick}))
        allocs = kit.allocs("web")

        async def may(alloc):
            request = RestartSlotRequest(node_id=node.id, secret_id=node.secret_id, alloc_id=alloc.id)
            return (await kit.call(NODE_RESTART_SLOT, request)).may_restart

        for alloc in allocs:
            await kit.report(node, alloc, ClientStatus.RUNNING)
        first, second, _ = allocs
        assert await may(first) and not await may(second)
        await kit.report(node, first, ClientStatus.RUNNING)
        assert await may(second), "the first one has started again"
    finally:
        await kit.close()
