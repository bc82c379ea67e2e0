"""The usage of quotas in the state, and what of a plan they let through."""

import pytest
from msgspec.structs import replace

from daemon.model.enums import ClientStatus, DesiredStatus, NodeStatus
from daemon.model.resources import AllocatedResources, Usage
from daemon.model.scheduling.plan import AllocMark, InPlaceUpdate
from daemon.model.scheduling.quota import charge_of
from daemon.model.scopes import Namespace
from daemon.state import commands as c
from daemon.state.state import State
from tests.support.quotakit import quota, stored_usage
from tests.support.state_factory import RESOURCES, World, alloc, block, done, plan, stop, uid

#: MHz of one allocation.
ONE = charge_of(RESOURCES)["cpu"]


class Limited(World):
    """One node, one job, and a quota of three allocations."""

    def __init__(self):
        super().__init__()
        self.on, self.of = self.node(1), self.job()
        self.limit(3)
        self.attach("team")

    def limit(self, count, name="team"):
        return self.apply(c.QuotaUpsert(time_ns=1, quota=quota(name, cpu=count * ONE), region="global"))

    def attach(self, name, namespace="default"):
        return self.apply(c.NamespaceUpsert(time_ns=1, namespace=Namespace(name=namespace, quota=name)))

    def plan(self, **parts):
        return self.apply(plan(self.of, on=[self.on], **parts))

    def place(self, *numbers, **parts):
        return self.plan(blocks=(block(list(numbers), [self.on], self.of),), **parts)

    def report(self, number, status):
        update = c.ClientUpdate(alloc_id=uid(number, 3), client_status=status)
        return self.apply(c.AllocClientUpdate(time_ns=20, node_id=self.on.id, updates=(update,)))

    def used(self, name="team"):
        return stored_usage(self.state, name).get("cpu", 0) / ONE


@pytest.fixture
def world():
    return Limited()


def test_a_block_is_cut_and_its_evaluation_runs_again(world):
    changes = world.place(0, 1, 2, 3, 4, evaluations=(done(0),))
    assert (changes.result.full, changes.result.placed, world.used()) == (False, 3, 3)
    assert 'quota "team": cpu exhausted' in changes.dropped[uid(3, 3)] and world.state.eval(uid(0, 2)) is None
    assert world.plan(allocs=(alloc(9, world.on, world.of),)).result.placed == 0


def test_plans_of_one_entry_and_namespaces_with_one_quota_share_it(world):
    world.attach("team", "other")
    world.apply(c.JobRegister(time_ns=1, job=replace(world.of, namespace="other")))
    ours = plan(world.of, blocks=(block([0, 1], [world.on], world.of),))
    theirs = replace(block([2, 3], [world.on], world.of, eval_id=uid(1, 2)), namespace="other")
    changes = world.apply(
        c.PlansApply(time_ns=5, plans=(ours, replace(ours, namespace="other", blocks=(theirs,))))
    )
    assert [each.placed for each in changes.result.results] == [2, 1] and world.used() == 3
    assert "team" in world.attach("", "other").quota_room and world.used() == 2


def test_a_stop_makes_room_once(world):
    world.place(0, 1, 2)
    assert world.place(3, 4, stops=(stop(uid(0, 3), world.on),) * 2).result.placed == 1
    assert world.place(5, stops=(stop(uid(0, 3), world.on),)).result.placed == 0
    new = (alloc(6, world.on, world.of), alloc(7, world.on, world.of))
    tied = tuple(stop(uid(1, 3), world.on, replaced_by=each.id) for each in new)
    assert world.plan(allocs=new, stops=tied).result.placed == 1 and world.used() == 3


@pytest.mark.parametrize("status", [DesiredStatus.STOP, DesiredStatus.EVICT])
def test_a_refused_placement_stops_nothing(world, status):
    world.place(0, 1, 2)
    large = replace(
        alloc(9, world.on, world.of), allocated_resources=AllocatedResources(usage=Usage(cpu=ONE + 1))
    )
    changes = world.plan(
        allocs=(large,), stops=(stop(uid(0, 3), world.on, replaced_by=large.id, desired_status=status),)
    )
    assert not changes.allocs and world.used() == 3


def test_an_update_in_place_may_grow_only_within_the_quota(world):
    def resize(count):
        resources = AllocatedResources(usage=Usage(cpu=count * ONE))
        update = InPlaceUpdate(
            alloc_id=uid(0, 3),
            node_id=world.on.id,
            job_version=0,
            job_spec_index=1,
            allocated_resources=resources,
        )
        return world.plan(in_place=(update,)).result.full, world.used()

    world.place(0, 1)
    assert [resize(2), resize(3)] == [(True, 3), (False, 3)]
    world.limit(1)
    assert [resize(2), resize(1)] == [(True, 3), (True, 2)]


def test_an_unknown_allocation_keeps_its_room_and_a_lost_one_never_gets_it_back(world):
    world.place(0, 1, 2)
    world.apply(c.NodeStatusUpdate(time_ns=3, node_ids=(world.on.id,), status=NodeStatus.DISCONNECTED))
    lost = stop(uid(1, 3), world.on, client_status=ClientStatus.LOST)
    world.plan(marks=(AllocMark(alloc_id=uid(0, 3), unknown=True),), stops=(lost,))
    assert world.state.alloc(uid(0, 3)).client_status == ClientStatus.UNKNOWN and world.used() == 2
    world.apply(c.NodeStatusUpdate(time_ns=4, node_ids=(world.on.id,), status=NodeStatus.READY))
    for number in (0, 1):
        assert not world.report(number, ClientStatus.RUNNING).quota_room
    assert world.state.alloc(uid(0, 3)).client_status == ClientStatus.RUNNING and world.used() == 2


def test_attaching_counts_what_runs_and_a_snapshot_keeps_it(world):
    world.attach("")
    world.place(0, 1, 2, 3, 4, 5, allocs=(alloc(9, world.on, world.of),))
    world.report(0, ClientStatus.COMPLETE)
    world.report(1, ClientStatus.RUNNING)
    world.plan(stops=(stop(uid(2, 3), world.on),))
    assert world.used() == 0
    assert not world.attach("team").allocs and world.used() == 5
    world.limit(9, "other")
    world.attach("other")
    world.state = State.restore(world.state.snapshot().pieces())
    assert (world.used(), world.used("other")) == (0, 5)
    assert world.report(1, ClientStatus.FAILED).quota_room == ("other",) and world.used("other") == 4
    world.apply(c.JobDeregister(time_ns=30, namespace="default", job_id="web", purge=True))
    assert stored_usage(world.state, "other") == {}
