"""Makes the output of a completed task durable, because the task does not run again after a power loss."""

import asyncio
from pathlib import Path

from daemon.model.storage.volume import source_of
from daemon.model.tasks import EventType
from daemon.node.runner.hooks.base import TaskContext
from plugins.driver import DriverError

_FLUSH_TIMEOUT_S = 120.0


async def flush_output(context: TaskContext) -> None:
    """Flush the task's files, logs and volumes. A failure becomes an event of the task."""
    try:
        async with asyncio.timeout(_FLUSH_TIMEOUT_S):
            await context.deps.flusher.flush(context.deps.alloc_dir)
            for path in await _writable_volumes(context):
                await context.deps.flusher.flush(Path(path))
    except (OSError, DriverError) as error:
        why = str(error) or f"the disk did not finish within {_FLUSH_TIMEOUT_S:.0f} s"
        context.note(
            f"The task's files could not be flushed to the disk, and may not survive a power loss: {why}",
            EventType.TASK_SETUP,
        )


async def _writable_volumes(context: TaskContext) -> list[str]:
    """The paths of the task's writable volumes, looked up again since an earlier agent may have started it."""
    placed = context.placed()
    deps = context.deps
    alloc = placed.alloc
    paths = []
    for mount in context.task.volume_mounts:
        request = placed.group.volumes[mount.volume]
        if mount.read_only or request.read_only:
            continue
        source = source_of(request, alloc.index)
        if request.type == "csi" and source in alloc.allocated_resources.shared.csi_volumes:
            mounter = deps.csi.mounter((alloc.namespace, source))
            paths.append(await mounter.mount(alloc.id, lambda _awaited: None))
            continue
        host_volumes = {**await deps.volumes.of(alloc, placed.group), **deps.view().host_volumes}
        if source in host_volumes:
            paths.append(host_volumes[source].path)
    return paths
