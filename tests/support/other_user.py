"""Runs a function as another user, in a process that cannot become root again."""

import os
import subprocess
import sys
from importlib import import_module
from pathlib import Path

from tests import ROOT


def as_user(uid, function, *paths):
    """`function`: at the top of a test's module. A fork would copy the locks of pytest's threads."""
    command = [sys.executable, "-m", __name__, str(uid), function.__module__, function.__name__, *paths]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr


def _main(uid, module, name, *paths):
    function = getattr(import_module(module), name)
    os.setgroups([])
    os.setresgid(*[int(uid)] * 3)
    os.setresuid(*[int(uid)] * 3)
    function(*map(Path, paths))


if __name__ == "__main__":
    _main(*sys.argv[1:])
