"""Logs and stores for the tests of the consensus."""

import pytest

from daemon.consensus.log import Log
from daemon.consensus.port import Entry, EntryKind
from daemon.consensus.sqlite_store import SqliteStore
from daemon.state.commands import JobRegister
from tests.support.state_factory import job


def register(number=0, **facts):
    return JobRegister(time_ns=1, job=job(f"job-{number}"), **facts)


@pytest.fixture
async def opened():
    """Opens logs, and closes them at the end."""
    logs = []

    async def open_(*arguments, **facts):
        logs.append(await Log.open(*arguments, **facts))
        return logs[-1]

    yield open_
    for log in logs:
        await log.close()


def entries(first, count, size=300):
    return [
        Entry(index=n, term=1, kind=EntryKind.COMMAND, data=bytes([n % 251]) * size)
        for n in range(first, first + count)
    ]


def reopen(directory):
    store = SqliteStore(directory)
    try:
        store.open()
        return store.last_index, store.slice(1, 999), store.hard_state
    finally:
        store.close()
