"""Which snapshots a restore chooses among those that the node finds in the target."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.releases.pins import ImagePin
from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.snapshots import Snapshot
from daemon.model.storage.volume import Step
from tests.unit.server.endpoints.storage.test_volume_data import ATTRIBUTES, NIGHTLY, using

WHILE_RUNNING = BackupPolicy(target="offsite", before="dump")
ANONYMOUS = "db.g.anonymous"


class Target:
    """Plays restic on the node "d"."""

    def __init__(self, site):
        self._site = site
        self._number = 0
        #: by the name of the volume.
        self.snapshots = {}

    async def add(self, *names, backup=NIGHTLY):
        for name in names:
            await self._site.volume(name, node="d", backup=backup)
            self.snapshots[name] = []

    async def back_up(self, name, *, size_bytes=1000, is_stored=True):
        """Returns the ids of the new snapshots, by volume."""
        await self._site.call(api.VOLUME_BACKUP, id=name)
        stored = {}
        while record := await self._next_step():
            if record.step in (Step.BACKUP, Step.PAUSED_BACKUP) and is_stored:
                stored = {member.name: self._store(member, size_bytes) for member in self._members(record)}
            await self._end(record)
        return stored

    async def restore(self, name, **wishes):
        """Returns the operation after its choice of snapshots."""
        await self._site.call(api.VOLUME_RESTORE, id=name, **wishes)
        await self._end(await self._next_step())
        return await self.operation(name)

    async def operation(self, name):
        [volume] = [volume for volume in self._site.state.volumes.all() if volume.name == name]
        return (await self._site.call(api.VOLUME_GET, id=volume.id)).volume.operation

    async def ordered(self):
        """By volume, the snapshot that the node is told to restore."""
        record = await self._next_step()
        grant = await self._site.report(record, api.NODE_BEGIN_STEP)
        names = {member.storage_id: member.copy_of for member in self._members(record) if member.copy_of}
        return {names[order.storage_id]: order.snapshot for order in grant.orders}

    async def _next_step(self):
        await self._site.settle()
        return next((volume for volume in self._site.state.volumes.all() if volume.step_to_perform), None)

    def _members(self, record):
        return self._site.state.volumes.in_operation(record.operation.id)

    def _store(self, volume, size_bytes):
        self._number += 1
        snapshot = Snapshot(
            id=f"{self._number:08x}",
            time_ns=self._site.kit.server.context.clock.wall_ns(),
            size_bytes=size_bytes,
            cluster=self._site.state.volumes.writer.id,
            backup_id=volume.operation.id[:8],
            was_paused=volume.backup.stop_tasks,
        )
        self.snapshots[volume.name].append(snapshot)
        return snapshot.id

    async def _end(self, record):
        members = self._members(record)
        listings = {each.storage_id: tuple(self.snapshots[each.copy_of or each.name]) for each in members}
        await self._site.report(record, listings=listings)


@pytest.fixture
async def target(site):
    site.nodes["d"] = await site.kit.node("d", attributes=ATTRIBUTES | {ATTRIBUTE: str(LEVEL)})
    return Target(site)


async def test_a_backup_that_the_target_does_not_list_has_failed(target):
    await target.add("pg")
    await target.back_up("pg", is_stored=False)
    assert "does not list the new snapshot" in (await target.operation("pg")).error


async def test_an_older_snapshot_does_not_silently_stand_in_for_a_missing_one(target):
    await target.add("pg")
    older = await target.back_up("pg")
    await target.back_up("pg")
    target.snapshots["pg"].pop()
    for _ in range(2):
        assert f"`-snapshot {older['pg']}` restores an older one" in (await target.restore("pg")).error
    await target.restore("pg", snapshot=older["pg"])
    assert await target.ordered() == older


async def test_a_snapshot_that_has_shrunk_is_restored_only_on_request(target):
    await target.add("pg")
    full = await target.back_up("pg", size_bytes=10**9)
    empty = await target.back_up("pg", size_bytes=10)
    assert f"is far smaller than {full['pg']}" in (await target.restore("pg")).error
    await target.restore("pg", snapshot=empty["pg"])
    assert await target.ordered() == empty


async def test_volumes_without_a_pause_get_their_newest_snapshots_and_a_warning(site, target):
    await target.add("pg", "wal", backup=WHILE_RUNNING)
    await site.kit.run_and_settle(using("pg", "wal"))
    newest = await target.back_up("pg") | await target.back_up("wal")
    assert "from different moments" in (await target.restore("pg", with_companions=True)).warning
    assert await target.ordered() == newest


async def test_a_volume_without_a_snapshot_stops_the_restore_of_its_job(site, target):
    await target.add("pg", "wal", backup=WHILE_RUNNING)
    await site.kit.run_and_settle(using("pg", "wal"))
    await target.back_up("pg")
    await target.back_up("wal", is_stored=False)
    assert (
        '"wal" has no snapshot to restore; -exclude'
        in (await target.restore("pg", with_companions=True)).error
    )


async def test_a_snapshot_of_no_volume_of_the_job_is_refused(site, target):
    await target.add("pg", "wal")
    await site.kit.run_and_settle(using("pg", "wal"))
    await target.back_up("pg")
    operation = await target.restore("pg", with_companions=True, snapshot="deadbeef")
    assert "has the snapshot deadbeef" in operation.error


@pytest.mark.parametrize("was_backed_up", [True, False])
async def test_an_unused_anonymous_volume_has_no_say_in_the_choice(site, target, was_backed_up):
    await target.add("pg", ANONYMOUS)
    job = using("pg", group={"keep_anonymous_volumes": True})
    pin = ImagePin(contents={"amd64": "0" * 64})
    await site.kit.run_and_settle(job.with_tasks(lambda group, task: replace(task, image_pin=pin)))
    first = await target.back_up("pg")
    await target.back_up("pg")
    if not was_backed_up:
        target.snapshots[ANONYMOUS].clear()
    await target.restore("pg", with_companions=True, snapshot=first["pg"])
    assert await target.ordered() == {"pg": first["pg"], ANONYMOUS: first[ANONYMOUS] if was_backed_up else ""}
