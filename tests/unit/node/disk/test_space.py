"""When a node calls its disk full, and which capacity it reports."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from daemon.model.node import Node, NodeResources
from daemon.node.disk.space import FREE_BYTES, FULL_BYTES, MIB, RELAPSE_S, WAIT_MAX_S, DiskSpace, Fullness
from tests.support.nodekit import node_config


def test_the_state_begins_at_once_and_ends_with_more_space_after_a_while():
    state = Fullness()
    assert not state.note("", 0) and state.needed_bytes == FULL_BYTES
    assert state.note("/data", 1) and state.needed_bytes == FREE_BYTES
    assert not any(state.note("/data" if second % 4 == 0 else "", second) for second in range(2, 101))
    assert state.note("", 105) and not state.where


def test_a_disk_that_fills_again_and_again_is_trusted_later_each_time():
    state, now_s, waits = Fullness(), 0, []
    for pause_s in (*[1] * 8, RELAPSE_S):
        began_s = now_s = now_s + pause_s
        assert state.note("/data", now_s)
        while not state.note("", now_s):
            now_s += 1
        waits.append(now_s - began_s)
    assert waits == [5, 10, 20, 40, 80, 160, WAIT_MAX_S, WAIT_MAX_S, 5]


@pytest.mark.parametrize(
    ("highest", "reserved", "free", "overrides", "expected"),
    [
        pytest.param(62, 35, 31, {}, 62, id="allocations use what they reserved"),
        pytest.param(62, 35, 62, {}, 62, id="they use nothing"),
        pytest.param(62, 35, 0, {}, 35, id="other data has filled the disk"),
        pytest.param(62, 0, 31, {}, 31, id="no allocations"),
        pytest.param(0, 35, 31, {}, 31, id="no earlier capacity"),
        pytest.param(500, 80, 31, {}, 100, id="a smaller disk"),
        pytest.param(62, 35, 31, {"disk_total_mb": 31}, 31, id="set by the operator"),
    ],
)
async def test_the_capacity_after_a_restart(tmp_path, highest, reserved, free, overrides, expected):
    async def load():
        return highest

    def runner(size_mb, is_done):
        group = SimpleNamespace(ephemeral_disk=SimpleNamespace(size_mb=size_mb))
        done = SimpleNamespace(is_set=lambda: is_done)
        return SimpleNamespace(placed=SimpleNamespace(group=group), done=done, is_unstored=False)

    space = DiskSpace(
        replace(node_config(tmp_path), overrides=overrides),
        SimpleNamespace(lacking=lambda *_, **__: ""),
        SimpleNamespace(load_disk_capacity=load),
        lambda: [runner(reserved, False), runner(1000, True)],
        lambda: None,
    )
    await space.start()
    attributes = {"unique.storage.bytestotal": str(100 * MIB)}
    node = Node(id="n", attributes=attributes, node_resources=NodeResources(disk_mb=free))
    assert space.advertise(node).node_resources.disk_mb == expected
