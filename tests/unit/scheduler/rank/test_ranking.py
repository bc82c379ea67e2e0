"""Scores: the worked numbers, the rules, and every choice against brute force."""

import subprocess
import sys

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.model.enums import ClientStatus
from daemon.model.policies import Constraint, ReschedulePolicy
from daemon.model.resources import Network, Port
from daemon.model.scheduling.plan import EvalInput
from daemon.model.scheduling.scheduler_config import SchedulerConfig
from daemon.scheduler.fit.ports import choose_ports
from daemon.scheduler.ids import Ids
from daemon.scheduler.place import Placer
from daemon.scheduler.rank.score import anti_affinity, binpack, exponents, loose, pack_rows
from daemon.scheduler.schedule import schedule
from tests import ROOT
from tests.support.banks import examples
from tests.support.fleetkit import (
    NOW,
    SECOND,
    MiniWorld,
    make_eval,
    make_fleet,
    make_group,
    make_job,
    make_node,
)


@pytest.mark.parametrize(
    ("free", "expected"), [(0.5, 0.759747), (0.25, 0.913525), (0.1, 0.971231), (0.0, 1.0), (1.0, 0.0)]
)
def test_worked_numbers_of_bin_packing(free: float, expected: float) -> None:
    assert binpack(free, free) == pytest.approx(expected, abs=1e-6)


def test_worked_example_with_reserved_resources() -> None:
    assert binpack(1 - 500 / 13900, 1 - 256 / 7936) == pytest.approx(0.083930, abs=1e-6)


def test_columns_and_single_nodes_agree() -> None:
    used = np.array([[500, 0, 4000], [256, 0, 10]], dtype=np.int64)
    whole = np.array([[4000, 4000, 4000], [8192, 0, 8192]], dtype=np.int64)
    for rate in (binpack, loose):
        rows = pack_rows(used - 5, (5, 5), exponents(whole), spread=rate is loose)
        for i in range(3):
            free = [1 - used[j, i] / whole[j, i] if whole[j, i] else 0.0 for j in range(2)]
            assert rows[i] == pytest.approx(rate(*free), abs=4e-7)


def test_worked_numbers_of_the_spread_algorithm() -> None:
    for free in (0.5, 0.25, 0.1):
        assert loose(free, free) == pytest.approx(1 - binpack(free, free), abs=1e-9)
    assert (loose(0.0, 0.0), loose(1.0, 1.0)) == (0.0, 1.0)


def test_bin_pack_takes_the_smaller_of_two_empty_nodes_and_spread_the_larger() -> None:
    for algorithm, chosen in (("binpack", "node-small"), ("spread", "node-big")):
        w = MiniWorld([make_node("small", memory=2048), make_node("big", memory=4096)])
        w.run(make_job(make_group(memory=1024)), config=SchedulerConfig(scheduler_algorithm=algorithm))
        assert w.live()[0].node_id == chosen


def test_anti_affinity() -> None:
    assert anti_affinity(2, 4) == -0.75
    assert anti_affinity(0, 4) == 0.0
    w = MiniWorld([make_node("a"), make_node("b"), make_node("c"), make_node("d")])
    w.run(make_job(make_group(count=4)))
    assert len({alloc.node_id for alloc in w.live()}) == 4


def test_a_node_in_use_is_taken_again_before_empty_ones() -> None:
    w = MiniWorld([make_node(str(i)) for i in range(12)])
    w.run(make_job(make_group(cpu=2000, memory=4000), id="other"))
    [other] = w.live()
    w.run(make_job(make_group(count=10, cpu=10, memory=10)))
    there = [alloc for alloc in w.live() if alloc.node_id == other.node_id]
    assert len(there) > 2


def test_one_more_of_a_group_avoids_the_node_that_has_one() -> None:
    w = MiniWorld([make_node("a"), make_node("b")])
    for count in (1, 2):
        w.run(make_job(make_group(count=count)))
    assert {alloc.node_id for alloc in w.live()} == {"node-a", "node-b"}


def test_a_node_on_which_it_failed_is_avoided_but_not_forbidden() -> None:
    for others in (1, 0):
        w = MiniWorld([make_node(str(i)) for i in range(1 + others)])
        job = make_job(make_group(reschedule_policy=ReschedulePolicy()))
        w.run(job)
        [alloc] = w.live()
        w.change(alloc.id, client_status=ClientStatus.FAILED, modify_time_ns=NOW - 60 * SECOND)
        w.run(job)
        [fresh] = w.live()
        assert (fresh.node_id != alloc.node_id) == bool(others)


