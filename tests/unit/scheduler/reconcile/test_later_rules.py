"""Rules that come to work which runs already, and work that comes back to where it was."""

import msgspec
import pytest

from daemon.evaluation.plan_check import check_plan
from daemon.model.enums import ClientStatus, JobType
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.node import DriverInfo
from daemon.model.policies import Constraint, EphemeralDisk, ReschedulePolicy, UpdateStrategy
from daemon.model.resources import Network, Port
from daemon.scheduler.schedule import schedule
from tests.support.fleetkit import SECOND, MiniWorld, make_group, make_job, make_node

HOSTS = Constraint(operand="distinct_hosts")
RACKS = Constraint(l_target="${meta.rack}", operand="distinct_property")


@pytest.mark.parametrize("rule", [HOSTS, RACKS])
def test_a_rule_of_distinctness_moves_only_those_that_are_too_many(rule: Constraint) -> None:
    world = MiniWorld([make_node("a", meta={"rack": "1"})])
    job = make_job(make_group(count=3))
    world.run(job)
    world.all_running()
    for name in ("b", "c"):
        world.set_node(make_node(name, meta={"rack": name}))
    newer = msgspec.structs.replace(job, version=1, job_modify_index=20, constraints=(rule,))
    plan = world.run(newer).plan
    assert len(plan.in_place) == 1
    assert sorted(alloc.node_id for alloc in world.live()) == ["node-a", "node-b", "node-c"]


def test_distinct_hosts_says_nothing_to_a_system_job() -> None:
    world = MiniWorld([make_node("a"), make_node("b")])
    job = make_job(make_group("x"), make_group("y"), type=JobType.SYSTEM, constraints=(HOSTS,))
    attempt = world.run(job)
    assert not attempt.evaluation.failed_tg_allocs and len(world.live()) == 4


def test_a_system_job_does_not_miss_what_distinct_property_leaves_out() -> None:
    nodes = [make_node(name, meta={"rack": rack}) for name, rack in (("a", "1"), ("b", "1"), ("c", "2"))]
    world = MiniWorld(nodes)
    attempt = world.run(make_job(make_group(), type=JobType.SYSTEM, constraints=(RACKS,)))
    assert not attempt.evaluation.failed_tg_allocs and not attempt.new_evals
    assert len(world.live()) == 2


@pytest.mark.parametrize("disk", [{"sticky": True}, {"migrate": True}])
def test_data_keeps_a_failed_allocation_on_its_node(disk: dict[str, bool]) -> None:
    recent = {ATTRIBUTE: str(LEVEL)}
    world = MiniWorld([make_node("a", attributes=recent), make_node("b", cpu=3000, attributes=recent)])
    policy = ReschedulePolicy(unlimited=True, delay_ns=0)
    job = make_job(make_group(ephemeral_disk=EphemeralDisk(size_mb=100, **disk), reschedule_policy=policy))
    world.run(job)
    world.all_running()
    [first] = world.live()
    world.set_node(make_node("a", cpu=2000, attributes=recent))  # which packs better now
    world.change(first.id, client_status=ClientStatus.FAILED, modify_time_ns=world.now - 10 * SECOND)
    world.run(job)
    assert [alloc.node_id for alloc in world.live()] == [first.node_id]


def test_a_driver_that_was_not_found_is_not_there_whatever_an_old_attribute_says() -> None:
    gone = {"mock_driver": DriverInfo(detected=False, healthy=False)}
    world = MiniWorld([make_node("a", drivers=gone, attributes={"driver.mock_driver": "1"})])
    assert world.run(make_job()).evaluation.failed_tg_allocs


def test_a_port_is_free_when_its_last_holder_ends() -> None:
    """One of two that share it may end; for a third that wants it alone it is still taken."""

    def network(**facts: bool) -> tuple[Network, ...]:
        return (Network(reserved_ports=(Port(label="p", value=8080, **facts),)),)

    world = MiniWorld([make_node("a")])
    world.run(make_job(make_group(networks=network()), id="owner"), allocs=())
    sharing = make_job(make_group("old", networks=network(ignore_collision=True)), id="mine")
    world.run(sharing, allocs=())
    world.all_running()
    group = make_group("new", networks=network())
    alone = msgspec.structs.replace(sharing, version=1, job_modify_index=20, task_groups=(group,))
    held = tuple(alloc for alloc in world.allocs.values() if alloc.job_id == "mine")
    attempt = schedule(world.input(alone, allocs=held), world.tracker.fleet)
    assert check_plan(world.tracker, attempt.plan, world.allocs.get).result.full
    assert attempt.evaluation.failed_tg_allocs and len(attempt.plan.stops) == 1


def test_canaries_leave_the_nodes_alone_that_the_new_version_does_not_want() -> None:
    nodes = [make_node(name, datacenter=where) for name, where in (("a", "dc1"), ("b", "dc1"), ("c", "dc2"))]
    world = MiniWorld(nodes)
    group = make_group(update=UpdateStrategy(max_parallel=1, canary=50))
    job = make_job(group, type=JobType.SYSTEM)
    world.run(job)
    world.all_running(healthy=True)
    world.run(job)
    task = msgspec.structs.replace(group.tasks[0], env={"v": "2"})
    newer = msgspec.structs.replace(
        job,
        version=1,
        job_modify_index=20,
        datacenters=("dc1",),
        task_groups=(msgspec.structs.replace(group, tasks=(task,)),),
    )
    stops = []
    for _ in range(3):
        stops.append(len(world.run(newer).plan.stops))
        world.finish_stopping()
        world.all_running()
    assert stops == [2, 0, 0]
    assert {alloc.node_id for alloc in world.live()} == {"node-a", "node-b"}
