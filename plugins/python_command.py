"""The only way to start one of encamp's modules as a process, and to find the programs that come with encamp."""

import os
import sys
lazy import shutil


def python_command(module: str, *arguments: str, site_packages: bool = True) -> list[str]:
    """The command line. With -P, no file in the working directory can take the place of a module."""
    inherited = ("-s",) if sys.flags.no_user_site else ()
    return [sys.executable, "-P", *(inherited if site_packages else ("-S", "-s")), "-m", module, *arguments]


def find_program(name: str) -> str | None:
    """The path of a program beside this Python, where the self-contained file has its own, or else in the PATH."""
    return shutil.which(name, path=os.path.dirname(sys.executable)) or shutil.which(name)
