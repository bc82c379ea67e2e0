"""Runs restic for all volumes of one backup or restore."""

import asyncio
import logging
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from urllib.parse import quote, unquote

from daemon.aio.futures import all_or_cancel
from daemon.aio.threads import in_thread
from daemon.api.volume_data import RepositoryOrder
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict
from daemon.model.job import TaskGroup
from daemon.model.storage.backup import not_removed
from daemon.model.storage.directories import INNER_DISK_ADVICE, is_inner_copy
from daemon.model.storage.local_data import data_paths
from daemon.model.storage.path_mounts import written_subpaths
from daemon.model.storage.snapshots import BASE_BACKUP, FROZEN, LOG_END, PAUSED, RAN_BEFORE, Snapshot
from daemon.model.storage.volume import DynamicVolume, Step, VolumeOperation
from daemon.node.volumes import directories, replay, still
from daemon.node.volumes.actions import run_action
from daemon.node.volumes.base_backup import take_base_backup
from daemon.node.volumes.freeze import require_freezable
from daemon.node.volumes.inner_disks import inner_disks
from daemon.node.volumes.log_repository import log_repository
from daemon.node.volumes.mirror import TICK_NS
from daemon.node.volumes.moment import Meet, Moment, in_pass
from daemon.node.volumes.pause import Volumes
from daemon.node.volumes.site import Site
from daemon.node.volumes.spare_room import require_spare_room
from daemon.restic.client import FIRST_UPLOAD_TAG, MissingRepository, Progress, Restic, ResticError
from plugins.mounts import mount_point_of

log = logging.getLogger("encamp.volumes")

#: for a storage that accepts no data while jobs are stopped.
_OFFLINE_STALL_S = 60.0
#: the users are paused after a pass that was this short, or after so many passes.
_SHORT_PASS_S = 60.0
_PASSES_MAX = 3
#: a page may have been dirty for this long before a snapshot began.
_DIRTY_NS = 600 * NS_PER_S
_AT_ONCE = 3
#: a volume with no more bytes and files is copied whole for a freeze, which is faster than a first pass.
_SMALL_VOLUME = 128 << 20, 5000
#: followed by the mount point of a registered directory.
_DISK_TAG = "disk="
#: followed by the subpath at which it has another disk.
_INNER_DISK_TAG = "inner-disk="


@dataclass
class _Member:
    """One volume, with what earlier steps of this agent have done."""

    record: DynamicVolume
    order: RepositoryOrder
    restic: Restic
    first_pass: str = ""
    #: the snapshot of the stand-ins in its still.
    outline: str = ""
    ran_before: bool = False
    inner_disks: Sequence[str] = ()
    stored: Snapshot | None = None
    done_bytes: int = 0
    total_bytes: int = 0


