"""Properties: no node is ever over-committed, everything is placed or explained, the same seed answers the same."""

import subprocess
import sys

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.simulate.report import NodeUse
from daemon.simulate.simulate import simulate
from tests import ROOT
from tests.support.banks import examples
from tests.support.simkit import kinds_in, make_job, make_world


@st.composite
def fleets(draw: st.DrawFn) -> str:
    machines = []
    for number in range(draw(st.integers(1, 3))):
        count, cpu = draw(st.integers(0, 6)), draw(st.integers(200, 3000))
        memory, most = draw(st.integers(200, 3000)), draw(st.sampled_from((0, 0, 2)))
        machines.append(
            f'machine "m{number}" {{\n count = {count}\n cpu = {cpu}\n memory = {memory}\n max_allocs = {most}\n'
            ' across "meta.rack" {\n values = ["r1", "r2"]\n }\n}\n'
        )
    return "".join(machines)


jobs = st.lists(
    st.tuples(
        st.integers(1, 12), st.integers(10, 1200), st.integers(10, 1200),
        st.sampled_from(("service", "batch", "system")), st.integers(1, 100),
    ),
    min_size=1, max_size=4,
)  # fmt: skip


def sound(usage: tuple[NodeUse, ...]) -> None:
    for node in usage:
        assert node.cpu_used <= node.cpu and node.memory_used_mb <= node.memory_mb
        assert node.disk_used_mb <= node.disk_mb


@settings(max_examples=examples(20, 60), deadline=None)
@given(fleets(), jobs, st.integers(0, 5))
def test_never_over_committed_and_nothing_is_forgotten(
    fleet: str, asked: list[tuple[int, int, int, str, int]], seed: int
) -> None:
    wanted = [
        make_job(f"j{n}", count=count, cpu=cpu, memory=memory, type_=type_, head=f"priority = {priority}")
        for n, (count, cpu, memory, type_, priority) in enumerate(asked)
    ]
    world = make_world(fleet, seed)
    lose = ["meta.rack=r1"] if any(node.meta["rack"] == "r1" for node in world.state.nodes()) else []
    report = simulate(world, wanted, lose=lose, kinds=kinds_in(fleet))
    sound(report.usage)
    for group in report.groups:
        assert group.placed + group.missing == group.wanted or group.type == "system"
        assert bool(group.missing) == bool(group.reasons)
        names = [each.name for each in group.placements]
        assert group.type == "system" or len(names) == len(set(names))
    if report.loss is not None:
        sound(report.loss.usage)
        for use in report.loss.usage:
            assert use.allocations == 0 or use.name not in report.loss.nodes


@settings(max_examples=examples(25), deadline=None)
@given(st.integers(1, 40), st.integers(50, 900), st.integers(1, 4))
def test_the_machines_to_add_are_enough(count: int, cpu: int, have: int) -> None:
    fleet = f'machine "m" {{\n count = {have}\n cpu = 1000\n memory = 8000\n}}\n'
    job = make_job(count=count, cpu=cpu, memory=10)
    report = simulate(make_world(fleet), [job], kinds=kinds_in(fleet))
    each = 1000 // cpu
    needed = max(0, -(-count // each) - have)
    found = report.needed.options[0].count if report.needed and report.needed.options else 0
    assert found == needed


@pytest.mark.thorough
def test_the_answer_does_not_depend_on_the_process() -> None:
    code = (
        "import msgspec, hashlib; from tests.support.simkit import *; from daemon.simulate.simulate import simulate;"
        "jobs = [make_job(f'j{n}', count=5, cpu=210) for n in range(5)];"
        "r = simulate(make_world(), jobs, lose=['meta.rack=r1'], kinds=kinds_in(FLEET));"
        "print(hashlib.sha256(msgspec.json.encode(r)).hexdigest())"
    )
    seen = {
        subprocess.run(
            [sys.executable, "-c", code], cwd=ROOT, capture_output=True, text=True, check=True,
            env={"PYTHONPATH": str(ROOT), "PYTHONHASHSEED": seed},
        ).stdout
        for seed in ("1", "2")
    }  # fmt: skip
    assert len(seen) == 1
