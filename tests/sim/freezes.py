"""The freeze of a backup on simulated machines. A task's id stands for its cgroup, and a still is a copy of rows."""

import contextlib
import os
from functools import partial
from types import SimpleNamespace
from unittest.mock import patch

from daemon.node.volumes import backups, freeze, moment
from tests.sim.process import CURRENT


class MemoryStill:
    """As daemon.node.volumes.still.Still, for a volume that is small enough to be copied whole."""

    def __init__(self, data, source, place):
        self._data = data
        self.source = source
        self.path = place

    def update(self, goes_on, *, is_frozen):
        self._data.directories[self.path] = self._data.directories[self.source]

    def seal(self):
        pass


def _set_frozen(machine, task_ids, *, is_frozen):
    for task in filter(None, map(machine.tasks.get, task_ids)):
        if task.is_frozen != is_frozen:
            machine.world.note(machine.name, "task freezes" if is_frozen else "task thaws", task)
        task.is_frozen = is_frozen


def _freeze(task_id):
    _set_frozen(CURRENT.get().machine, [task_id], is_frozen=True)
    return True


def _thaw(task_ids):
    _set_frozen(CURRENT.get().machine, task_ids, is_frozen=False)


def _is_held(task_id):
    task = CURRENT.get().machine.tasks.get(task_id)
    return task is not None and task.is_running and task.is_frozen


@contextlib.asynccontextmanager
async def _guarded(task_ids, limit_s):
    """The guard is a process of its own, so it also acts while the agent hangs, and when that dies."""
    agent = CURRENT.get()
    watched = list(task_ids)
    thaw = partial(_set_frozen, agent.machine, watched, is_frozen=False)
    agent.on_death.append(thaw)
    agent.machine.world.later(limit_s, thaw)
    try:
        yield
    finally:
        watched.clear()


def _unrecorded(*_):
    """A simulated guard does not die, so the next agent finds nothing to thaw."""
    return contextlib.nullcontext()


@contextlib.contextmanager
def freezes_in_memory(world):
    """Replaces the kernel's freezer, the guard, and the files of stills."""

    def nothing(*_):
        return None

    clock = SimpleNamespace(monotonic=world.loop.time)
    freezer = SimpleNamespace(freeze=_freeze, thaw=_thaw, is_held=_is_held)
    stills = SimpleNamespace(Still=partial(MemoryStill, world.volume_data), is_larger=nothing, remove=nothing)
    without_folders = SimpleNamespace(**vars(os) | {"makedirs": nothing})
    with (
        patch.multiple(freeze, freezer=freezer, time=clock, _guarded=_guarded, _recorded=_unrecorded),
        patch.multiple(moment, time=clock),
        patch.multiple(backups, still=stills, os=without_folders),
    ):
        yield