class Backups:
    """One for each operation. `listings` and `warnings` are the results of the last step, also if that has failed."""

    def __init__(
        self, site: Site, volumes: Volumes, operation: VolumeOperation, progress: Progress, meet: Meet
    ) -> None:
        self._site = site
        self._volumes = volumes
        self._operation = operation
        self._meet = meet
        self._progress = progress
        self._members: dict[str, _Member] = {}
        self._may_pause = False
        #: about the snapshot itself, so every later step reports them too.
        self._lasting_warnings: list[str] = []
        self.listings: dict[str, tuple[Snapshot, ...]] = {}
        self.warnings: list[str] = []

    async def perform(self, step: Step, orders: Sequence[RepositoryOrder]) -> None:
        """Perform a step for the volumes of these orders.

        Raises: EncampError, DriverError, OSError, ValueError.
        """
        self.listings = {}
        self.warnings = list(self._lasting_warnings)
        for order in orders:
            restic = Restic(order.access, self._site.config.state_path / "restic")
            record = self._volumes.record(order.storage_id)
            member = self._members.setdefault(order.storage_id, _Member(record, order, restic))
            member.order = order
            member.restic = restic
        if step is Step.BACKUP and self._operation.freezes:
            async with self._place_for_stills() as place:
                await self._back_up_frozen(place)
            await self._for_each_volume(self._list)
            return
        if step in (Step.PAUSED_BACKUP, Step.RESTORE) or record.copy_of:
            # stopped jobs and restores do not wait for other backups
            await self._perform(step)
            return
        async with self._site.backups:
            await self._perform(step)

    async def _perform(self, step: Step) -> None:
        match step:
            case Step.CHECK:
                await self._for_each_volume(self._prepare)
                await self._run_actions()
            case Step.UPLOAD:
                await self._for_each_volume(self._first_pass)
                self._may_pause = True
            case Step.PAUSED_BACKUP:
                await self._back_up_in_pause()
                await self._for_each_volume(self._list)
            case Step.BACKUP:
                await self._for_each_volume(partial(self._back_up, step))
                await self._for_each_volume(self._list)
            case Step.PRUNE:
                await self._for_each_volume(self._check)
                await self._for_each_volume(self._prune)
            case Step.LIST:
                await self._for_each_volume(self._list)
            case Step.RESTORE:
                await self._restore()

    async def _for_each_volume(self, work: Callable[[_Member], Awaitable[None]]) -> None:
        """Do the work for all volumes, a few at a time."""
        members = iter(self._members.values())

        async def take_turns() -> None:
            for member in members:
                await work(member)

        await all_or_cancel(take_turns() for _ in range(_AT_ONCE))

    def _held(self) -> list[DynamicVolume]:
        """The volumes whose users are frozen or paused."""
        return [each.record for each in self._members.values() if not each.record.is_in_base_backup]

    def _note_progress(self, member: _Member, done_bytes: int, total_bytes: int) -> None:
        member.done_bytes, member.total_bytes = done_bytes, total_bytes
        members = self._members.values()
        self._progress(sum(each.done_bytes for each in members), sum(each.total_bytes for each in members))

    async def _path(self, member: _Member) -> str:
        return await self._volumes.path(member.record.storage_id)

    async def _list(self, member: _Member) -> None:
        try:
            snapshots = await member.restic.snapshots()
        except MissingRepository as error:
            if not member.record.copy_of:
                raise
            if member.order.may_be_empty:
                self.listings[member.record.storage_id] = ()
                return
            raise ResticError(
                f'volume "{member.record.copy_of}" has no repository: it was never backed up, or the storage is not '
                f"mounted. -exclude leaves it out ({error.message})"
            ) from None
        snapshots = await member.restic.with_sizes(snapshots, member.order.measured, member.stored)
        self.listings[member.record.storage_id] = tuple(snapshots)

    # ---- backups ----

    def _warn_of_snapshot(self, warnings: list[str]) -> None:
        self._lasting_warnings += warnings
        self.warnings += warnings

    def _written_subpaths(self, record: DynamicVolume) -> set[str]:
        """The subpaths of the volume that tasks mount writable."""
        groups = (user.placed.group for user in self._site.users(record))
        return {subpath for group in groups for subpath in written_subpaths(group, record)} - {""}

    def _written_paths(self, namespace: str, group: TaskGroup) -> Iterator[str]:
        """The paths of the node that a group mounts writable, by their names or as parts of volumes."""
        yield from (path for path, is_read_only in data_paths(group) if not is_read_only)
        for request in group.volumes.values():
            volume = self._volumes.named(namespace, request.source or request.name)
            if volume is not None and not volume.plugin_id:
                yield from (f"{volume.host_path}/{subpath}" for subpath in written_subpaths(group, volume))

    async def _writers_through_links(self, namespace: str, directory: str) -> list[str]:
        """A sentence for each job that writes to a directory without being known as its user."""
        job_ids = {
            path: user.placed.job.id
            for user in self._site.allocations()
            if user.placed.job.namespace == namespace and not user.done.is_set()
            for path in self._written_paths(namespace, user.placed.group)
        }
        linked = await asyncio.to_thread(directories.linked_into, directory, job_ids) if job_ids else {}
        return [
            f'job "{job_ids[path]}" writes to the volume through the link {path}, so it is not paused, and would '
            f"not see a restore; mount {real} instead"
            for path, real in sorted(linked.items())
        ]

    async def _prepare(self, member: _Member) -> None:
        """Create the repository if it is new. An existing one is checked before tasks are paused for it."""
        path = await self._path(member)
        if subpaths := self._written_subpaths(member.record):
            self._warn_of_snapshot(await asyncio.to_thread(_links_out_of, path, subpaths))
        self._warn_of_snapshot(await self._writers_through_links(member.record.namespace, path))
        if not member.record.plugin_id:
            member.inner_disks = await asyncio.to_thread(inner_disks, path, [""])
        if await member.restic.prepare(expected=member.order.expected):
            self.listings[member.record.storage_id] = ()
        elif Step.PAUSED_BACKUP in self._operation.steps:
            await member.restic.check(with_cache=member.order.checks_with_cache)
        if member.inner_disks:
            await self._refuse_inner_disks(member, path)

    async def _refuse_inner_disks(self, member: _Member, path: str) -> None:
        """No series of backups begins that cannot be restored. One that has begun is better than none, and goes on."""
        problems = [
            f"no restore can put data back on the disk at {path}/{subpath}; {INNER_DISK_ADVICE}"
            for subpath in member.inner_disks
        ]
        if not await member.restic.snapshots():
            raise Conflict(problems[0])
        self._warn_of_snapshot(problems)

    async def _run_actions(self) -> None:
        """Run the `before` actions of the volumes.

        An action that several volumes name runs once. An offline backup of an unused volume needs none.
        """
        is_offline = Step.BACKUP not in self._operation.steps
        by_action: dict[str, list[DynamicVolume]] = {}
        for member in self._members.values():
            policy = member.record.backup
            if not policy or not policy.before:
                continue
            is_offline_and_unused = not self._site.users(member.record) and is_offline
            if not is_offline_and_unused:
                by_action.setdefault(policy.before, []).append(member.record)
                member.ran_before = True
        for name, records in by_action.items():
            await run_action(self._site, records, name)

    async def _parent_snapshot(self, member: _Member, path: str) -> str:
        """The snapshot whose unchanged files need not be read again, or ""."""
        parent = await member.restic.newest_of(path, member.order.cluster)
        if parent is None:
            return ""
        await asyncio.to_thread(directories.mark_for_reading, path, parent.time_ns - _DIRTY_NS)
        return parent.id

    async def _first_pass(self, member: _Member) -> None:
        """Upload while the tasks still run, so that little is left for the pause."""
        if member.record.is_in_base_backup:
            await self._back_up_database(member)
            return
        now_s = asyncio.get_running_loop().time
        for _ in range(_PASSES_MAX):
            began_s = now_s()
            settled_ns = time.time_ns() - TICK_NS
            path = await asyncio.to_thread(directories.flush, await self._path(member))
            parent = member.first_pass or await self._parent_snapshot(member, path)
            progress = partial(self._note_progress, member)
            member.first_pass = await member.restic.upload(path, parent, member.order.cluster, progress)
            await asyncio.to_thread(directories.mark_for_reading, path, settled_ns)
            if now_s() - began_s < _SHORT_PASS_S:
                return

    async def _back_up_in_pause(self) -> None:
        """Pause the users of all volumes, take the snapshots, and let the users run again. Raises: Conflict."""
        if not self._may_pause:
            # a restart of the agent may have ended a pause, and the disruption budget allows no second one
            raise Conflict("the agent was restarted before the volumes were read", interrupted=True)
        self._may_pause = False
        for member in self._members.values():
            await self._path(member)  # raises before the pause if a volume is unusable
        pause = self._volumes.new_pause(self._held())
        try:
            try:
                await pause.begin()
                self._warn_of_snapshot(pause.kills)
                await self._for_each_volume(partial(self._back_up, Step.PAUSED_BACKUP))
            finally:
                pause.end()
        except Conflict, OSError:
            await self._for_each_volume(self._forget_stored)
            raise

    async def _forget_stored(self, member: _Member) -> None:
        """Remove the volume's new snapshot, after the backup of the set has failed.

        Alone it is of little use, and could displace a snapshot of a complete set.
        """
        if member.stored is not None and not member.order.append_only:
            with suppress(ResticError):
                await member.restic.forget([member.stored.id])

    async def _back_up(self, step: Step, member: _Member) -> None:
        if member.record.is_in_base_backup:
            # before a pause, the first pass has stored it
            if step is Step.BACKUP:
                await self._back_up_database(member)
            return
        path = await self._path(member)
        tags = [*member.order.tags, *await self._own_tags(member, path)]
        if step is Step.PAUSED_BACKUP:
            path = await asyncio.to_thread(os.path.realpath, path)
            parent = member.first_pass
            tags.append(PAUSED)
        else:
            path = await asyncio.to_thread(directories.flush, path)
            parent = await self._parent_snapshot(member, path)
        stall_s = 0.0 if step is Step.BACKUP else _OFFLINE_STALL_S
        member.stored = await member.restic.back_up(
            path, parent, tags, partial(self._note_progress, member), stall_s
        )

    async def _back_up_database(self, member: _Member) -> None:
        async with self._place_for_stills() as place:
            copy = await self._new_still(member, place)
            await self._outline(member, copy)
            await self._store_still(member, copy, member.order.tags)

    async def _own_tags(self, member: _Member, path: str) -> list[str]:
        """What only the node knows of a snapshot."""
        tags = [RAN_BEFORE] if member.ran_before else []
        if not member.record.plugin_id:
            tags.append(_DISK_TAG + quote(await asyncio.to_thread(mount_point_of, path)))
            tags += (_INNER_DISK_TAG + quote(subpath) for subpath in member.inner_disks)
        return tags

    @asynccontextmanager
    async def _place_for_stills(self) -> AsyncIterator[str]:
        place = str(self._site.stills / os.urandom(8).hex())
        try:
            await asyncio.to_thread(os.makedirs, place, 0o700)
            yield place
        finally:
            await in_thread(still.remove, place)

    async def _new_still(self, member: _Member, place: str) -> still.Still:
        path = await asyncio.to_thread(os.path.realpath, await self._path(member))
        return still.Still(path, f"{place}/{member.record.storage_id}")

    async def _back_up_frozen(self, place: str) -> None:
        """Make a still of each volume in one freeze, and store those. Raises: NotFrozen, Conflict.

        A base backup ends before the freeze, so the other volumes have every file that its rows name.
        """
        records = self._held()
        await require_freezable(self._site, records)
        stills = {key: await self._new_still(member, place) for key, member in self._members.items()}
        try:
            async with self._site.backups:
                await self._for_each_volume(lambda each: self._outline(each, stills[each.record.storage_id]))
            # not in turn with other backups: two of them could each wait for the other's node
            moment = Moment(
                self._site,
                self._volumes,
                records,
                [stills[record.storage_id] for record in records],
                self._meet,
                self._operation.max_freeze_ns,
            )
            tags = (await moment.capture()).tags

            async def store(member: _Member) -> None:
                storage_id = member.record.storage_id
                await self._store_still(member, stills[storage_id], tags[storage_id])

            async with self._site.backups:
                await self._for_each_volume(store)
        except Conflict, OSError:
            await self._for_each_volume(self._forget_stored)
            raise

    async def _outline(self, member: _Member, copy: still.Still) -> None:
        """Upload a large volume while the tasks run, and make restic take the still's stand-ins for those files.

        The still of a database is complete after this.
        """
        if member.record.is_in_base_backup:
            await take_base_backup(self._site, member.record, copy.source, copy.path)
            return
        if not await asyncio.to_thread(still.is_larger, copy.source, *_SMALL_VOLUME):
            return
        parent = await self._parent_snapshot(member, copy.source)
        # the files that were just marked for reading must not count as changing
        await asyncio.sleep(TICK_NS / NS_PER_S)
        settled_ns = time.time_ns() - TICK_NS
        await in_pass(copy.outline)
        upload = partial(
            member.restic.upload, cluster=member.order.cluster, progress=partial(self._note_progress, member)
        )
        member.first_pass = await upload(copy.source, parent)
        await asyncio.to_thread(directories.mark_for_reading, copy.source, settled_ns)
        member.outline = await upload(copy.path, member.first_pass, is_copy=True)

    async def _store_still(self, member: _Member, copy: still.Still, tags: Sequence[str]) -> None:
        """Raises: Conflict, also if restic has read a stand-in, which has only zeros."""
        tags = [*tags, *await self._own_tags(member, copy.source)]
        if member.record.is_in_base_backup:
            tags += BASE_BACKUP, f"{LOG_END}={await in_thread(replay.end_of_log, copy.path)}"
        else:
            tags += PAUSED, FROZEN
            await in_thread(copy.seal)
        if member.outline:
            tags.append(FIRST_UPLOAD_TAG + member.first_pass)
        progress = partial(self._note_progress, member)
        member.stored = await member.restic.back_up(copy.path, member.outline, tags, progress)
        if not member.outline:
            return
        if path := await member.restic.first_changed(member.first_pass, member.stored.id, copy.is_stand_in):
            raise Conflict(
                f"the first pass has missed {path!r}, which may have been moved meanwhile; try again"
            )

    async def _check(self, member: _Member) -> None:
        try:
            await member.restic.check(member.order.parts, with_cache=member.order.checks_with_cache)
        except ResticError as error:
            raise Conflict(f"a snapshot was stored, but it may be unusable: {error}") from None

    async def _prune(self, member: _Member) -> None:
        """Remove the first pass and, unless the volume is empty, the expired snapshots.

        An empty volume may be a disk that is not mounted, and its snapshot must not displace those with data.
        """
        order = member.order
        freezes = self._operation.freezes
        if (member.first_pass or freezes) and not order.append_only:
            try:
                # a still has other inodes, so only its first pass spares the next backup from reading all files
                await member.restic.forget_uploads(order.cluster, member.first_pass if freezes else "")
            except ResticError as error:
                log.warning("the first pass of volume %s was not removed: %s", member.record.name, error)
        directory = await asyncio.to_thread(directories.look_at, await self._path(member))
        if not directory.is_empty and not order.append_only:
            try:
                await member.restic.prune(order.keep, order.removable, order.spared)
            except ResticError as error:
                self.warnings.append(not_removed(error.message))
        await self._list(member)

    # ---- restores ----

    async def _restore(self) -> None:
        """Empty the directories, check that all snapshots fit, and restore them."""
        needs = {}
        sources = {}
        for member in self._members.values():
            if member.order.may_be_empty and not member.order.snapshot:
                continue
            record = member.record
            if record.beside and (
                writers := await self._writers_through_links(record.namespace, record.beside)
            ):
                raise Conflict(writers[0])
            path = await self._path(member)
            snapshot = member.order.snapshot
            sources[path] = (
                snapshot,
                await in_thread(directories.clear, path, is_registered=not record.plugin_id),
            )
            tags = await member.restic.tags_of(snapshot)
            self.warnings += _merged_disks(tags)
            if not record.plugin_id:
                self.warnings += await in_thread(_other_disk, path, tags)
            if not self._operation.skips_space_check:
                needs[path] = await member.restic.restore_size(snapshot)
        await in_thread(directories.require_room, needs)
        if self._operation.is_rehearsal:
            await in_thread(require_spare_room, needs)

        async def restore(member: _Member) -> None:
            path = await self._path(member)
            if path not in sources:
                return
            snapshot, target = sources[path]
            # tasks can reach a copy that is inside their volume
            shared = member.record.beside if is_inner_copy(os.path.basename(path)) else ""
            await member.restic.restore(snapshot, target, partial(self._note_progress, member), shared)

        async def unwrap(member: _Member) -> None:
            path = await self._path(member)
            record = member.record
            is_swapped = record.operation is not None and record.operation.in_place and record.beside
            if path not in sources or is_swapped:
                return
            await in_thread(directories.unwrap, path)
            original = self._volumes.named(record.namespace, record.copy_of)
            if original is not None and (subpaths := self._written_subpaths(original)):
                self.warnings += await in_thread(_lacking_in, path, subpaths)
            if folder := self._volumes.project_folder(record):
                await in_thread(directories.retarget_links, folder, path)

        await self._for_each_volume(restore)
        await self._for_each_volume(unwrap)
        await self._for_each_volume(self._fetch_log)

    async def _fetch_log(self, member: _Member) -> None:
        """For a database that goes on beyond its base backup."""
        operation = member.record.operation
        if operation is None or not operation.replay_until_ns:
            return
        path = await self._path(member)
        if operation.is_copy:
            await in_thread(replay.mark_as_copy, path)
        listed = (each for each in await member.restic.snapshots() if each.id == member.order.snapshot[:8])
        base = next(listed, None)
        if base is None:
            raise Conflict(f"the snapshot {member.order.snapshot} was removed meanwhile; try again")
        if base.line:
            restic = log_repository(member.order.access, self._site.config.state_path)
            async with self._place_for_stills() as place:
                self.warnings += await replay.fetch_log(restic, base, operation, path, place)


