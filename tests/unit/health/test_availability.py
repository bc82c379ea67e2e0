"""The availability of an instance, after what a node of version 0.5 has reported, which states no condition."""

import pytest
from msgspec.structs import replace

from daemon.health.availability import Purpose, group_availability
from daemon.model.alloc import AllocHealth
from daemon.model.enums import ClientStatus, NodeStatus, TaskStateName
from daemon.model.errors import Conflict
from daemon.model.levels import LEVEL
from daemon.model.networking.service import Check, Health, Service, ServiceInstance
from daemon.model.policies import SECOND, MigrateStrategy, UpdateStrategy
from daemon.model.scheduling.disruption import Grant
from daemon.model.scheduling.plan import AllocStop
from daemon.model.tasks import TaskState
from daemon.node.runner import task_events
from daemon.state import commands as c
from daemon.state.allocs.task_packing import pack_states
from daemon.state.state import State
from plugins.driver import ExitResult
from tests.support.state_factory import World, alloc, job


class OneInstance(World):
    """With the default min_healthy_time of 10 s and healthy_deadline of 300 s. Its task starts at 100 s."""

    def __init__(self, on_update="require_healthy", **settings):
        super().__init__()
        self.apply(c.FeatureLevelSet(time_ns=1, level=LEVEL))
        self.host = self.node(1)
        made = job("web", count=1)
        service = Service(name="web", checks=(Check(type="script", on_update=on_update),))
        self.group = replace(made.task_groups[0], services=(service,), **settings)
        self.apply(c.JobRegister(time_ns=1, job=replace(made, task_groups=(self.group,))))
        self.spec = self.state.job("default", "web")
        self.instance = alloc(1, self.host, self.spec)
        self.apply(self.plan_of(allocs=(self.instance,), node_epochs={self.host.id: self.host.epoch}))
        self.task = TaskState(state=TaskStateName.RUNNING, started_at_ns=100 * SECOND)

    def plan_of(self, **parts):
        return c.PlanApply(
            time_ns=100 * SECOND, eval_id="", namespace="default", job_id="web", job_version=0, **parts
        )

    def grant_of(self, time_s):
        grants = {"web": {self.instance.id: Grant(time_ns=time_s * SECOND)}}
        return c.DisruptionGrant(
            time_ns=time_s * SECOND, namespace="default", grants=grants, budget_index=self.state.index
        )

    def reports(self, time_s, check, healthy=None, **task):
        self.task = replace(self.task, **task)
        service = ServiceInstance(id="s", service_name="web", alloc_id=self.instance.id, status=Health(check))
        update = c.ClientUpdate(
            alloc_id=self.instance.id,
            client_status=ClientStatus.RUNNING,
            task_states=pack_states({self.group.tasks[0].name: self.task}),
            health=None if healthy is None else AllocHealth(healthy=healthy),
            services=(service,),
        )
        self.apply(c.AllocClientUpdate(time_ns=time_s * SECOND, node_id=self.host.id, updates=(update,)))

    def at(self, time_s, purpose=Purpose.MOVE):
        """As a server sees it that has just read a snapshot."""
        state = State.restore(self.state.snapshot().pieces())
        return group_availability(state, self.spec, self.group, purpose, time_s * SECOND).instances[
            self.instance.id
        ]


def healthy(**settings):
    world = OneInstance(**settings)
    world.reports(120, "passing")
    world.reports(130, "passing", healthy=True)
    return world


def test_min_healthy_time_counts_from_the_first_passing_check():
    world = OneInstance()
    assert world.at(100) == "starting"
    world.reports(101, "failing")
    assert [world.at(399), world.at(400)] == ["starting", "failing"]
    world.reports(120, "passing")
    assert [world.at(129), world.at(130)] == ["settling", "available"]


def test_the_first_verdict_does_not_count():
    world = healthy()
    world.reports(140, "failing")
    assert world.at(140) == "failing"
    world.reports(150, "passing")
    assert [world.at(159), world.at(160)] == ["settling", "available"]

    late = OneInstance()
    late.reports(400, "failing", healthy=False)
    late.reports(410, "passing")
    assert late.at(420) == "available"


@pytest.mark.parametrize(
    ("settings", "check", "available_for"),
    [
        ({}, "warning", set()),
        ({"on_update": "ignore_warnings"}, "warning", set(Purpose)),
        ({"on_update": "ignore_warnings"}, "failing", set()),
        ({"on_update": "ignore"}, "failing", {Purpose.UPDATE}),
        ({"update": UpdateStrategy(health_check="task_states")}, "failing", {Purpose.UPDATE}),
        ({"migrate": MigrateStrategy(health_check="task_states")}, "failing", {Purpose.MOVE}),
    ],
)
def test_what_the_job_file_tolerates(settings, check, available_for):
    world = healthy(**settings)
    world.reports(140, check)
    assert {purpose for purpose in Purpose if world.at(200, purpose) == "available"} == available_for


def test_a_task_that_has_crashed_is_not_starting():
    world = OneInstance()
    crash = task_events.terminated(101 * SECOND, ExitResult(exit_code=1), "", 0)
    world.reports(101, "pending", state=TaskStateName.PENDING, restarts=1, events=(crash,))
    assert world.at(102) == "failing"


def test_an_instance_on_a_silent_node_is_only_suspected():
    world = healthy()
    world.apply(c.NodeStatusUpdate(time_ns=1, node_ids=(world.host.id,), status=NodeStatus.DOWN))
    assert world.at(200) == "suspected"


def test_of_two_stops_that_were_decided_at_once_only_the_first_takes_effect():
    for is_plan_first in (True, False):
        world = healthy()
        stop = AllocStop(alloc_id=world.instance.id, node_id=world.host.id)
        plan = world.plan_of(stops=(stop,), budget_index=world.state.index)
        grant = world.grant_of(200)
        if is_plan_first:
            world.apply(plan)
            assert isinstance(world.apply(grant).result, Conflict)
        else:
            world.apply(grant)
            assert not world.apply(plan).result.full
        assert world.state.alloc(world.instance.id).terminal == is_plan_first
