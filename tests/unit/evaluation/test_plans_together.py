"""Several plans in one message: checked at once they come to what they come to one by one."""

import asyncio
from collections.abc import Callable
from typing import Any

import msgspec
import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from daemon.evaluation.commits import fit_together
from daemon.evaluation.flight import Flight
from daemon.evaluation.plan_check import check_plan
from daemon.fleet.deltas import STATE_WORDS
from daemon.fleet.tracker import FleetTracker
from daemon.fleet.view import eval_input
from daemon.model.enums import EvalStatus
from daemon.model.errors import Unavailable
from daemon.model.job import TaskGroup
from daemon.model.policies import Constraint
from daemon.model.resources import AllocatedResources, Network
from daemon.model.scheduling.plan import AllocMark, AllocStop, Attempt, EvalInput, InPlaceUpdate
from daemon.scheduler.schedule import schedule
from daemon.state import commands as c
from daemon.state.changes import Changes
from tests.support.banks import examples
from tests.support.evalkit import DYNAMIC, STATIC, World, plan_of, stale, world
from tests.support.fleetkit import NOW, MiniWorld, make_eval, make_group, make_job, make_node

__all__ = ["world"]

#: of a range of few ports, so that plans get in each other's way.
NETWORKS = ((), (DYNAMIC,), (STATIC,))


@settings(max_examples=examples(50, 150), deadline=None)
@given(
    st.lists(st.tuples(st.integers(500, 3000), st.integers(200, 3000)), min_size=1, max_size=4),
    st.lists(
        st.tuples(st.integers(1, 5), st.integers(50, 700), st.integers(50, 500), st.sampled_from(NETWORKS)),
        min_size=1,
        max_size=5,
    ),
    st.one_of(st.none(), st.integers(0, 3)),
    st.booleans(),
)
def test_they_fit_together_exactly_when_each_fits_in_its_turn(
    nodes: list[tuple[int, int]],
    groups: list[tuple[int, int, int, tuple[Network, ...]]],
    changed: int | None,
    moved: bool,
) -> None:
    w = MiniWorld(
        [make_node(str(i), cpu=c, memory=m, port_range=(20000, 20007)) for i, (c, m) in enumerate(nodes)]
    )
    jobs = [
        make_job(make_group(count=n, cpu=c, memory=m, networks=ports), id=f"job-{i}")
        for i, (n, c, m, ports) in enumerate(groups)
    ]
    plans = [plan for i, job in enumerate(jobs) if (plan := plan_of(w, job, seed=i)).blocks]
    assume(plans)
    if changed is not None and changed < len(nodes):
        node = w.nodes[f"node-{changed}"]
        if moved:
            w.set_node(node)
        else:
            w.tracker.fleet.state[w.tracker.fleet.row_of[node.id]] = STATE_WORDS.index("draining")
    held = fit_together(w.tracker, plans)
    before = w.tracker.fleet.own.copy()
    as_planned = []
    for plan in plans:
        checked = check_plan(w.tracker, plan, w.allocs.get)
        w.tracker.reserve(checked.plan)
        # a dynamic port that another plan has taken is replaced, which is for the one by one.
        as_planned.append(checked.result.full and checked.plan == plan)
    assert (held is not None) == all(as_planned)
    if held is not None:
        one_by_one = w.tracker.fleet.own - before
        assert (one_by_one[:, held.rows] == held.amounts).all() and one_by_one.sum() == held.amounts.sum()
        taken = {(row, port) for row, holders in w.tracker.fleet.own_ports.items() for port in holders}
        assert taken == set(held.ports) and set(held.port_rows) == {row for row, _ in taken}


MORE: dict[str, tuple[Any, ...]] = {
    "stops": (AllocStop(alloc_id="one", node_id="node-a"),),
    "marks": (AllocMark(alloc_id="one", followup_eval_id="later"),),
    "in_place": (
        InPlaceUpdate(
            alloc_id="one",
            node_id="node-a",
            job_version=1,
            job_spec_index=1,
            allocated_resources=AllocatedResources(),
        ),
    ),
}


@pytest.mark.parametrize("what", MORE)
def test_what_does_more_than_placing_is_looked_at_by_itself(what: str) -> None:
    w = MiniWorld([make_node("a")])
    plans = [plan_of(w, make_job(id="a")), plan_of(w, make_job(id="b"))]
    assert fit_together(w.tracker, plans) is not None
    assert (
        fit_together(w.tracker, [plans[0], msgspec.structs.replace(plans[1], **{what: MORE[what]})]) is None
    )


