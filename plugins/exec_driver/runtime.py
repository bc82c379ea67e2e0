"""The OCI runtime on this machine: finds it, calls it, and reads its errors."""

import asyncio
import json
import os
import shutil
from pathlib import Path
from typing import NamedTuple

from plugins.driver import DriverError
from plugins.waits import kill_and_wait

_RUNTIMES = ("runc", "crun")
_CALL_S = 30.0
#: where runc and crun keep the state of a container.
_STATE_FILES = ("state.json", "status")


class Runtime(NamedTuple):
    """A runtime: its program, and the directory for its state, which belongs to this agent only."""

    program: str
    state_dir: Path

    @property
    def name(self) -> str:
        """runc or crun."""
        return os.path.basename(self.program)

    def command(self, bundle: Path, *words: str) -> list[str]:
        """Return the argv of a call that writes its errors to the bundle's log."""
        log = ["--log", str(bundle / "runtime.log"), "--log-format", "json"]
        return [self.program, "--root", str(self.state_dir), *log, *words]

    def is_damaged(self, container: str) -> bool:
        """Whether a power loss has left the container's state unreadable: the runtimes do not sync it."""
        for name in _STATE_FILES:
            try:
                json.loads((self.state_dir / container / name).read_bytes())
            except ValueError:
                return True
            except OSError:
                continue
        return False


def find_program() -> str:
    """Return the path of a runtime; "" when there is none."""
    for name in _RUNTIMES:
        # the search path of a daemon often lacks the sbin directories
        found = shutil.which(name) or shutil.which(
            name, path="/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"
        )
        if found:
            return found
    return ""


async def call(argv: list[str], timeout_s: float = _CALL_S) -> tuple[int, str]:
    """Run a short command.

    Returns (exit status, its complete output). Raises: DriverError on timeout.
    """
    process = await asyncio.create_subprocess_exec(
        *argv,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        env={"PATH": os.environ.get("PATH", os.defpath), "LANG": "C.UTF-8"},
    )
    try:
        async with asyncio.timeout(timeout_s):
            output, _ = await process.communicate()
    except TimeoutError:
        raise DriverError(f"{argv[0]} did not finish within {timeout_s:g} s", recoverable=True) from None
    finally:
        await kill_and_wait(process)
    return process.returncode or 0, output.decode(errors="replace")


async def version(program: str) -> str:
    """Return the runtime's name and version, such as `runc 1.1.5`; "" when it does not run."""
    status, output = await call([program, "--version"], 5.0)
    if status != 0 or not output:
        return ""
    words = output.splitlines()[0].split()
    return f"{words[0]} {words[-1]}"


def complaint(bundle: Path) -> str:
    """Return the last error message in a bundle's runtime log."""
    found = ""
    try:
        lines = (bundle / "runtime.log").read_text(errors="replace").splitlines()
    except OSError:
        return ""
    for line in lines:
        try:
            entry = json.loads(line)
        except ValueError:
            continue
        if entry.get("level") in ("error", "fatal") or not found:
            found = str(entry.get("msg", ""))
    return found.strip()
