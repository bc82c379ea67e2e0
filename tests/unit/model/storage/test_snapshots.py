"""Whose snapshots a restore means and a retention removes, and which ones look wrong."""

import pytest

from daemon.model.errors import Conflict
from daemon.model.storage.backup import BackupRepository
from daemon.model.storage.snapshots import BackupWriter, Snapshot, of_one_cluster

S = 10**9
MB = 1 << 20
PRODUCTION = BackupWriter(id="p")
COPY = BackupWriter(id="c", predecessors=("p",))
RECOVERED = BackupWriter(id="r", predecessors=("p",))
SUCCESSOR = BackupWriter(id="r", predecessors=("p",), took_over_ns={"t": 25 * S})


def written(*writers):
    """One snapshot of each, at 10 s, 20 s and so on. None: without tags."""
    return [
        Snapshot.tagged(str(number), 10 * number * S, writer.tags("t") if writer else ())
        for number, writer in enumerate(writers, 1)
    ]


@pytest.mark.parametrize(
    ("writers", "reader", "newest"),
    [
        ([None, None], PRODUCTION, "2"),
        ([None, PRODUCTION], None, "2"),
        ([None, PRODUCTION], RECOVERED, "2"),
        ([PRODUCTION, COPY], SUCCESSOR, "1"),
        ([PRODUCTION, COPY, SUCCESSOR], None, "3"),
        ([PRODUCTION, COPY], BackupWriter(id="p", took_over_ns={"t": 25 * S}), "1"),
    ],
)
def test_the_newest_snapshot_is_clear(writers, reader, newest):
    assert of_one_cluster(written(*writers), "", reader, "t")[-1].id == newest


@pytest.mark.parametrize(
    ("writers", "reader"),
    [
        ([PRODUCTION, COPY], None),
        ([PRODUCTION, COPY], PRODUCTION),
        ([PRODUCTION, COPY], RECOVERED),
        ([None, COPY], None),
        ([PRODUCTION, PRODUCTION, SUCCESSOR], PRODUCTION),
        ([PRODUCTION, PRODUCTION, SUCCESSOR, PRODUCTION], SUCCESSOR),
    ],
)
def test_a_choice_between_two_writers_is_left_to_the_user(writers, reader):
    with pytest.raises(Conflict, match="-cluster"):
        of_one_cluster(written(*writers), "", reader, "t")


@pytest.mark.parametrize(
    ("sizes", "shrunk"),
    [([100, 60, 40, 25], ""), ([100, 0, 0], "1"), ([10 * MB, 4 * MB, 10 * MB], "1"), ([100, None, 5], "2")],
)
def test_a_sharp_drop_in_size_is_remembered(sizes, shrunk):
    row, listing = BackupRepository(target="t", folder="f", volume_id="v"), []
    for number, size in enumerate(sizes):
        listing.append(Snapshot(id=str(number), time_ns=number, size_bytes=size, cluster="p"))
        row = row.with_details(listing, PRODUCTION)
    assert row.shrunk == shrunk


@pytest.mark.parametrize("period", [1, 7])
def test_all_data_is_read_in_about_a_month(period):
    read = set()
    for day in range(20_000, 20_030, period):
        row = BackupRepository(target="t", folder="f", verified_day=day)
        assert not row.due_parts(day)
        read.update(row.due_parts(day + period))
    assert read == {f"{part}/30" for part in range(1, 31)}
