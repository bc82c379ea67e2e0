"""The workload `fleet` says what a machine lacks before it starts anything."""

import pytest
from msgspec.structs import replace

from tests.meta.bench.fleet_room import FILES_PER_NODE, OWN_FILES, Room

ENOUGH = Room(files=65_536, connections=64_512, ports=28_232, memory_mb=8_000)


def test_a_usual_machine_has_room_for_ten_thousand_nodes():
    assert ENOUGH.lacks(10_000) == []
    assert ENOUGH.loaders(10_000) == 4


@pytest.mark.parametrize(
    ("lack", "advice"),
    [
        ({"connections": 9_999}, "ulimit -Hn"),
        ({"ports": 19_999}, "ip_local_port_range"),
        ({"memory_mb": 5_000}, "5,500 MB are needed"),
    ],
)
def test_each_lack_is_named_with_its_remedy(lack, advice):
    (said,) = replace(ENOUGH, **lack).lacks(10_000)
    assert advice in said


def test_a_low_limit_of_open_files_takes_more_loaders():
    few = replace(ENOUGH, files=20_000)
    assert 10_000 * FILES_PER_NODE <= few.loaders(10_000) * (few.files - OWN_FILES)
    assert few.loaders(10_000) > 4
