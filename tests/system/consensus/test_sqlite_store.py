"""The SQLite store on a disk that is really full."""

import subprocess
from contextlib import suppress

import pytest

from daemon.consensus.logstore import StoreFull
from daemon.consensus.port import Entry, EntryKind, HardState, SnapshotMark
from daemon.consensus.sqlite_store import SqliteStore
from tests.support.logkit import entries, reopen


@pytest.fixture
def tiny_disk(tmp_path):
    """A file system of 1 MiB."""
    place = tmp_path / "tiny"
    place.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", str(place)], check=True)
    yield place
    subprocess.run(["umount", "-l", str(place)], check=True)


@pytest.mark.root
def test_a_full_disk_refuses_and_recovers(tiny_disk):
    store = SqliteStore(tiny_disk / "log")
    store.open()
    try:
        ballast = tiny_disk / "ballast"
        ballast.write_bytes(bytes(400_000))
        with pytest.raises(StoreFull, match="nothing was written"):
            for first in range(1, 1000):
                store.append(entries(first, 1, size=9000))
        last = store.last_index
        assert last > 3
        assert len(store.slice(1, 9999)) == last
        with pytest.raises(StoreFull):
            store.write_snapshot(SnapshotMark(index=last, term=1), [bytes(1 << 20)])
        assert store.snapshots() == []
        ballast.unlink()
        store.append(entries(last + 1, 2, size=9000))
    finally:
        store.close()
    assert reopen(tiny_disk / "log")[0] == last + 2


@pytest.mark.root
def test_a_first_start_on_a_full_disk_is_no_damage(tiny_disk):
    ballast = tiny_disk / "ballast"
    ballast.write_bytes(bytes((1 << 20) - 8192))
    with pytest.raises(StoreFull, match="free some space, then start again"):
        SqliteStore(tiny_disk / "log").open()
    ballast.unlink()
    assert reopen(tiny_disk / "log")[0] == 0


@pytest.mark.root
def test_the_reserve_pays_for_restarts_and_elections_only(tiny_disk):
    store = SqliteStore(tiny_disk / "log")
    store.open()
    store.append(entries(1, 3))
    for term in range(2, 7):
        store.close()
        with suppress(OSError), (tiny_disk / "ballast").open("ab", buffering=0) as ballast:
            while ballast.write(bytes(4096)):
                pass
        store = SqliteStore(tiny_disk / "log")
        store.open()
        elected = HardState(term=term, vote="me")
        store.append([Entry(index=store.last_index + 1, term=term, kind=EntryKind.NOOP, data=b"")], elected)
        with pytest.raises(StoreFull):
            store.append(entries(store.last_index + 1, 1, size=9000), elected)
    assert (store.last_index, store.hard_state.term) == (8, 6)
    store.close()
    (tiny_disk / "ballast").unlink()
    reopen(tiny_disk / "log")
    assert (tiny_disk / "log" / "reserve").stat().st_size == 256 << 10
