"""No machine of `cluster patch` goes while the cluster cannot spare it."""

import pytest
from msgspec.structs import replace

from daemon.model.base import NS_PER_S
from daemon.model.patching import Patching, Stage, Turn
from daemon.server.cluster.patch_plans import obstacles
from daemon.server.cluster.patch_steps import Sight, Standing, advance

MACHINES = [Standing("1", "a", "n1", "old", must_hand_over=True), Standing("2", "b", "n2", "old")]
CALM = Sight(0, MACHINES, [], {("default", "broken"): "failed"}, lambda node_id: [], lambda node_id: [])
TROUBLES = [
    CALM._replace(unhealthy_servers=["c"]),
    CALM._replace(unwell={("default", "shop"): "degraded"}),
    CALM._replace(machines=[each._replace(is_up=False) for each in MACHINES]),
]


def run(turn=None, pending=("1", "2")):
    return Patching(driver="d", pending=pending, excused=(("default", "broken"),), turn=turn)


def actions(record, sights):
    found = []
    for second, sight in sights:
        record, step = advance(record, sight._replace(now_ns=second * NS_PER_S), None)
        found.append(f"{step.action} {step.name}")
    return found


def test_the_leader_is_last_and_hands_over_first():
    assert actions(run(), [(1, CALM)] * 2) == ["drain b", "run b"]
    assert actions(run(pending=("1",)), [(1, CALM)] * 2) == ["drain a", "hand over a"]


@pytest.mark.parametrize("trouble", [*TROUBLES, CALM._replace(leaving=lambda node_id: ["shop"])])
def test_the_command_waits_for_the_drain_and_for_a_healthy_cluster(trouble):
    assert actions(run(Turn(machine_id="2")), [(1, trouble), (2, CALM)]) == ["wait b", "run b"]


@pytest.mark.parametrize("trouble", TROUBLES)
def test_a_turn_ends_only_after_ten_calm_seconds(trouble):
    returning = run(Turn(machine_id="2", stage=Stage.RETURNING))
    sights = [(1, CALM), (9, trouble), (12, CALM), (21, CALM), (22, CALM), (23, trouble), (24, CALM)]
    assert actions(returning, sights) == [*["wait b"] * 4, "machine done b", "wait a", "drain a"]


def test_a_server_that_is_back_before_its_node_has_not_returned():
    draining, _ = advance(run(), CALM._replace(machines=[MACHINES[1]._replace(takes_work=True)]), None)
    returning = run(replace(draining.turn, stage=Stage.RETURNING))
    without_node = CALM._replace(machines=[Standing("2", "b", boot_id="new")])
    assert actions(returning, [(1, without_node), (30, without_node), (31, CALM)]) == [
        *["wait b"] * 2,
        "release b",
    ]


def test_a_job_that_needs_the_drained_machine_gets_it_back_until_it_is_well():
    shop = ("default", "shop")
    drained = CALM._replace(unwell={shop: "deploying"}, staying=lambda node_id: [shop])
    released = drained._replace(machines=[MACHINES[1]._replace(takes_work=True, needs_drain=True)])
    sights = [
        (1, drained),
        (2, released),
        (3, released._replace(unwell={})),
        (4, drained._replace(unwell={})),
    ]
    assert actions(run(Turn(machine_id="2", took_work=True)), sights) == [
        "release b",
        "wait b",
        "drain b",
        "run b",
    ]


def test_a_machine_must_be_known_by_its_name_and_its_boot():
    twins, silent = obstacles([MACHINES[0], Standing("2", "a")], reboots=True)
    assert "2 machines are named a" in twins and "upgrade its agent" in silent


def test_a_slow_shutdown_is_awaited_and_not_repeated():
    leaving = CALM._replace(machines=[MACHINES[1]._replace(is_shutting_down=True)])
    interrupted = run(Turn(machine_id="2", boot_id="old", stage=Stage.RUNNING))
    assert actions(interrupted, [(1, leaving), (900, leaving)]) == ["wait b"] * 2
