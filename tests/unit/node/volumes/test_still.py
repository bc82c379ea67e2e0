"""A still shows its volume as it was in the last pass, whatever happened between the passes."""

import mmap
import os
from pathlib import Path
from random import Random

import pytest

from daemon.node.volumes import still
from tests.support.trees import change, described


def always():
    return True


@pytest.fixture(autouse=True)
def exact_times(monkeypatch):
    """Each ctime counts at once, so the tests make their changes in a later tick."""
    monkeypatch.setattr(still, "TICK_NS", 0)


def await_next_tick(folder):
    (probe := folder / "tick").touch()
    began_ns = probe.stat().st_ctime_ns
    while probe.stat().st_ctime_ns == began_ns:
        probe.touch()


@pytest.mark.parametrize("seed", range(6))
def test_all_but_unchanged_files_are_copied(source, copy, seed):
    random = Random(seed)
    change(source, random, 60)
    made = still.Still(str(source), str(copy))
    made.outline(always)
    uploaded = described(source)
    for is_frozen in (False, False, True, True):
        await_next_tick(copy)
        change(source, random, 8)
        made.update(always, is_frozen=is_frozen)
    made.seal()
    found, wanted = described(made.path), described(source)
    assert found.keys() == wanted.keys()
    stand_ins = {found[name][6] for name in found if name != "." and made.is_stand_in(name.split("/"))}
    for name, facts in found.items():
        content = uploaded[facts[6]][4] if facts[6] in stand_ins else facts[4]
        assert (*facts[:4], content, *facts[5:]) == wanted[name], name


def test_a_write_to_a_dirty_page_is_in_the_still(source, copy, monkeypatch):
    monkeypatch.setattr(still, "TICK_NS", 10**12)
    (source / "mapped").write_bytes(b"...")
    made = still.Still(str(source), str(copy))
    with (source / "mapped").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        mapped[:] = b"old"
        made.update(always, is_frozen=False)
        mapped[:] = b"new"
        made.update(always, is_frozen=True)
    assert Path(made.path, "mapped").read_bytes() == b"new"


def test_a_pass_that_ran_out_of_time_is_completed_by_the_next(source, copy):
    (source / "file").write_bytes(os.urandom(1 << 20))
    made = still.Still(str(source), str(copy))
    turns = iter([True, True, False])
    try:
        made.update(lambda: next(turns), is_frozen=False)
    except still.Interrupted:
        made.update(always, is_frozen=True)
    made.seal()
    assert described(made.path) == described(source)
