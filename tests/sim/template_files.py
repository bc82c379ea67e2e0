"""The files that templates write, in the memory of their machine. Like a task's secrets, they survive no boot."""

from contextlib import contextmanager
from importlib import import_module
from unittest.mock import patch

from daemon.node.disk import memory
from daemon.node.templates import files
from tests.sim.process import CURRENT

_DIGESTS = "private/digests"
_DELIVERED = "private/delivered"


def _directory(layout, task):
    return CURRENT.get().machine.task_files.setdefault((layout.root, task), {})


def _write_file(layout, task, path, text, template, owner):
    _directory(layout, task)[path] = text


def _exists(layout, task, path):
    return path in _directory(layout, task)


def _read_digests(layout, task):
    return dict(_directory(layout, task).get(_DIGESTS, {}))


def _write_digests(layout, task, digests):
    _directory(layout, task)[_DIGESTS] = dict(digests)


def _read_memory(layout, task):
    if _DELIVERED not in _directory(layout, task):
        raise FileNotFoundError(_DELIVERED)
    return _directory(layout, task)[_DELIVERED]


def _write_memory(layout, task, data):
    _directory(layout, task)[_DELIVERED] = data


@contextmanager
def templates_in_memory():
    # it binds one of these names, and would keep the replacement if a simulation were the first to load it
    import_module("daemon.node.runner.hooks.identity")
    with (
        patch.multiple(memory, read=_read_memory, write=_write_memory),
        patch.multiple(
            files,
            write_file=_write_file,
            exists=_exists,
            read_digests=_read_digests,
            write_digests=_write_digests,
        ),
    ):
        yield
