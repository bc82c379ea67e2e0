"""The files that templates write, in the memory of their machine. Like a task's secrets, they survive no boot."""

from __future__ import annotations

from unittest.mock import patch

from daemon.node.templates import files
from tests.sim.process import CURRENT

_DIGESTS = "private/digests"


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


def templates_in_memory():
    return patch.multiple(
        files,
        write_file=_write_file,
        exists=_exists,
        read_digests=_read_digests,
        write_digests=_write_digests,
    )
