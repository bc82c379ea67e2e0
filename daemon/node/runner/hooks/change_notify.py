"""Notifies a running task of changed files, by a signal or a script. Failures become task events."""

import asyncio
from collections.abc import Iterable

from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError
from daemon.model.template import Template
from daemon.node.drivers.remote import NoInput
from daemon.node.runner import inputs as i
from daemon.node.runner import task_events
from daemon.node.runner.hooks.base import Running, TaskContext
from plugins.driver import DriverError


async def send_signal(context: TaskContext, running: Running, signal: str, why: str) -> None:
    """Send a signal to the task; by default SIGHUP."""
    name = signal.upper() or "SIGHUP"
    try:
        await running.driver.signal(running.task_id, name)
    except (DriverError, TimeoutError, EncampError) as error:
        context.note(f"The task was not notified of its changed files: {name} was not sent: {error}")
    else:
        context.emit(task_events.signaling(context.deps.now_ns(), name, why))


async def run_scripts(context: TaskContext, running: Running, templates: Iterable[Template]) -> None:
    """Run the change scripts of these templates inside the task, each once."""
    scripts = [template.change_script for template in templates if template.change_script is not None]
    for script in dict.fromkeys(scripts):
        argv = [script.command, *script.args]
        why = ""
        try:
            async with asyncio.timeout(script.timeout_ns / NS_PER_S):
                result = await running.driver.exec(running.task_id, argv, tty=False, io=NoInput())
            if not result.successful:
                why = result.error or f"exit code {result.exit_code}"
        except TimeoutError:
            why = f"it took longer than {script.timeout_ns / NS_PER_S:g} s"
        except (DriverError, EncampError) as error:
            why = str(error)
        outcome = f"The script {script.command} has " + (f"failed: {why}" if why else "run")
        context.note(outcome)
        if why and script.fail_on_error:
            context.post(i.CheckFailed(task=context.name, reason=outcome))
