"""Ends tasks that drivers still run but that are missing in the node's local state.

Theory: the local state may be lost while tasks run, because its file was damaged and moved away, or the whole data_dir
was. These tasks would then continue without an owner, and the servers would start the same work again next to them. So
the node ends all unknown tasks before it starts anything.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from daemon.aio.scope import Scope
from daemon.node.drivers.remote import RemoteDriver

log = logging.getLogger("encamp.node")


async def destroy_orphans(drivers: list[RemoteDriver], is_known: Callable[[str], bool]) -> None:
    """End the tasks of these drivers that the node does not know. Tasks that cannot be ended are logged. Takes a
    limited time."""
    async with Scope("orphans") as scope:
        for driver in drivers:
            scope.spawn(_scan(driver, is_known, scope), driver.name)
        await scope.drain()


async def _scan(driver: RemoteDriver, is_known: Callable[[str], bool], scope: Scope) -> None:
    try:
        held = await driver.held()
    except Exception as error:
        log.warning("driver %s cannot list its tasks: %s", driver.name, error or type(error).__name__)
        return
    for task_id in held:
        if not is_known(task_id):
            scope.spawn(_destroy(driver, task_id), task_id)


async def _destroy(driver: RemoteDriver, task_id: str) -> None:
    log.warning(
        "stopping orphaned task %s of driver %s: it is running, but is not in this node's state",
        task_id,
        driver.name,
    )
    try:
        await driver.destroy(task_id)
    except Exception as error:
        log.error(
            "task %s could not be stopped; stop it manually: %s", task_id, error or type(error).__name__
        )
