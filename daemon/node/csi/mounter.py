"""Mounts and unmounts one CSI volume on a node: carries out the steps of `mount_rules.py`, and reports on them."""

import asyncio
import logging
import sqlite3
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Protocol

from msgspec.structs import replace

from daemon.aio.signal import Signal
from daemon.api.csi import NodeCSIResponse
from daemon.model.errors import EncampError, Unavailable
from daemon.model.storage.csi import RETRYABLE, CSIAttachment, NodeMounts, VolumeKey
from daemon.node.csi import mount_rules
from daemon.node.csi.host import CSIHost
from daemon.node.csi.plugin import Plugin
from daemon.node.grpc.errors import GrpcError
from daemon.node.store import NodeStore
from plugins.driver import DriverError

log = logging.getLogger("encamp.csi")

_RETRY_FIRST_S, _RETRY_MAX_S = 0.5, 30.0
_REPORT_S = 2.0
_FAILURES = (GrpcError, OSError, sqlite3.Error, EncampError)


class Manager(Protocol):
    """What a mounter uses of its `CSIManager`, which describes the members."""

    store: NodeStore
    lives: Callable[[str], bool]

    @property
    def host(self) -> CSIHost: ...
    def healthy(self, plugin_id: str, *, controller: bool) -> Plugin | None: ...
    def lock(self, key: VolumeKey) -> asyncio.Lock: ...
    async def fetch(self, key: VolumeKey) -> NodeCSIResponse: ...
    async def report(self, key: VolumeKey, **fields: Any) -> None: ...


@dataclass(slots=True)
class _Request:
    """The tasks of one allocation wait for the volume."""

    tasks: int = 0
    #: why the last try has failed, and whether it is not repeated.
    error: str = ""
    is_refused: bool = False


