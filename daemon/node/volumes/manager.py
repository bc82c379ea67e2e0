"""Carries out what the records of this node's dynamic volumes say, and reports what came of it.

Theory: each volume has a task, which compares the record with the last outcome. It carries out a new revision, repeats
one that failed, and reports until the record agrees. An agent begins without outcomes, so each volume is made again
before a task gets it: after a reboot its plugin may have to mount it. That needs no server, because the local state has
the records. A volume whose record has vanished is reported and forgotten, and its data stays. Volumes are known by
their `storage_id`, because the switch of a move or restore gives a directory another id and name.

Once this node has said that the users of a move or restore have stopped, the switch may happen at any time. So the
volume stays offline, also after a reboot, until a newer record says how the operation has ended.
"""

import asyncio
import logging
import os
import sqlite3
from collections.abc import AsyncIterator, Collection, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.api.volume_data import (
    NODE_ADD_VOLUME,
    NODE_REPORT_UNLISTED,
    AnonymousVolumeRequest,
    UnlistedVolumeRequest,
)
from daemon.api.volumes import NODE_REPORT_VOLUME, VolumeReportRequest
from daemon.model.alloc import Allocation
from daemon.model.errors import (
    Conflict,
    EncampError,
    InvalidInput,
    PermissionDenied,
    Unavailable,
)
from daemon.model.job import TaskGroup
from daemon.model.node import HostVolume, Node
from daemon.model.storage.directories import Directory, examined, is_stable
from daemon.model.storage.path_mounts import reads_by_path, written_by_path, written_subpaths
from daemon.model.storage.volume import (
    DELETING,
    MKDIR,
    READY,
    RESTORE,
    Adoption,
    DynamicVolume,
    Role,
    Step,
    VolumeKind,
    VolumeOutcome,
    anonymous_name,
    requests_of,
    settled,
    source_of,
)
from daemon.node.disk.volumes import CreatedVolume
from daemon.node.store import NodeStore
from daemon.node.volumes.freeze import thaw_recorded
from daemon.node.volumes.in_place import InPlace
from daemon.node.volumes.inner_disks import InnerDisks
from daemon.node.volumes.pause import Pause
from daemon.node.volumes.plugins import VolumePlugins, VolumeProblem
from daemon.node.volumes.site import Site
from daemon.rpc.timeouts import NODE_REPORT_CALL_S
from plugins.driver import DriverError
lazy from daemon.node.volumes.archiver import Archiver
lazy from daemon.node.volumes.directories import has_only_folders
lazy from daemon.node.volumes.still import remove as remove_stills

if TYPE_CHECKING:
    from daemon.node.volumes.steps import Steps

log = logging.getLogger("encamp.volumes")

#: until what has failed is tried again, and until a report is repeated.
RETRY_S = 30.0
_REPORT_S = 2.0
#: a driver keeps each anonymous volume in the folder INDEX/TASK/TARGET.
_ANONYMOUS_DEPTH = 3


@dataclass(slots=True)
class _Volume:
    record: DynamicVolume
    #: where this node has made it, which the record may not say yet.
    path: str = ""
    is_listed: bool = True
    #: the index of the servers' state that has last listed it.
    listed_index: int = 0
    #: what the plugin has said, and that together with the last look at the directory.
    made: VolumeOutcome | None = None
    outcome: VolumeOutcome | None = None
    was_imported: bool = False
    pause: Pause | None = None
    #: the id of the move or restore that the pause belongs to.
    offline_for: str = ""
    #: the directory may have the journal of a restore in place; and why that cannot be finished or undone.
    may_be_swapped: bool = True
    swap_problem: str = ""
    changed: Signal = field(default_factory=Signal)
    tried: asyncio.Event = field(default_factory=asyncio.Event)
    #: held during an import.
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    exports: int = 0
    #: the operation and the step that `work` performs.
    operation_id: str = ""
    step: Step | None = None
    work: Scope | None = None
    steps: Steps | None = None

    @property
    def should_be_writable(self) -> bool:
        if self.made is None:
            return False
        if self.made.error and not self.record.identity:
            return False  # it has never existed, which its outcome reports
        return any("writer" in mode for mode, _ in self.record.capabilities)

    def usable_path(self) -> str:
        """The volume's directory, if it can be used now. Raises: Conflict."""
        if self.outcome is None or not self.outcome.host_path or self.record.state == DELETING:
            why = "it was deleted"
            if self.outcome is not None and self.outcome.error:
                why = self.outcome.error
        elif self.lock.locked():
            why = "an import is in progress"
        else:
            return self.outcome.host_path
        raise Conflict(f"host volume {self.record.name!r} cannot be used: {why}")


