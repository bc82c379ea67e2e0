"""Runs a script check inside its task, like `alloc exec`.

Theory: the exit code 0 passes, 1 warns, and any other fails. At the timeout the call is cancelled, and every driver
then kills the command with the processes that it has started.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import Literal

from daemon.model.errors import EncampError
from daemon.node.drivers.remote import NoInput, RemoteDriver
from daemon.node.services.probes import Probe, Result
from plugins.driver import DriverError
from plugins.signals import signal_text

#: bytes of output that are kept.
OUTPUT_MAX = 4096
#: a driver that cannot list its tasks in this time could not have run a script either.
_DRIVER_S = 2.0
#: the driver of a running task, and its id for the task. Raises: EncampError.
FindTask = Callable[[str], tuple[RemoteDriver, str]]
#: a command line with the `${...}` of the environment of a task. Raises: DriverError, EncampError.
Expand = Callable[[str, Iterable[str]], list[str]]


class OutputTail(NoInput):
    """Keeps the end of the output, where a script says why it fails."""

    data = b""

    async def output(self, stream: Literal["stdout", "stderr"], data: bytes) -> None:
        self.data = (self.data + data)[-OUTPUT_MAX:]


async def run_script(find_task: FindTask, expand: Expand, probe: Probe) -> Result:
    """Run the script once. Whatever goes wrong is a result."""
    io = OutputTail()
    try:
        driver, task_id = find_task(probe.task)
    except (DriverError, EncampError) as error:
        return Result(good=False, output=str(error))
    try:
        async with asyncio.timeout(probe.timeout_s):
            if not probe.argv:
                problem = await driver.image_health(task_id)
                is_premature = bool(problem) and not await driver.is_image_unhealthy(task_id)
                return Result(good=not problem, output=problem[-OUTPUT_MAX:], is_premature=is_premature)
            ended = await driver.exec(task_id, expand(probe.task, probe.argv), tty=False, io=io)
    except TimeoutError:
        if not await _responds(driver):
            output = f"the script cannot be run, because the driver {driver.name} does not respond"
            return Result(good=False, output=output, is_inconclusive=True, blames_driver=True)
        return Result(
            good=False, output=f"the script did not finish within {probe.timeout_s:g} s", is_inconclusive=True
        )
    except (DriverError, EncampError, OSError) as error:
        # a driver's lasting error is about the task, such as a missing command
        is_temporary = not isinstance(error, DriverError) or error.recoverable
        blames_driver = is_temporary and isinstance(error, DriverError) and not await _responds(driver)
        return Result(
            good=False, output=str(error), is_inconclusive=is_temporary, blames_driver=blames_driver
        )
    how = ended.error or (signal_text(ended.signal) if ended.signal else f"exit code {ended.exit_code}")
    text = io.data.decode(errors="replace")
    warns = ended.exit_code == 1 and not ended.error and not ended.signal
    return Result(good=ended.successful, warns=warns, output=text if text.strip() else how)


async def _responds(driver: RemoteDriver) -> bool:
    try:
        await asyncio.wait_for(driver.held(), _DRIVER_S)
    except DriverError, EncampError, OSError:
        return False
    return True
