"""Stops a task for a pause, without killing it while it is saving its data.

Theory: nobody has asked for this restart, so it must not cost data. But a program that ignores its signal must not be
down for minutes either. Its use of the processor tells the two apart.
"""

import asyncio
import logging

from daemon.aio.futures import first
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError
from daemon.node.drivers.remote import RemoteDriver
from plugins.driver import DriverError

log = logging.getLogger("encamp.node")

#: a task that uses less than this share of a core is idle.
_IDLE_SHARE = 0.001


async def stop_patiently(
    driver: RemoteDriver, task_id: str, signal: str, idle_s: float, limit_s: float
) -> None:
    """Kill the task when it has been idle for `idle_s`, or after `limit_s`. Raises what `RemoteDriver.stop` does."""

    async def kill_when_idle() -> None:
        await _await_idle(driver, task_id, idle_s)
        await driver.stop(task_id, "SIGKILL", 0)

    await first(driver.stop(task_id, signal, limit_s), kill_when_idle())


async def _await_idle(driver: RemoteDriver, task_id: str, idle_s: float) -> None:
    before_ns = await _cpu_ns(driver, task_id)
    while True:
        await asyncio.sleep(idle_s)
        after_ns = await _cpu_ns(driver, task_id)
        if before_ns is not None and after_ns is not None:
            # the sum may fall when a child process ends
            used_s = abs(after_ns - before_ns) / NS_PER_S
            if used_s <= _IDLE_SHARE * idle_s:
                return
        before_ns = after_ns


async def _cpu_ns(driver: RemoteDriver, task_id: str) -> int | None:
    """The processor time that the task has used.

    None if the driver cannot say it now, which is no reason to kill. 0 if it never can, so the task counts as idle.
    """
    try:
        return (await driver.stats(task_id)).cpu_total_ns
    except DriverError as error:
        return None if error.recoverable else 0
    except EncampError, TimeoutError:
        return None
    except Exception:  # a fault of a driver must not keep the task from stopping
        log.exception("cannot read the usage of task %s", task_id)
        return 0