def test_ports_are_those_of_the_nodes_that_each_plan_names() -> None:
    w = MiniWorld([make_node("a"), make_node("b")])
    jobs = [
        make_job(
            make_group(networks=(STATIC,)),
            id=name,
            constraints=(Constraint(l_target="${node.unique.name}", r_target=name),),
        )
        for name in "ab"
    ]
    plans = [plan_of(w, job) for job in jobs]
    held = fit_together(w.tracker, plans)
    rows = w.tracker.fleet.row_of
    assert held is not None
    assert set(held.ports) == {(rows["node-a"], 8080), (rows["node-b"], 8080)}
    # somebody else has the second one's port by now.
    w.tracker.reserve(plans[1])
    assert fit_together(w.tracker, plans) is None
    assert fit_together(w.tracker, plans[:1]) is not None


@pytest.mark.parametrize("group", [make_group(cpu=3000), make_group(networks=(STATIC,))], ids=["cpu", "port"])
def test_plans_that_want_the_same_are_looked_at_one_by_one(group: TaskGroup) -> None:
    w = MiniWorld([make_node("a", cpu=4000)])
    plans = [plan_of(w, make_job(group, id=name)) for name in "ab"]
    assert all(fit_together(w.tracker, [plan]) is not None for plan in plans)
    assert fit_together(w.tracker, plans) is None


def _draining(w: MiniWorld, row: int) -> None:
    w.tracker.fleet.state[row] = STATE_WORDS.index("draining")


def _changed(w: MiniWorld, row: int) -> None:
    w.tracker.fleet.epochs[row] += 1


def _gone(w: MiniWorld, row: int) -> None:
    w.tracker.fleet.alive[row] = False


@pytest.mark.parametrize("happens", [_draining, _changed, _gone])
def test_a_node_that_is_not_what_it_was_is_looked_at_by_itself(
    happens: Callable[[MiniWorld, int], None],
) -> None:
    w = MiniWorld([make_node("a"), make_node("b")])
    plans = [plan_of(w, make_job(id="a")), plan_of(w, make_job(id="b"))]
    assert fit_together(w.tracker, plans) is not None
    happens(w, w.tracker.fleet.row_of[plans[1].blocks[0].nodes[0]])
    assert fit_together(w.tracker, plans) is None


def _register(world: World, names: str) -> None:
    for name in names:
        job = make_job(make_group(count=2, cpu=300, networks=(DYNAMIC,)), id=name)
        world.propose(c.JobRegister(time_ns=NOW, job=job, evaluation=make_eval(job, id=f"eval-{name}")))


@pytest.mark.parametrize("late", ["", "b"])
async def test_a_message_of_plans_is_one_entry_unless_they_do_not_fit(world: World, late: str) -> None:
    """`late`: the job whose plan is out of date at first."""
    world.node("a")
    world.node("b")
    _register(world, "abc")
    entries: list[c.AnyCommand] = []
    propose = world.service.commits._propose

    def noted(command: c.AnyCommand) -> asyncio.Future[Changes]:
        entries.append(command)
        return propose(command)

    world.service.commits._propose = noted
    tried: set[str] = set()

    def answer(item: EvalInput, _: int) -> Attempt:
        first = item.evaluation.job_id not in tried
        tried.add(item.evaluation.job_id)
        return (stale if first and item.evaluation.job_id == late else schedule)(item, world.fleet())

    await world.run(answer, id="d")
    assert all(e.status == EvalStatus.COMPLETE for e in world.state.evals())
    assert world.state.alloc_count == 7
    kinds = [type(command).__name__ for command in entries]
    assert kinds == (["PlanApply"] * 3 + ["PlansApply"] if late else ["PlansApply"])
    fleet = world.service.tracker.fleet
    assert fleet.wanted[3].sum() == fleet.total[3].sum() == 7 and fleet.own.sum() == 0
    recount = FleetTracker()
    recount.rebuild(world.state.index, world.state.nodes(), world.state.allocs())
    books = [
        {each.ids[row]: (each.ports[row], int(each.free_dynamic[row])) for row in each.ports}
        for each in (fleet, recount.fleet)
    ]
    assert books[0] == books[1] and sum(len(ports) for ports, _ in books[0].values()) == 6
    assert not fleet.own_ports


async def test_a_message_that_the_log_does_not_take_leaves_nothing_reserved(world: World) -> None:
    world.node("a")
    _register(world, "ab")
    service = world.service
    answers = []
    for _ in "ab":
        taken = service.broker.dequeue(("service",), NOW)
        assert taken is not None
        flight = Flight(*taken)
        answers.append(
            (flight, schedule(eval_input(world.state, flight.evaluation, NOW, 1, 1), world.fleet()))
        )

    def refuse(command: c.AnyCommand) -> asyncio.Future[Changes]:
        assert isinstance(command, c.PlansApply) and service.tracker.fleet.own[3].sum() == 4
        raise Unavailable("the disk is full")

    service.commits._propose = refuse
    service.commits.submit_all(answers)
    assert not service.tracker.fleet.own_ports
    assert service.tracker.fleet.own.sum() == 0 and service.broker.stats().waiting == 2