def test_the_best_five_are_kept_with_their_scores() -> None:
    w = MiniWorld([make_node(str(i), memory=8192 - i) for i in range(8)])
    [block] = w.run(make_job()).plan.blocks
    assert block.metrics is not None
    kept = block.metrics.score_meta_data
    assert [score.node_id for score in kept] == [f"node-{i}" for i in (7, 6, 5, 4, 3)]
    assert kept[0].norm_score == kept[0].scores["binpack"] > kept[1].norm_score


NODES = st.lists(
    st.tuples(st.integers(300, 4000), st.integers(200, 4000), st.integers(20, 900), st.integers(0, 3)),
    min_size=1,
    max_size=9,
)


@settings(max_examples=examples(80), deadline=None)
@given(
    NODES,
    st.lists(st.tuples(st.booleans(), st.integers(0, 20)), max_size=12),
    st.sampled_from(["", "hosts", "racks"]),
    st.integers(0, 2),
)
def test_following_each_change_gives_what_a_fresh_look_gives(
    nodes: list[tuple[int, int, int, int]], steps: list[tuple[bool, int]], rule: str, ports: int
) -> None:
    rules = {
        "": (),
        "hosts": (Constraint(operand="distinct_hosts"),),
        "racks": (Constraint(operand="distinct_property", l_target="${meta.rack}", r_target="2"),),
    }[rule]
    network = (
        (),
        (Network(dynamic_ports=(Port(label="d"),)),),
        (Network(reserved_ports=(Port(label="s", value=99),)),),
    )
    w = MiniWorld(
        [
            make_node(str(i), cpu=c, memory=m, disk=d, meta={"rack": f"r{r}"}, port_range=(20000, 20001))
            for i, (c, m, d, r) in enumerate(nodes)
        ]
    )
    group = make_group(count=8, cpu=200, memory=100, networks=network[ports])
    job = make_job(group, constraints=rules)
    w.run(job)
    placer = Placer(w.input(job), job, w.tracker.fleet, Ids(1, "e", 1))
    ranker = placer.view(group).ranker
    running, stopped = w.live(), []
    for stop, n in steps:
        if stop and running:
            stopped.append(running.pop(n % len(running)))
            row = placer.plan.working.stop(stopped[-1])
        elif stopped and n % 2:
            alloc = stopped.pop()
            running.append(alloc)
            row = placer.plan.working.unstop(alloc)
        else:
            row = ranker.pick()
            chosen = (
                choose_ports(placer.plan.working, row, ranker.ports, placer.plan.ids) if row >= 0 else None
            )
            if chosen is None:
                continue
            placer.plan.working.place(row, group.name, ranker.ask, [port.value for port in chosen])
        ranker.changed(row)
        fresh = placer.view(group).ranker
        assert (ranker.left == fresh.left).all()
        step = (ranker.keys >> 41) - (fresh.keys >> 41)
        assert (abs(step) <= 1).all()


SCRIPT = """
import hashlib, msgspec
from tests.support.fleetkit import *
from daemon.model.policies import *
from daemon.model.resources import *
nodes = [make_node(str(i), meta={"r": f"r{i%7}"}, attributes={"k": str(i%3)}) for i in range(60)]
w = MiniWorld(nodes)
net = (Network(dynamic_ports=(Port(label="a"),)),)
job = make_job(make_group("a", 30, networks=net), make_group("b", 400, cpu=300), constraints=(
    Constraint(l_target="${attr.k}", operand="set_contains_any", r_target="0,1"),))
out = [w.run(job)]
groups = (make_group("a", 25, cpu=600, networks=net),)
job2 = msgspec.structs.replace(job, version=1, job_modify_index=20, task_groups=groups)
out.append(w.run(job2))
print(hashlib.sha256(b"".join(msgspec.msgpack.encode(a) for a in out)).hexdigest())
"""


@pytest.mark.thorough
def test_the_same_input_gives_the_same_bytes_in_every_process() -> None:
    root = ROOT
    seen = {
        subprocess.run(
            [sys.executable, "-c", SCRIPT],
            env={"PYTHONHASHSEED": seed, "PYTHONPATH": str(root), "PATH": "/usr/bin:/bin"},
            cwd=root,
            capture_output=True,
            text=True,
            check=True,
            timeout=60,
        ).stdout
        for seed in ("0", "1", "77")
    }
    assert len(seen) == 1


def test_other_owners_break_ties_otherwise_and_other_seeds_make_other_ids() -> None:
    nodes = [make_node(str(i)) for i in range(40)]
    job = make_job()
    chosen, ids = set(), set()
    for seed in range(30):
        fleet = make_fleet(nodes)
        fleet.order = seed
        [block] = schedule(EvalInput(evaluation=make_eval(job), job=job, seed=seed), fleet).plan.blocks
        chosen.add(block.nodes[0])
        ids.add(block.alloc_id(0))
    assert len(chosen) > 5 and len(ids) == 30
