"""The Java virtual machine of this node: where it is, where a task sees it, and what it says about itself."""

import os
import re
import shutil
from collections.abc import Mapping
from typing import Final

from plugins.exec_driver import runtime
from plugins.exec_driver.root import SYSTEM_DIRS

#: how long `java -version` may take; a busy machine needs seconds.
ANSWER_S: Final = 4.0
_VERSION: Final = re.compile(r'^\S+ version "([^"]+)"', re.MULTILINE)


def find_java() -> str:
    """Return the real path of the JVM's program; "" when there is none."""
    found = shutil.which("java")
    return os.path.realpath(found) if found else ""


def inside_task(program: str, shown: Mapping[str, str]) -> str:
    """Return where a task sees a program of the host; "" when it does not.

    `shown`: host directories and where they appear (`chroot_env`); empty: the default.
    """
    # reversed: /usr comes before the links that lead into it
    for host, inside in (shown or {path: path for path in reversed(SYSTEM_DIRS)}).items():
        top = os.path.realpath(host) + "/"
        if program.startswith(top):
            return os.path.join(inside, program[len(top) :])
    return ""


def read_version(output: str) -> dict[str, str]:
    """Return the node's attributes out of the answer to `java -version`; empty when it is no such answer. Pure."""
    found = _VERSION.search(output)
    if found is None:
        return {}
    runtime_line, vm_line, *_ = [*output[found.end() :].splitlines()[1:], "", ""]
    return {
        "driver.java": "1",
        "driver.java.version": found[1],
        "driver.java.runtime": runtime_line.strip(),
        "driver.java.vm": vm_line.strip(),
    }


async def ask_version(program: str) -> dict[str, str]:
    """Start the JVM for its version. Raises: DriverError when it does not answer in time."""
    status, output = await runtime.call([program, "-version"], ANSWER_S)
    return read_version(output) if status == 0 else {}