class Mounter:
    """Owned by the manager, which calls `run` once, and `wake` whenever something has changed."""

    def __init__(self, manager: Manager, key: VolumeKey, record: NodeMounts | None = None) -> None:
        self.record = record
        self.attachment: CSIAttachment | None = None
        self._manager = manager
        self._host = manager.host
        self._key = key
        self._requests: dict[str, _Request] = {}
        #: since the agent started. After a reboot the record is still there, and the mounts are not.
        self._is_staged = False
        self._changed, self._progress = Signal(), Signal()

    def wake(self) -> None:
        """Look at the steps again."""
        self._changed.notify()
        self._progress.notify()

    async def mount(self, alloc_id: str, on_wait: Callable[[str], None]) -> str:
        """The path of the volume for an allocation, as soon as it is mounted. Raises: DriverError."""
        request = self._requests.setdefault(alloc_id, _Request())
        request.tasks, told = request.tasks + 1, ""
        try:
            self._changed.notify()
            while True:
                seen, record, row = self._progress.value, self.record, self.attachment
                if record is not None and record.targets.get(alloc_id):
                    if await self._is_still_mounted(record, alloc_id):
                        return str(self._host.root / record.on_node(record.target(alloc_id)))
                    continue
                claim = row.claim(alloc_id) if row is not None else None
                refusal = row.error if row and row.is_refused and claim and not claim.waits_for else ""
                if why := request.error if request.is_refused else refusal:
                    raise DriverError(
                        f'CSI volume "{self._key[1]}" cannot be mounted: {why}', recoverable=True
                    )
                why = mount_rules.waits_for(row, alloc_id) or (
                    request.error and f"another try after: {request.error}"
                )
                if why and why != told:
                    on_wait(told := why)
                await self._progress.wait_past(seen)
        finally:
            request.tasks -= 1
            if not request.tasks:
                del self._requests[alloc_id]
                self._changed.notify()

    async def _is_still_mounted(self, record: NodeMounts, alloc_id: str) -> bool:
        """If not, it is mounted again: a task would otherwise write to the node's own disk."""
        if await asyncio.to_thread(self._host.is_mounted, record.on_node(record.target(alloc_id))):
            return True
        if self.record is record:
            self.record, self._is_staged = replace(record, targets=record.targets | {alloc_id: False}), False
            self._changed.notify()
        return False

    async def unmounted(self) -> None:
        """Wait until nothing of the volume is mounted."""
        while self.record is not None:
            await self._progress.wait_past(self._progress.value)

    async def run(self) -> None:
        """Follow the volume until nothing is left of it on this node."""
        pause_s, lives = _RETRY_FIRST_S, self._manager.lives
        while self.record is not None or self.attachment is not None or self._requests:
            seen, done = self._changed.value, self.record.targets if self.record is not None else {}
            asking = [
                id_ for id_, each in self._requests.items() if not each.is_refused and not done.get(id_)
            ]
            steps = mount_rules.next_steps(self.record, self.attachment, asking, lives)
            errors = {step: error for step in steps if (error := await self._try(step))}
            if len(errors) < len(steps) or (not steps and await self._adopt()):
                pause_s = _RETRY_FIRST_S
                continue
            error = next((text for step, text in errors.items() if step.action != "mount"), "")
            report = mount_rules.report_of(self.record, self.attachment, lives, error)
            if report is not None:
                await self._manager.report(self._key, unmount=report)
            if errors:
                await asyncio.sleep(_RETRY_FIRST_S)
                pause_s = min(2 * pause_s, _RETRY_MAX_S)
            await self._changed.wait_past(
                seen, _REPORT_S if report is not None else pause_s if errors else None
            )

    async def _adopt(self) -> bool:
        """Take over mounts of which the node has lost its record, before it reports that they are gone."""
        row = self.attachment
        if (
            self.record is not None
            or row is None
            or not mount_rules.report_of(None, row, self._manager.lives, "")
        ):
            return False
        record = NodeMounts.of(row)

        def find() -> tuple[dict[str, bool], bool]:
            ids = (each.alloc_id for each in row.claims)
            targets = {
                each: False for each in ids if self._host.is_mounted(record.on_node(record.target(each)))
            }
            return targets, self._host.is_mounted(record.on_node(record.staging), or_below=True)

        targets, is_staged = await asyncio.to_thread(find)
        self.record = replace(record, targets=targets) if targets or is_staged else None
        return self.record is not None

    async def _try(self, step: mount_rules.Step) -> str:
        """Returns why the step has failed."""
        try:
            async with self._manager.lock(self._key):
                await (self._mount(step.alloc_id) if step.action == "mount" else self._unmount(step.alloc_id))
            return ""
        except _FAILURES as error:
            log.warning('CSI volume "%s": %s failed: %s', self._key[1], step.action, error)
            if step.action == "mount" and (request := self._requests.get(step.alloc_id)):
                request.error = str(error)
                request.is_refused = error.code not in RETRYABLE if isinstance(error, GrpcError) else False
            return str(error)
        finally:
            self._progress.notify()

    async def _mount(self, alloc_id: str) -> None:
        found = await self._manager.fetch(self._key)
        row = found.attachment
        claim = row.claim(alloc_id) if row is not None and row.is_usable_by(alloc_id) else None
        if (
            row is None
            or claim is None
            or (self.record is not None and self.record.attach_index != row.attach_index)
        ):
            raise Unavailable("the servers have withdrawn the claim")
        plugin = self._plugin(row.plugin_id)
        record = await self._store(self.record or NodeMounts.of(row))
        if plugin.info.can_stage and not self._is_staged:
            await asyncio.to_thread(self._host.make, record.on_node(record.staging))
            await plugin.stage(found, row, record.staging)
            self._is_staged = True
        target = record.target(alloc_id)
        await self._set_target(alloc_id, False)
        await asyncio.to_thread(self._host.make, record.on_node(target.rpartition("/")[0]))
        await plugin.publish(found, row, claim, record.staging, target)
        if not await asyncio.to_thread(self._host.is_mounted, record.on_node(target)):
            raise GrpcError(
                "INTERNAL",
                "the plugin has reported success, but nothing is mounted on the node; a plugin in a container needs "
                "privileged = true, and the agent must be in the mount namespace of the container engine",
            )
        await self._set_target(alloc_id, True)

    async def _unmount(self, alloc_id: str) -> None:
        """Unpublish the volume for an allocation, or without one unstage it."""
        record = self.record
        assert record is not None
        plugin = self._plugin(record.plugin_id)
        if alloc_id:
            target = record.target(alloc_id)
            await self._undo(plugin.unpublish(record.external_id, target), record.on_node(target))
            targets = (
                {id_: each for id_, each in self.record.targets.items() if id_ != alloc_id}
                if self.record
                else {}
            )
            await self._note_unmount(replace(record, targets=targets))
            return
        self._is_staged = False
        if plugin.info.can_stage:
            await self._undo(
                plugin.unstage(record.external_id, record.staging), record.on_node(record.staging)
            )
        await self._note_unmount(None)

    async def _note_unmount(self, record: NodeMounts | None) -> None:
        """A full disk must not keep the volume from other nodes: the store repeats a write that fails."""
        with suppress(sqlite3.Error, Unavailable):
            await self._manager.store.put_csi_mounts("/".join(self._key), record)
        self.record = record

    async def _undo(self, call: Awaitable[None], path: str) -> None:
        try:
            await call
        except GrpcError as error:
            if error.code != "NOT_FOUND":
                raise
        if await asyncio.to_thread(self._host.is_mounted, path, or_below=True):
            raise GrpcError("INTERNAL", f"the plugin has left {self._host.root / path} mounted")
        # the parent of a target belongs to its allocation alone; that of a staging directory is shared
        await asyncio.to_thread(self._host.remove, path, 2 if "/per-alloc/" in path else 1)

    def _plugin(self, plugin_id: str) -> Plugin:
        plugin = self._manager.healthy(plugin_id, controller=False)
        if plugin is None:
            raise Unavailable(f'the plugin "{plugin_id}" is not running on this node, or is unhealthy')
        return plugin

    async def _set_target(self, alloc_id: str, is_done: bool) -> None:
        assert self.record is not None
        await self._store(replace(self.record, targets=self.record.targets | {alloc_id: is_done}))

    async def _store(self, record: NodeMounts) -> NodeMounts:
        if record != self.record:
            await self._manager.store.put_csi_mounts("/".join(self._key), record)
            self.record = record
            self._progress.notify()
        return record
