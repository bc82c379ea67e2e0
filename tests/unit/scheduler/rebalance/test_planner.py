"""Plans of rebalances, carried out by the real scheduler."""

from random import Random

import pytest

from daemon.model.enums import JobType
from daemon.model.policies import Affinity, Constraint, EphemeralDisk, MigrateStrategy, Spread, SpreadTarget
from daemon.model.resources import Network, Port
from daemon.scheduler.rebalance.planner import plan_rebalance
from tests.support.banks import bank, sample
from tests.support.movekit import against_exact, carry_out, grown, node, sized
from tests.support.serverkit import make_job

RACK = "${meta.rack}"
IN_A = {"constraints": (Constraint(l_target=RACK, r_target="a"),)}
LIKES_A = {"affinities": (Affinity(l_target=RACK, r_target="a"),)}
SPREAD = {"spreads": (Spread(attribute=RACK),)}
SHARES = (SpreadTarget(value="a", percent=25), SpreadTarget(value="b", percent=75))
TARGETS = {"spreads": (Spread(attribute=RACK, spread_target=SHARES),)}
ONE_A_RACK = {"constraints": (Constraint(l_target=RACK, operand="distinct_property"),)}
ONE_A_NODE = {"constraints": (Constraint(operand="distinct_hosts"),)}
PORT = {"networks": (Network(reserved_ports=(Port(label="http", value=80),)),)}


def racks(names):
    return [node(number, meta={"rack": name}) for number, name in enumerate(names)]


def rebalanced(world, *goals):
    plan = plan_rebalance(world.state, goals, 1)
    carry_out(world, plan)
    again = plan_rebalance(world.state, goals, 1)
    assert plan.is_partial or not again.moves
    assert [each.before for each in again.nodes] == [each.after for each in plan.nodes]
    return plan


@pytest.mark.parametrize(
    ("goal", "rules", "count", "before", "after", "expected"),
    [
        ("repair", IN_A, 2, "a", "ba", [0, 2]),
        ("repair", IN_A, 2, "a", "bb", [2, 0]),
        ("repair", SPREAD, 6, "a", "abc", [2, 2, 2]),
        ("repair", TARGETS, 4, "a", "abc", [1, 3, 0]),
        ("repair", ONE_A_RACK, 2, "ab", "aab", [0, 1, 1]),
        ("repair", {}, 4, "a", "ab", [4, 0]),
        ("even", LIKES_A, 4, "a", "aba", [2, 0, 2]),
        ("even", SPREAD, 8, "ab", "abb", [4, 2, 2]),
        ("pack", SPREAD, 3, "abc", "abc", [1, 1, 1]),
        ("pack", SPREAD, 3, "abc", "aaa", [0, 2, 1]),
        ("pack", PORT, 3, "aaa", "aaa", [1, 1, 1]),
    ],
)
def test_a_goal_is_reached_within_the_rules_of_the_group(goal, rules, count, before, after, expected):
    plan = rebalanced(grown(racks(before), [sized("web", count, **rules)], racks(after)), goal)
    assert [each.after.allocations for each in plan.nodes] == expected
    assert bool(plan.staying) == (after == "bb")


def test_a_driver_that_is_down_is_nothing_to_repair():
    world = grown([node(0)], [sized("web", 2)], [node(0, drivers={}), node(1)])
    assert not rebalanced(world, "repair").moves


def test_system_jobs_do_not_keep_a_node_from_being_emptied():
    jobs = [sized("web", 3, **SPREAD), make_job("logs", type=JobType.SYSTEM)]
    assert len(rebalanced(grown(racks("abc"), jobs, racks("aaa")), "pack").moves) == 1


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"type": JobType.BATCH}, "batch work"),
        ({"colocate": True}, "local data"),
        ({"group": {"sticky_node": True}}, "local data"),
        ({"group": {"keep_anonymous_volumes": True}}, "local data"),
        ({"group": {"ephemeral_disk": EphemeralDisk(sticky=True)}}, "local data"),
        ({"task": {"config": {"volumes": ["/srv:/srv:ro"]}}}, "local data"),
        ({"task": {"config": {"mount": [{"source": "named", "target": "/d"}]}}}, "local data"),
        ({"group": {"migrate": MigrateStrategy(max_parallel=0)}}, "max_parallel = 0"),
    ],
)
def test_what_never_moves(changes, reason):
    first = node(0, attributes={"encamp.feature_level": "6"})
    plan = rebalanced(grown([first], [make_job(count=4, **changes)], [node(1)]), "even")
    assert not plan.moves and plan.staying == {reason: 4}


@pytest.mark.parametrize("replicated", ["a", "z"])
def test_among_equal_moves_those_without_downtime_are_chosen(replicated):
    starts_first = {"migrate": MigrateStrategy(order="start-first")}
    jobs = [sized("m", 1), sized("n", 1), sized(replicated, 2), sized(replicated * 2, 1, **starts_first)]
    nodes = [node(number, attributes={"encamp.feature_level": "6"}) for number in range(2)]
    plan = plan_rebalance(grown(nodes[:1], jobs, nodes[1:]).state, ["even"], 1)
    assert [move.interrupts for move in plan.moves] == [False, False]


def test_a_single_instance_moves_with_a_warning_and_never_automatically():
    state = grown([node(0)], [sized(name, 1) for name in "abcdef"], [node(1)]).state
    plan = plan_rebalance(state, ["even"], 1, 2)
    assert [each.interrupts for each in plan.moves] == [True, True] and plan.is_partial
    assert not plan_rebalance(state, ["even"], 1, is_automatic=True).moves


@pytest.mark.parametrize("seed", bank(sample([0], range(1, 6)), range(6, 400)))
def test_the_scheduler_agrees_with_each_move_and_a_second_run_moves_nothing(seed):
    random, rules = Random(seed), [{}, {}, IN_A, LIKES_A, SPREAD, TARGETS, ONE_A_RACK, ONE_A_NODE, PORT]
    jobs = [
        sized(f"j{at}", random.randint(1, 3), random.choice((50, 100, 200)), **each)
        for at, each in enumerate(rules)
    ]
    world = grown(racks("aabbc"), jobs, racks(random.choices("abc", k=7)))
    if not world.missing:
        rebalanced(world, "repair", random.choice(("even", "pack")))


@pytest.mark.parametrize("seed", bank(sample([0], range(1, 6)), range(6, 400)))
@pytest.mark.parametrize("goal", ["even", "pack"])
def test_a_shortened_plan_keeps_the_rules_too(seed, goal):
    random = Random(seed)
    jobs = [
        sized(f"j{at}", random.randint(1, 2), random.choice((50, 100, 200)), **each)
        for at, each in enumerate([{}, {}, {}, LIKES_A, SPREAD, ONE_A_NODE, PORT])
    ]
    world = grown(racks("aba"), jobs, racks("abaab"))
    if not world.missing:
        rebalanced(world, goal)


def test_nodes_are_evened_out_although_the_fullest_and_the_emptiest_cannot_change():
    jobs = [sized("db", 1, 990, sticky_node=True), sized("web", 4, 50, **IN_A)]
    plan = rebalanced(grown(racks("aa"), jobs, racks("aaab")), "even")
    assert sorted(each.after.cpu_percent for each in plan.nodes) == [0, 10, 10, 99]


@pytest.mark.parametrize("goal", ["even", "pack"])
@pytest.mark.parametrize("seed", bank((59, 73, 99, 274), range(40)))
def test_each_small_plan_needs_few_more_moves_than_an_exact_solution(goal, seed):
    planned, exact = against_exact(Random(seed), goal)
    assert planned <= 1.2 * exact
