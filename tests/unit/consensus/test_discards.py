"""Rebuilding a state without an entry, from a real disk."""

import pytest

from daemon.consensus.discards import rebuilt
from daemon.consensus.logstore import StoreCorrupt
from daemon.consensus.sqlite_store import SqliteStore
from daemon.model.errors import InvariantBroken
from daemon.state.apply.rules import APPLY
from daemon.state.commands import JobRegister
from tests.support.logkit import opened, register

__all__ = ["opened"]


def job_ids(state):
    return sorted(job.id for job in state.jobs())


@pytest.mark.planted_errors
async def test_a_single_server_discards_an_entry_for_good(opened, tmp_path, monkeypatch):
    rule = APPLY[JobRegister]

    def faulty(draft, command):
        rule(draft, command)
        assert command.job.id != "job-2"

    monkeypatch.setitem(APPLY, JobRegister, faulty)
    log = await opened(tmp_path)
    await log.propose(register(0))
    await log.snapshot()
    await log.propose(register(1))
    with pytest.raises(InvariantBroken, match="was discarded"):
        await log.propose(register(2))
    await log.propose(register(3))
    assert job_ids(log.state) == ["job-0", "job-1", "job-3"]
    await log.close()
    monkeypatch.undo()
    assert job_ids((await opened(tmp_path)).state) == ["job-0", "job-1", "job-3"]


async def test_no_snapshot_is_used_that_contains_the_discarded_entry(opened, tmp_path):
    log = await opened(tmp_path)
    indexes = []
    for number in range(3):
        indexes.append((await log.propose(register(number))).index)
        await log.snapshot()
    await log.close()
    store = SqliteStore(tmp_path)
    store.open()
    try:
        assert job_ids(rebuilt(store, (), indexes[2], {indexes[2]})) == ["job-0", "job-1"]
        with pytest.raises(StoreCorrupt, match="join as a new server"):
            rebuilt(store, (), indexes[2], {indexes[0]})
    finally:
        store.close()
