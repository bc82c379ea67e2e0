"""Runs the action of a rehearsal in one allocation of its copy."""

from collections.abc import Callable

from daemon.api.rehearsals import ActionProgress
from daemon.model.errors import EncampError
from daemon.model.job import TaskGroup
from daemon.node.runner.last_lines import readable
from daemon.node.runner.task_runner import TaskRunner
from daemon.node.services.script import OutputTail
from plugins.driver import DriverError
from plugins.signals import signal_text

#: the name of a running task -> its runner and its id. Raises: NotFound, Conflict.
FindRunning = Callable[[str], tuple[TaskRunner, str]]


async def run_action(group: TaskGroup, find_running: FindRunning, name: str) -> ActionProgress:
    """In each task that has it. The leader stops the allocation if that takes too long."""
    output = OutputTail()
    failure = ""
    for task in group.tasks:
        if not failure and any(action.name == name for action in task.actions):
            failure = await _run(find_running, task.name, name, output)
    return ActionProgress(has_ended=True, failure=failure, output=readable(output.data))


async def _run(find_running: FindRunning, task: str, name: str, output: OutputTail) -> str:
    """Returns how it has failed, or ""."""
    try:
        running, task_id = find_running(task)
        ended = await running.driver().exec(task_id, running.action(name), tty=False, io=output)
    except (DriverError, EncampError, OSError) as error:
        return str(error)
    if ended.successful:
        return ""
    return ended.error or (signal_text(ended.signal) if ended.signal else f"exit code {ended.exit_code}")
