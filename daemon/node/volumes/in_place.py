"""Drives the swap of a restore in place for one node: begins it, and then keeps or undoes it as the servers say."""

import logging
import os
from collections.abc import Collection

from daemon.aio.threads import in_thread
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.storage.volume import DynamicVolume, VolumeKind
from daemon.node.volumes.plugins import VolumePlugins
lazy from daemon.node.volumes import swap

log = logging.getLogger("encamp.volumes")


class InPlace:
    """Imports the swap itself only if there is one."""

    def __init__(self, plugins: VolumePlugins) -> None:
        self._plugins = plugins

    async def swap(
        self, volume: DynamicVolume, copy: str, written: Collection[str], *, is_trial: bool
    ) -> tuple[str, ...]:
        """Swap the files, or only check that this is possible. Returns warnings. Raises: Conflict, OSError."""
        assert volume.operation is not None
        file = self._plugins.journal_of(volume)
        journal = await in_thread(swap.read, file)
        if journal is None:
            is_project = volume.kind is VolumeKind.FOLDER
            journal = await in_thread(
                swap.plan, volume.operation.id, volume.host_path, copy, written, is_project=is_project
            )
        elif journal.operation_id != volume.operation.id:
            raise Conflict(
                f"an earlier restore is not undone yet; see `encamp volume status {volume.id[:8]}`"
            )
        if not is_trial:
            await in_thread(swap.perform, journal, file)
        return journal.warnings

    async def settle(self, volume: DynamicVolume, ongoing_id: str) -> str:
        """Keep or undo a swap, unless its operation is still under way. Returns why that has failed, or ""."""
        if volume.plugin_id:
            return ""
        file = self._plugins.journal_of(volume)
        if not await in_thread(os.path.exists, file):
            return ""
        try:
            journal = await in_thread(swap.read, file)
            if journal is None or journal.operation_id == ongoing_id:
                return ""
            has_succeeded = journal.operation_id == volume.restored_in_place
            await in_thread(swap.finish if has_succeeded else swap.undo, journal, file)
        except (OSError, ValueError, InvalidInput) as error:
            log.warning("the restore of volume %s is neither finished nor undone: %s", volume.name, error)
            return (
                f"a restore in place is neither finished nor undone: {error}; is the disk mounted? If it is lost, "
                f"delete {file}, and restore again"
            )
        return ""

    async def needs(self, copy: str) -> bool:
        """Whether a swap may have to get files back from this directory. Raises: OSError."""
        files = await in_thread(self._plugins.journals)
        if not files:
            return False
        try:
            return await in_thread(swap.is_needed, copy, files)
        except InvalidInput:
            return True
