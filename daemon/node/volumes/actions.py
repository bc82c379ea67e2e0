"""Runs the action that the `before` of a backup block names."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress

from daemon.aio.threads import in_thread
from daemon.model.errors import Conflict
from daemon.model.storage.volume import DynamicVolume
from daemon.node.services.script import OutputTail
from daemon.node.volumes.site import Site
from plugins.folder import Folder
from plugins.signals import signal_text

ACTION_S = 6 * 3600.0
_ACTION_LOG = "backup-action.log"


async def run_action(site: Site, volumes: Sequence[DynamicVolume], name: str) -> None:
    """Run the action in each task that has it, and whose group uses one of the volumes.

    Raises: Conflict, DriverError.
    """
    if site.config.client.disable_remote_exec:
        raise Conflict(
            "`before` cannot run, because the agent has client.disable_remote_exec; use stop_tasks"
        )
    tasks = [
        (runner, task.name)
        for runner in site.users_of(volumes)
        for task in runner.placed.group.tasks
        if not runner.is_leaving and any(action.name == name for action in task.actions)
    ]
    if not tasks:
        raise Conflict(f'no running task that uses the volume has the action "{name}"')
    for runner, task in tasks:
        running, task_id = runner.running(task)
        output = OutputTail()
        try:
            async with asyncio.timeout(ACTION_S):
                ended = await running.driver().exec(task_id, running.action(name), tty=False, io=output)
        except TimeoutError:
            raise Conflict(f'the action "{name}" did not finish within {ACTION_S / 3600:g} hours') from None
        if not ended.successful:
            # not in the error, because the readers of a volume may not be allowed to see logs
            with suppress(OSError), Folder.at(runner.layout.root) as root, root.folder("alloc") as shared:
                await in_thread(shared.write, _ACTION_LOG, output.data)
            if ended.error:
                how = ended.error
            elif ended.signal:
                how = signal_text(ended.signal)
            else:
                how = f"exit code {ended.exit_code}"
            raise Conflict(
                f'the action "{name}" failed with {how}; `encamp alloc fs {runner.placed.alloc.id[:8]} '
                f"alloc/{_ACTION_LOG}` shows its last output"
            )