def _other_disk(path: str, tags: Sequence[str]) -> list[str]:
    """A warning if the directory had a disk of its own, and now has none. A new machine may have only one. Blocking."""
    present = Path(mount_point_of(path))
    earlier = (Path(unquote(tag.removeprefix(_DISK_TAG))) for tag in tags if tag.startswith(_DISK_TAG))
    return [
        f"{path} was on a disk at {disk}, but none is mounted there on this node, so it is on that of {present}"
        for disk in earlier
        if present in disk.parents
    ]


def _merged_disks(tags: Sequence[str]) -> list[str]:
    subpaths = (unquote(tag.removeprefix(_INNER_DISK_TAG)) for tag in tags if tag.startswith(_INNER_DISK_TAG))
    return [
        f"{subpath} had a disk of its own, and is now on the same disk as the rest" for subpath in subpaths
    ]


def _lacking_in(restored: str, subpaths: set[str]) -> list[str]:
    """A warning for each subpath that the snapshot lacks. Blocking."""
    return [
        f"the snapshot has no {subpath}, which a service mounts, and now finds empty"
        for subpath in sorted(subpaths)
        if not os.path.lexists(f"{restored}/{subpath}")
    ]


def _links_out_of(volume: str, subpaths: set[str]) -> list[str]:
    """A warning for each subpath that is a link to a place outside the volume. Blocking."""
    root = os.path.realpath(volume)
    targets = {subpath: Path(os.path.realpath(f"{root}/{subpath}")) for subpath in sorted(subpaths)}
    return [
        f"the snapshot lacks the data of {subpath}, which is a link to {target}; mount that in its place, and "
        "register it as a volume"
        for subpath, target in targets.items()
        if not target.is_relative_to(root)
    ]
