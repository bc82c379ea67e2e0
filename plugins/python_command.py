"""The only way to start one of encamp's modules as a process."""

from __future__ import annotations

import sys


def python_command(module: str, *arguments: str, site_packages: bool = True) -> list[str]:
    """The command line. With -P, no file in the working directory can take the place of a module."""
    return [sys.executable, "-P", *(() if site_packages else ("-S", "-s")), "-m", module, *arguments]