class VolumeManager:
    """Owned by the node agent."""

    def __init__(self, site: Site, store: NodeStore, plugins: VolumePlugins) -> None:
        self._site = site
        self._identity = site.identity
        self._server = site.server
        self._store = store
        self._plugins = plugins
        self._in_place = InPlace(plugins)
        self._inner_disks = InnerDisks(site.config.state_path / "inner-disks.json")
        self._attributes: dict[str, str] = {}
        #: the anonymous volumes that are being registered.
        self._adding: set[str] = set()
        self._volumes: dict[str, _Volume] = {}
        self._scope = Scope("volumes")

    async def start(self) -> None:
        """Find the plugins, and begin to make the volumes of the local state again."""
        await asyncio.to_thread(thaw_recorded, self._site.config.state_path)
        for place in await asyncio.to_thread(list, self._site.stills.glob("*")):
            self._scope.spawn(asyncio.to_thread(remove_stills, str(place)), "stills of an earlier agent")
        self._attributes = await self._plugins.find()
        self.heard(await self._store.load_volumes(), 0)
        for volume in self._volumes.values():
            # the local state has an operation only for a volume that was offline for it, and must stay so
            if volume.record.operation is not None:
                volume.offline_for = volume.record.operation.id
                volume.pause = Pause(self._site, [volume.record], is_complete=True)

    def advertise(self, node: Node) -> Node:
        """The node's record, with its plugins."""
        return replace(node, attributes=node.attributes | self._attributes)

    def paths(self) -> dict[str, bool]:
        """The directories of the volumes, and whether each should exist by now and may be written."""
        kept = (
            volume
            for volume in self._volumes.values()
            if volume.record.state != DELETING and not volume.record.copy_of
        )
        return {volume.path: volume.should_be_writable for volume in kept if volume.path}

    def heard(self, records: Collection[DynamicVolume], state_index: int) -> None:
        """Receive the complete list of the volumes of the node."""
        listed = {record.storage_id: record for record in records}
        for volume_id, volume in self._volumes.items():
            record = listed.pop(volume_id, None)
            if volume.offline_for and state_index < volume.listed_index:
                continue  # from a server that lags behind
            if record is not None:
                volume.listed_index = state_index
            if record != volume.record or not volume.is_listed:
                volume.is_listed = record is not None
                if record is not None:
                    volume.record = record
                volume.changed.notify()
        # the records that are left belong to new volumes
        for record in listed.values():
            volume = _Volume(record, record.host_path, listed_index=max(state_index, record.modify_index))
            self._volumes[record.storage_id] = volume
            self._scope.keep("volume", partial(self._follow, volume), record.id)

    async def of(self, alloc: Allocation, group: TaskGroup) -> dict[str, HostVolume]:
        """The dynamic volumes that an allocation asks for, by name, as soon as it may use them. Raises: DriverError."""

        def requested_volumes() -> list[_Volume]:
            return [
                volume
                for volume in self._volumes.values()
                if volume.is_listed and asks_for(alloc, group, volume.record)
            ]

        def blocking_pause() -> Pause | None:
            for volume in requested_volumes():
                if volume.pause and volume.pause.is_complete:
                    return volume.pause
            return None

        while pause := blocking_pause():
            await pause.is_over.wait()
        usable = {}
        for volume in requested_volumes():
            async with volume.lock:
                pass  # waits for the end of an import
            name = volume.record.name
            kind = CreatedVolume if volume.record.plugin_id == MKDIR else HostVolume
            try:
                path = await self._usable_path(volume)
            except Conflict as error:
                raise DriverError(error.message, recoverable=True) from None
            if _requests(alloc, group, volume.record):
                usable[name] = kind(name=name, path=path)
            was_just_filled = volume.outcome and volume.outcome.is_filled
            if volume.record.is_unfilled and not was_just_filled:
                raise DriverError(f"host volume {name!r} is still to be filled", recoverable=True)
        return usable

    def _known(self, storage_id: str) -> _Volume:
        if (volume := self._volumes.get(storage_id)) is None:
            raise Unavailable("the node has not heard of this volume yet; try again", retry_after_s=1)
        return volume

    def record(self, storage_id: str) -> DynamicVolume:
        """The latest record of a volume. Raises: Unavailable."""
        return self._known(storage_id).record

    def named(self, namespace: str, name: str) -> DynamicVolume | None:
        records = (volume.record for volume in self._volumes.values())
        return next(
            (record for record in records if (record.namespace, record.name) == (namespace, name)), None
        )

    def project_folder(self, copy: DynamicVolume) -> str:
        """The folder of a Compose project on this node whose place this copy takes, or ""."""
        for volume in self._volumes.values():
            record = volume.record
            name = record.copy_of or record.name
            is_folder = record.kind is VolumeKind.FOLDER and not record.plugin_id
            if is_folder and record.namespace == copy.namespace and name == copy.copy_of:
                return record.host_path
        return ""

    async def path(self, storage_id: str) -> str:
        """The directory of a volume. Raises: Unavailable, Conflict."""
        return await self._usable_path(self._known(storage_id))

    async def _usable_path(self, volume: _Volume) -> str:
        await volume.tried.wait()
        await self._examine(volume)
        return volume.usable_path()

    async def _examine(self, volume: _Volume) -> None:
        """Bring the outcome up to date: a disk may have been mounted or unmounted since the volume was made."""
        record = volume.record
        made = volume.made  # what the plugin has reported
        outcome = made
        depends_on_directory = record.identity or record.adoption or record.is_unfilled
        if made is not None and made.host_path and depends_on_directory:
            try:
                outcome = examined(record, made, await self._look_at(record, made.host_path))
            except OSError as error:
                why = (
                    f"its directory {made.host_path} cannot be opened: {error.strerror}; is the disk mounted?"
                )
                outcome = VolumeOutcome(revision=made.revision, error=why)
            outcome = replace(outcome, is_filled=outcome.is_filled or volume.was_imported)
        if made is not None and volume.swap_problem:
            outcome = VolumeOutcome(revision=made.revision, error=volume.swap_problem)
        # the result is discarded if the plugin has run again during the look at the directory
        if made is volume.made and outcome != volume.outcome:
            volume.outcome = outcome
            volume.changed.notify()

    async def _look_at(self, record: DynamicVolume, path: str) -> Directory:
        """Raises: OSError."""
        directory = await self._plugins.look_at(record, path)
        if record.plugin_id or record.copy_of:
            return directory
        if record.adoption is Adoption.ACCEPTED:
            await asyncio.to_thread(self._inner_disks.forget, record.storage_id)
        groups = (user.placed.group for user in self._site.users(record))
        written = {subpath for group in groups for subpath in written_subpaths(group, record)}
        missing = await asyncio.to_thread(self._inner_disks.missing, record.storage_id, path, written)
        return directory._replace(missing_disk=missing)

    async def archive_log(self, alloc_id: str) -> None:
        """For an instance of a database, until the caller is cancelled."""
        await Archiver(self._site, self, alloc_id).run()

    def new_pause(self, records: Sequence[DynamicVolume]) -> Pause:
        """Create one pause for the users of these volumes. The caller begins and ends it."""
        pause = Pause(self._site, records)
        for record in records:
            self._known(record.storage_id).pause = pause
        return pause

    async def images(self, storage_id: str) -> dict[str, tuple[str, ...]]:
        """The images of the allocations that would move with a volume. Raises: Conflict."""
        users = self._site.users_of([self.record(storage_id)])
        images = {}
        try:
            for user in (*users, *self._site.order.colocated_with(users)):
                images.update(await user.images())
        except DriverError as error:
            raise Conflict(f"the source node cannot say which images it runs: {error.message}") from None
        return images

    async def take_offline(self, storage_id: str) -> list[str]:
        """Pause the users until the move or restore has ended. Returns warnings. Raises: Conflict, sqlite3.Error."""
        volume = self._known(storage_id)
        record = volume.record
        operation = record.operation
        assert operation is not None
        if volume.pause is None or not volume.offline_for:
            volume.pause = Pause(self._site, [record])
            volume.offline_for = operation.id
        is_move = operation.source_node_id != operation.target_node_id
        if not volume.pause.is_complete:
            await volume.pause.begin(starts_over=operation.kind == RESTORE, is_move=is_move)
        warnings = [] if operation.kind == RESTORE else volume.pause.kills
        await self._store.put_volume(storage_id, self._to_store(volume, record))
        return warnings

    async def swap(self, storage_id: str, written: Collection[str], *, is_trial: bool) -> tuple[str, ...]:
        """Exchange the files of a directory for those in its copy, or only check that. Returns warnings.

        Raises: Unavailable, Conflict, OSError, ValueError.
        """
        volume = self._known(storage_id)
        record = volume.record
        copy = next(
            other
            for other in self._volumes.values()
            if other.record.role is Role.INCOMING and other.record.step and other.record.is_copy_of(record)
        )
        copy_path = await self._usable_path(copy)
        volume.may_be_swapped = True
        return await self._in_place.swap(record, copy_path, written, is_trial=is_trial)

    async def _settle_swap(self, volume: _Volume, record: DynamicVolume) -> None:
        """Keep or undo a swap whose restore has ended."""
        if not volume.may_be_swapped:
            return
        ongoing_id = record.operation.id if record.operation and record.step and volume.is_listed else ""
        volume.swap_problem = await self._in_place.settle(record, ongoing_id)
        volume.may_be_swapped = bool(volume.swap_problem or ongoing_id)

    async def _end_offline(self, volume: _Volume, record: DynamicVolume) -> None:
        """End the pause of a move or restore, once the record no longer keeps the volume offline for it."""
        pause = volume.pause
        if not volume.offline_for or pause is None or volume.swap_problem:
            return
        is_same_operation = record.operation is not None and record.operation.id == volume.offline_for
        if volume.is_listed and record.is_offline and is_same_operation:
            return
        reverted_job = self._job_reverted_by(volume.offline_for)
        volume.offline_for = ""
        volume.pause = None
        await self._remember(record.storage_id, self._to_store(volume, record))
        names_here = {(other.record.namespace, other.record.name) for other in self._volumes.values()}
        has_moved_away = record.superseded_by and (record.namespace, record.copy_of) not in names_here
        # the users of a volume that has moved away stay paused until the servers stop them
        if not has_moved_away:
            pause.end(reverted_job)

    def _job_reverted_by(self, operation_id: str) -> str:
        """The job whose paused tasks belong to another version than the restored data, or ""."""
        for volume in self._volumes.values():
            operation = volume.record.operation
            if (
                operation is not None
                and operation.id == operation_id
                and not (operation.steps or operation.error)
            ):
                return operation.reverted_job
        return ""

    def _to_store(self, volume: _Volume, record: DynamicVolume) -> DynamicVolume:
        """The record for the local state, without a step to perform.

        A restarted agent must not perform a step before it knows its allocations. So the operation is left out, unless
        the volume must stay offline for it; then its step is marked as done.
        """
        if volume.offline_for and volume.pause and volume.pause.is_complete and record.is_offline:
            return record.operating(is_step_done=True)
        return replace(record, operation=None)

    @asynccontextmanager
    async def unused(self, storage_id: str) -> AsyncIterator[str]:
        """Lock an unused volume for an import, and yield its directory. Starting tasks wait. Raises: Conflict."""
        path = await self.path(storage_id)
        volume = self._volumes[storage_id]
        if volume.record.step or volume.record.copy_of or self._site.users(volume.record):
            raise Conflict(f'volume "{volume.record.name}" is in use; `encamp volume status` shows by what')
        volume.was_imported = False
        async with volume.lock:
            yield path
        volume.was_imported = True
        volume.changed.notify()

    @asynccontextmanager
    async def kept(self, storage_id: str) -> AsyncIterator[str]:
        """Like `path`. The volume is not deleted before the end of the block."""
        path = await self.path(storage_id)
        volume = self._volumes[storage_id]
        volume.exports += 1
        try:
            yield path
        finally:
            volume.exports -= 1

    async def anonymous_path(self, alloc: Allocation) -> str:
        """Where a group that has no such volume yet keeps its anonymous volumes. Raises: OSError."""
        seed = f"{self._identity.node_id} {alloc.namespace} {anonymous_name(alloc.job_id, alloc.task_group)}"
        return await asyncio.to_thread(self._plugins.anonymous_path, seed)

    async def has_anonymous(self, alloc: Allocation, group: str) -> bool:
        """Whether a group of the allocation's job has anonymous volumes here; True if that cannot be found out."""
        key = alloc.namespace, anonymous_name(alloc.job_id, group), alloc.node_id
        if any(volume.record.key == key for volume in self._volumes.values()):
            return True
        try:
            path = await self.anonymous_path(replace(alloc, task_group=group))
        except OSError:
            return True
        return await asyncio.to_thread(os.path.isdir, path)

    async def is_vacant(self, storage_id: str) -> bool:
        """Whether a volume for anonymous volumes has no data, and gets none. Raises: Unavailable, Conflict."""
        record = self.record(storage_id)
        if record.kind is not VolumeKind.ANONYMOUS or record.role is not Role.ACTIVE or record.step:
            return False
        # a running container may write to its empty folder at any time, and some do so only when they are stopped
        depth = 0 if self._site.users(record) else _ANONYMOUS_DEPTH
        return await asyncio.to_thread(has_only_folders, await self.path(storage_id), depth)

    def add_anonymous(self, alloc: Allocation) -> None:
        """Register the `anonymous_path` in the background, if it exists. The task may end before a server answers."""
        key = alloc.namespace, anonymous_name(alloc.job_id, alloc.task_group), alloc.node_id
        if all(each.record.key != key for each in self._volumes.values()):
            self._scope.spawn(self._add_anonymous(alloc), f"anonymous volumes of {alloc.id}")

    async def _add_anonymous(self, alloc: Allocation) -> None:
        path = await self.anonymous_path(alloc)
        me = self._identity
        if not await asyncio.to_thread(os.path.isdir, path) or path in self._adding:
            return
        request = AnonymousVolumeRequest(
            node_id=me.node_id, secret_id=me.secret_id, alloc_id=alloc.id, directory=os.path.basename(path)
        )
        self._adding.add(path)
        while path in self._adding:
            try:
                # denied if the job was purged; its next allocation here finds the directory
                with suppress(PermissionDenied):
                    await self._server.call(NODE_ADD_VOLUME, request, timeout_s=NODE_REPORT_CALL_S)
                self._adding.remove(path)
            except EncampError as error:
                log.debug("the anonymous volumes of %s are registered later: %s", alloc.id, error)
                await asyncio.sleep(_REPORT_S)

    async def _follow_operation(self, volume: _Volume) -> None:
        """Cancel the work of a step that is over, and begin that of the current one."""
        record = volume.record
        operation_id = ""
        if record.operation and record.step and volume.is_listed:
            operation_id = record.operation.id
        is_prepared = volume.outcome is not None and (record.state == READY or not record.copy_of)
        step = record.step_to_perform if operation_id and is_prepared else None
        is_unchanged = operation_id == volume.operation_id and step == volume.step
        if volume.work is not None and not is_unchanged:
            await volume.work.close()
        # both get the same record, because a newer one may arrive at any `await`
        await self._settle_swap(volume, record)
        await self._end_offline(volume, record)
        if is_unchanged:
            return
        if operation_id != volume.operation_id:
            volume.steps = None
        volume.operation_id = operation_id
        volume.step = step
        volume.work = None
        if step is not None:
            from daemon.node.volumes.steps import Steps

            # a backup begins anew when it falls back to a stop
            if step is Step.CHECK:
                volume.steps = None
            volume.steps = volume.steps or Steps(self._site, self, record)
            volume.work = Scope(f"volume {record.name}")
            volume.work.keep("volume operation", partial(volume.steps.perform, step), record.id)

    async def _follow(self, volume: _Volume) -> None:
        """Carry out each revision of the record, and store and report the outcome, until the record is gone."""
        now_s = asyncio.get_running_loop().time
        retry_at_s = 0.0
        stored_version = None
        while volume.is_listed:
            seen = volume.changed.value
            outcome = volume.outcome
            await self._follow_operation(volume)
            has_new_revision = outcome is None or outcome.revision != volume.record.revision
            has_failed = outcome is not None and bool(outcome.error)
            if has_new_revision or (has_failed and now_s() >= retry_at_s):
                volume.made = await self._create_or_delete(volume)
                retry_at_s = now_s() + RETRY_S
            await self._examine(volume)

            record = volume.record
            outcome = volume.outcome
            assert outcome is not None
            # the record once the servers have the outcome; None for a deleted volume
            expected = settled(record, outcome)
            # the local state is written again only when the revision or one of these facts changes
            directory_facts = (expected.identity, expected.is_unfilled) if expected else None
            version = outcome.revision, directory_facts
            has_succeeded = not outcome.error and outcome.revision == record.revision
            if has_succeeded and version != stored_version:
                await self._remember(
                    record.storage_id, self._to_store(volume, expected) if expected else None
                )
                stored_version = version

            volume.tried.set()
            await self._follow_operation(volume)
            if expected != record:
                await self._report(record.id, outcome)
                await volume.changed.wait_past(seen, _REPORT_S)
            else:
                # poll after a failure, and on a local file system (a stable identity); a network share could hang
                is_polled = outcome.error or is_stable(record.identity)
                await volume.changed.wait_past(seen, RETRY_S if is_polled else None)
        await self._drop(volume)

    async def _drop(self, volume: _Volume) -> None:
        """Forget a volume that the servers no longer list. Its data stays."""
        record = volume.record
        del self._volumes[record.storage_id]
        volume.tried.set()
        await self._follow_operation(volume)
        if record.state != DELETING and volume.path:
            await self._report_unlisted(replace(record, host_path=volume.path), volume.listed_index)
        if record.storage_id not in self._volumes:
            await self._remember(record.storage_id, None)
            with suppress(OSError):
                await asyncio.to_thread(self._inner_disks.forget, record.storage_id)

    async def _report_unlisted(self, record: DynamicVolume, listed_index: int) -> None:
        """Tell the servers of a volume without a record, and retry until they respond or list it again.

        Only the servers know whether a user has removed the record, or whether a restore of their state has lost it.
        """
        me = self._identity
        request = UnlistedVolumeRequest(
            node_id=me.node_id, secret_id=me.secret_id, volume=record, listed_index=listed_index
        )
        wait_s = _REPORT_S
        while record.storage_id not in self._volumes:
            try:
                await self._server.call(NODE_REPORT_UNLISTED, request, timeout_s=NODE_REPORT_CALL_S)
                return
            except EncampError as error:
                if isinstance(error, InvalidInput):
                    return
                if wait_s == _REPORT_S:  # the first failure
                    log.warning("volume %s at %s has no record: %s", record.name, record.host_path, error)
            await asyncio.sleep(wait_s)
            wait_s = min(RETRY_S, 2 * wait_s)

    async def _create_or_delete(self, volume: _Volume) -> VolumeOutcome:
        """Create or delete the volume, as its record says. A failure becomes the outcome's error."""
        record = replace(volume.record, host_path=volume.path)
        outcome = VolumeOutcome(revision=record.revision)
        try:
            if volume.lock.locked():
                raise VolumeProblem("an import is in progress")
            if record.state != DELETING:
                path, size = await self._plugins.create(record)
                others = (other for other in self._volumes.values() if other is not volume)
                if record.copy_of and any(other.path == path for other in others):
                    raise VolumeProblem(
                        f"plugin {record.plugin_id} returned {path}, which another volume has"
                    )
                volume.path = path
                outcome = replace(outcome, host_path=path, capacity_bytes=size)
            elif volume.exports:
                raise VolumeProblem("an export is in progress")
            elif record.beside and await self._in_place.needs(volume.path):
                raise VolumeProblem("the restore in place has not been undone yet")
            elif users := self._site.users(record):
                # the servers miss a running allocation if its job was purged, or if they consider it lost
                raise VolumeProblem(f"allocation {users[0].placed.alloc.id[:8]} has not terminated yet")
            else:
                await self._remember(record.storage_id, self._to_store(volume, record))
                await self._plugins.delete(record)
        except (VolumeProblem, OSError) as error:
            outcome = replace(outcome, error=str(error))
            if outcome != volume.outcome:
                log.warning("volume %s (%s): %s", record.name, record.id, error)
        return outcome

    async def _remember(self, volume_id: str, record: DynamicVolume | None) -> None:
        try:
            await self._store.put_volume(volume_id, record)
        except (sqlite3.Error, Unavailable) as error:
            log.warning("volume %s is not stored yet: %s", volume_id, error)

    async def _report(self, volume_id: str, outcome: VolumeOutcome) -> None:
        request = VolumeReportRequest(
            node_id=self._identity.node_id, secret_id=self._identity.secret_id, id=volume_id, outcome=outcome
        )
        try:
            await self._server.call(NODE_REPORT_VOLUME, request, timeout_s=NODE_REPORT_CALL_S)
        except EncampError as error:
            log.debug("volume %s is reported again: %s", volume_id, error)

    async def close(self) -> None:
        """End what is in progress; the next agent repeats it. Idempotent."""
        await self._scope.close()
        for volume in self._volumes.values():
            if volume.work is not None:
                await volume.work.close()


def asks_for(alloc: Allocation, group: TaskGroup, volume: DynamicVolume) -> bool:
    """Whether an allocation of this node uses that volume. One that reads a part by its path must see a swap."""
    if _requests(alloc, group, volume):
        return True
    if alloc.namespace != volume.namespace:
        return False
    is_swapped = volume.step is not None and volume.operation is not None and volume.operation.in_place
    return bool(written_by_path(group, volume)) or (is_swapped and reads_by_path(group, volume))


def _requests(alloc: Allocation, group: TaskGroup, volume: DynamicVolume) -> bool:
    """Whether it requests that volume, and not a CSI volume of the same name."""
    is_csi = volume.name in alloc.allocated_resources.shared.csi_volumes
    names = (
        source_of(request, alloc.index)
        for request in requests_of(alloc.job_id, group)
        if not (is_csi and request.type == "csi")
    )
    return alloc.namespace == volume.namespace and volume.name in names
