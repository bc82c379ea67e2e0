"""The pages of volumes, and their backups, restores and moves."""

from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.operation import Kind
from daemon.model.errors import Conflict
from daemon.model.storage.backup import BackupRepository
from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.snapshots import BackupWriter, Snapshot
from daemon.model.storage.volume import DynamicVolume, Step, VolumeOperation
from tests.support.tuikit import seen, stage
from tui.actions import possible
from tui.targets import target_of

REPOSITORY = BackupRepository(
    target="nas",
    folder="pg",
    volume_name="pg",
    volume_id="5d1c",
    snapshots={"0123abcd": 10**18, "4567abcd": 10**18 + 1},
    details=(Snapshot(id="0123abcd", time_ns=10**18, size_bytes=3 << 20, files=417, cluster="c1"),),
    error="the [b]disk is full",
)


class Servers:
    """They have one volume, and record the writes."""

    def __init__(self):
        self.volume = DynamicVolume(
            id="5d1c", name="pg", node_id="9e3779b9", backup=BackupPolicy(target="nas")
        )
        self.writes, self.errors = [], {}

    async def ask(self, method, namespace="", **fields):
        if method.name in self.errors:
            raise self.errors[method.name]
        if method.kind is Kind.WRITE:
            self.writes.append((method, fields))
            operation = VolumeOperation(id="1", kind="restore", steps=(Step.RESTORE,))
            self.volume = replace(self.volume, operation=operation)
        summary = api.VolumeSummary(
            volume=self.volume, node_name="m1", jobs=("shop",), snapshots=2, backup_problem=REPOSITORY.error
        )
        answers = {
            "HostVolume.List": {"volumes": (self.volume,)},
            "HostVolume.Summaries": {"summaries": (summary,)},
            "HostVolume.Get": {"volume": self.volume, "backed_up_with": ("wal",), "repository": REPOSITORY},
            "Backup.ListRepositories": {"repositories": (REPOSITORY,), "writer": BackupWriter(id="c1")},
        }
        return method.response(**answers.get(method.name, {}))

    async def pages(self, method, namespace=""):
        return [await self.ask(method)]


@asynccontextmanager
async def volumes(**settings):
    async with stage(first="volumes", **settings) as hands:
        servers = Servers()
        hands.app.runner.ask, hands.app.runner.pages = servers.ask, servers.pages
        await hands.press("r")
        yield hands, servers


def shows(hands, *texts):
    screen = seen(hands.app)
    assert all(text in screen for text in texts), screen


async def test_a_snapshot_is_restored_once_and_only_after_a_yes():
    async with volumes() as (hands, servers):
        shows(hands, "m1", "shop", "✖ problem")
        await hands.press("enter")
        shows(hands, "the [b]disk is full", "MiB", "417", "this one")
        await hands.press("j", "m", "j")
        await hands.ask("enter")
        shows(hands, "Replace the data of pg, wal on node m1", "snapshot 0123abcd")
        await hands.press("n")
        assert not servers.writes
        await hands.press("m", "j")
        await hands.answer("enter", "y")
        shows(hands, "restoring the snapshot")
        servers.volume = servers.volume.operating(steps=(), error="no space left")
        await hands.press("r", "tab", "r", "tab")
        shows(hands, "The restore failed", "no space left", "0123abcd")
        wanted = {"id": "5d1c", "snapshot": "0123abcd", "with_companions": True}
        assert servers.writes == [(api.VOLUME_RESTORE, wanted)]


@pytest.mark.thorough
async def test_a_backup_shows_its_refusal_or_opens_the_volume():
    async with volumes() as (hands, servers):
        servers.errors["HostVolume.Backup"] = Conflict("its node is down")
        await hands.press("m")
        await hands.answer("enter", "y")
        shows(hands, "its node is down")
        servers.errors.clear()
        await hands.press("m")
        await hands.answer("enter", "y")
        shows(hands, "is in progress")
        await hands.press("m", "end")
        await hands.answer("enter", "y")
        assert [method for method, _ in servers.writes] == [api.VOLUME_BACKUP, api.VOLUME_CANCEL]


async def test_only_possible_changes_are_offered():
    async with volumes(read_only=True) as (hands, _):
        await hands.press("m")
        shows(hands, "no action is available")
        frame = replace(hands.app.frame, capabilities={"default": ("host-volume-move",)})

        def offered(**cells):
            target = target_of("volumes", hands.app.page.grid.selected | cells)
            return [each.id for each in possible(target, frame, read_only=False)]

        assert offered() == ["move_volume"]
        assert offered(type="csi") == offered(copy_of="pg") == offered(namespace="other") == []
