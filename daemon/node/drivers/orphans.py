"""Ends tasks that drivers still run but that are missing in the node's local state.

Theory: the local state may be lost while tasks run, because its file was damaged and moved away, or the whole data_dir
was. These tasks would then continue without an owner, and the servers would start the same work again next to them. So
the node ends all unknown tasks before it starts anything. Their `kill_signal` and `kill_timeout` were lost with
the state, so they get the driver's default signal, and a fixed time.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence

from daemon.aio.scope import Scope
from daemon.node.drivers.remote import RemoteDriver

log = logging.getLogger("encamp.node")

#: the longest time between the signal and SIGKILL. The start of the agent waits for it.
GRACE_MAX_S = 30.0


async def destroy_orphans(
    drivers: list[RemoteDriver], is_known: Callable[[str], bool], grace_s: float
) -> None:
    """End the tasks of these drivers that the node does not know. Tasks that cannot be ended are logged. Takes a
    limited time."""
    # the drivers that share the supervisor all list its tasks, and a second signal often means "quit at once"
    holders: dict[str, list[RemoteDriver]] = {}
    for driver, held in zip(drivers, await asyncio.gather(*map(_held, drivers)), strict=True):
        for task_id in held:
            if not is_known(task_id):
                holders.setdefault(task_id, []).append(driver)
    async with Scope("orphans") as scope:
        for task_id, its_drivers in holders.items():
            scope.spawn(_end(its_drivers, task_id, min(grace_s, GRACE_MAX_S)), task_id)
        await scope.drain()


async def _held(driver: RemoteDriver) -> Sequence[str]:
    try:
        return await driver.held()
    except Exception as error:
        log.warning("driver %s cannot list its tasks: %s", driver.name, error or type(error).__name__)
        return ()


async def _end(drivers: list[RemoteDriver], task_id: str, grace_s: float) -> None:
    log.warning(
        "stopping orphaned task %s, which has %g s to end: it is running, but is not in this node's state",
        task_id,
        grace_s,
    )
    try:
        await drivers[0].stop(task_id, "", grace_s)
    except Exception as error:
        log.warning("task %s cannot be signalled, and is killed: %s", task_id, error or type(error).__name__)
    for driver in drivers:
        try:
            await driver.destroy(task_id)
        except Exception as error:
            log.error(
                "task %s could not be stopped; stop it manually: %s", task_id, error or type(error).__name__
            )
