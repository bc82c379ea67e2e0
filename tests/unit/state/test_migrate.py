"""Old forms are converted by the entry that raises the level to 7, and by a restore; never earlier."""

import pytest
from msgspec.structs import replace

from daemon.model.enums import JobType, NodeStatus
from daemon.model.node import NodeEvent
from daemon.model.policies import PeriodicConfig
from daemon.model.storage.backup import BackupTarget
from daemon.model.storage.volume import BACKUP, DynamicVolume, VolumeOperation
from daemon.state import commands as c
from daemon.state.commands.resources import PLAIN_COMMANDS
from daemon.state.state import State
from tests.support.state_factory import World, alloc, plan, stop, uid

OLD_SPEC = "0 30 2 * * *"
OTHER_SPECS = ("0 0 12 * * *", "0 0 1 * * MON", "@daily")
FOR_A_VOLUME = "alloc was stopped for a move, restore or backup of a volume"


def old_world() -> World:
    """A cluster of level 4."""
    world = World()
    world.apply(c.ClusterInit(time_ns=1, cluster_id="old"))
    world.apply(c.FeatureLevelSet(time_ns=1, level=4))
    for priority in (10, 20):
        periodic = PeriodicConfig(specs=(OLD_SPEC, *OTHER_SPECS))
        world.job("nightly", type=JobType.BATCH, priority=priority, periodic=periodic)
    host = world.node(1)
    web = world.job("web")
    world.apply(plan(web, allocs=(alloc(0, host, web), alloc(1, host, web)), on=[host]))
    world.apply(plan(web, stops=(stop(uid(0, 3), host, desired_description=FOR_A_VOLUME),), on=[host]))
    world.apply(c.NodeEligibility(time_ns=1, node_id=host.id, eligibility="ineligible"))
    missed = NodeEvent(message="Node heartbeat missed", subsystem="Cluster", timestamp_ns=1)
    silent = world.node(2)
    world.apply(c.NodeStatusUpdate(time_ns=1, node_ids=(silent.id,), status=NodeStatus.DOWN, event=missed))
    lost = VolumeOperation(id="o", kind=BACKUP, error="node m1 is unreachable")
    volumes = (
        DynamicVolume(id="1", name="db-data", node_id=host.id, mounted_at=("db g /data",), operation=lost),
        DynamicVolume(id="2", name="db.g.anonymous", node_id=host.id),
    )
    world.apply(c.VolumesPut(time_ns=1, volumes=volumes))
    for target in (BackupTarget(name="silent"), BackupTarget(name="thrifty", verify_data=False)):
        world.apply(PLAIN_COMMANDS["backup_targets"].put(time_ns=1, row=target))
    return world


def forms(state: State) -> dict[str, object]:
    """What a conversion may change."""
    stopped = state.alloc(uid(0, 3))
    return {
        "specs": [job.periodic.specs for job in state.job_versions("default", "nightly")],
        "events": [state.node(uid(number, 1)).events[-1].kind for number in (1, 2)],
        "stop": stopped.stop and stopped.stop.reason,
        "volumes": [(each.recorded_kind, each.recorded_owner) for each in state.volumes.all()],
        "is interrupted": state.volumes.all()[0].operation.is_interrupted,
        "verifies": {target.name: target.verify_data for target in state.table("backup_targets").values()},
    }


CONVERTED = {
    "specs": 2 * [("0 30 2 * * * *", *OTHER_SPECS)],
    "events": ["eligibility", "loss"],
    "stop": "volume",
    "volumes": [("ordinary", "db"), ("anonymous", "db")],
    "is interrupted": True,
    "verifies": {"silent": True, "thrifty": False},
}


def work(state: State) -> object:
    """What would restart a task, or make a node or a volume act."""
    return (
        [(job.id, job.version, job.job_modify_index) for job in state.jobs()],
        [(each.id, each.desired_status, each.alloc_modify_index) for each in state.allocs()],
        [(node.id, node.modify_index) for node in state.nodes()],
        [volume.revision for volume in state.volumes.all()],
        list(state.evals()),
    )


def test_only_the_entry_of_level_7_converts_and_it_starts_nothing() -> None:
    world = old_world()
    old_forms, old_work = forms(world.state), work(world.state)
    assert all(old_forms[name] != CONVERTED[name] for name in CONVERTED)
    assert world.apply(c.FeatureLevelSet(time_ns=2, level=6)).tables == ("cluster",)
    assert forms(State.restore(world.state.snapshot().pieces())) == old_forms

    changes = world.apply(c.FeatureLevelSet(time_ns=3, level=7))
    assert forms(world.state) == CONVERTED
    assert work(world.state) == old_work
    assert {"jobs", "nodes", "allocs", "volumes"} <= set(changes.tables)
    assert world.apply(c.FeatureLevelSet(time_ns=4, level=7)).tables == ("cluster",)


def test_a_server_with_a_snapshot_reaches_the_state_of_one_that_replays_all() -> None:
    first = old_world()
    second = World(State.restore(first.state.snapshot().pieces()))
    for world in (first, second):
        world.apply(c.FeatureLevelSet(time_ns=2, level=7))
    assert list(first.state.snapshot().pieces()) == list(second.state.snapshot().pieces())


@pytest.mark.parametrize("level", [6, 7])
def test_an_old_backup_is_converted_as_soon_as_the_cluster_has_level_7(level: int) -> None:
    old = old_world().state
    world = World()
    world.apply(c.ClusterInit(time_ns=1, cluster_id="new"))
    world.apply(c.FeatureLevelSet(time_ns=1, level=level))
    world.apply(c.RestorePart(time_ns=2, restore_id="r", offset=0, data=b"".join(old.snapshot().pieces())))
    assert world.apply(c.RestoreEnd(time_ns=2, restore_id="r", is_complete=True)).reset
    assert forms(world.state) == (CONVERTED if level == 7 else forms(old))
    world.apply(c.FeatureLevelSet(time_ns=3, level=7))
    assert forms(world.state) == CONVERTED


def test_a_new_volume_has_no_field_that_a_server_of_level_6_cannot_read() -> None:
    world = World()
    world.apply(c.FeatureLevelSet(time_ns=1, level=6))
    wanted = DynamicVolume(id="1", name="shop..folder", node_id=world.node(1).id)
    world.apply(c.VolumesPut(time_ns=1, volumes=(wanted,)))
    [stored] = world.state.volumes.all()
    assert replace(stored, create_index=0, modify_index=0) == wanted
    assert (stored.kind, stored.owner) == ("folder", "shop")
