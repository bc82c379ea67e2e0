"""When the leader takes a backup of the cluster's state, and retries a failed one."""

import asyncio
from itertools import pairwise
from unittest.mock import create_autospec

import pytest

from daemon.api import catalog as api
from daemon.model.base import NS_PER_S
from daemon.model.storage.backup import BackupRepository, BackupTarget
from daemon.model.storage.snapshots import Release, Snapshot
from daemon.restic import client
from daemon.server.controllers.volumes.repositories import Repositories
from daemon.state.commands import BackupRepositoryUpdate
from tests.support.serverkit import make_job
from tests.support.virtual_time import monotonic

HOUR_S = 3600


class Storage:
    """Records the time of each upload, and refuses it while the disk is full."""

    def __init__(self):
        self.is_full = True
        self.attempts_s = []

    def upload(self, *_):
        self.attempts_s.append(monotonic())
        if self.is_full:
            raise client.ResticError("no space left on device")

    def waits_s(self):
        return [round(later - earlier) for earlier, later in pairwise(self.attempts_s)]


@pytest.fixture
def storage(monkeypatch):
    """A real restic cannot run in virtual time."""
    storage = Storage()
    restic = create_autospec(client.Restic)
    restic.return_value.back_up_file.side_effect = storage.upload
    restic.return_value.snapshots.return_value = []
    monkeypatch.setattr("daemon.server.controllers.volumes.state_backups.Restic", restic)
    return storage


async def add_target(kit, interval_s=HOUR_S):
    await kit.until("the feature level", lambda: kit.server.context.state.feature_level > 1)
    target = BackupTarget(name="offsite", repository="/backups", snapshot_interval_ns=interval_s * NS_PER_S)
    await kit.call(api.TARGET_PUT, api.BackupTargetPutRequest(target=target))


async def last_error(kit):
    [repository] = (await kit.call(api.REPOSITORY_LIST, api.Query())).repositories
    return repository.error


@pytest.mark.parametrize("fault_s", [5, 35, 70, 100])
async def test_a_backup_succeeds_soon_after_a_brief_fault(kit, storage, fault_s):
    await add_target(kit)
    await asyncio.sleep(fault_s)
    assert "no space left" in await last_error(kit)
    storage.is_full = False
    await asyncio.sleep(fault_s + 30)
    assert await last_error(kit) == ""


@pytest.mark.parametrize(
    ("interval_s", "waits_s"),
    [(HOUR_S, [30, 60, 120, 240, 300, 300]), (100, [30, 60, 100, 100])],
)
async def test_the_wait_doubles_up_to_five_minutes_or_the_interval(kit, storage, interval_s, waits_s):
    await add_target(kit, interval_s)
    await asyncio.sleep(sum(waits_s) + 10)
    assert storage.waits_s() == waits_s


async def test_a_success_resets_the_backoff(kit, storage):
    await add_target(kit, interval_s=600)
    await asyncio.sleep(70)
    storage.is_full = False
    await asyncio.sleep(100)
    storage.is_full = True
    await asyncio.sleep(560)
    assert storage.waits_s() == [30, 60, 600, 30]


async def test_the_state_is_stored_once_a_snapshot_is_of_a_version_that_it_lacks(kit, storage):
    context = kit.server.context
    storage.is_full = False
    await add_target(kit)
    row = BackupRepository(target="offsite", folder="pg", namespace="default", volume_id="pg")
    await Repositories(context, kit.server.tokens).ensure(row)
    snapshots = []

    async def uploads_after(count, *, backs_up):
        await kit.run(make_job(count=count))
        await asyncio.sleep(5)
        before = len(storage.attempts_s)
        if backs_up:
            release = Release.of(context.state.job("default", "web"))
            snapshots.append(Snapshot(id=str(len(snapshots)), time_ns=len(snapshots), releases=(release,)))
            await context.propose(BackupRepositoryUpdate(time_ns=1, key=row.key, details=tuple(snapshots)))
        await asyncio.sleep(5)
        return len(storage.attempts_s) - before

    assert await uploads_after(1, backs_up=True) == 1
    assert await uploads_after(1, backs_up=True) == 0
    assert await uploads_after(2, backs_up=False) == 0
    assert await uploads_after(2, backs_up=True) == 1


@pytest.mark.thorough
async def test_a_target_that_names_no_interval_gets_the_state_every_hour(kit, storage):
    storage.is_full = False
    await add_target(kit, interval_s=0)
    await asyncio.sleep(2 * HOUR_S + 10)
    assert storage.waits_s() == [HOUR_S, HOUR_S]
