"""Finds the program for a job file's `command`, and the number of a named signal."""

import os
import signal
import stat

from plugins.common import DriverError

DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def _is_program(path: str) -> bool:
    try:
        info = os.stat(path)
    except OSError:
        return False
    return stat.S_ISREG(info.st_mode) and bool(info.st_mode & 0o111)


def find_program(command: str, task_dir: str, path: str) -> str:
    """Return the absolute path of a command on the host.

    An absolute path stays unchanged. Other commands are searched for in the task's `local` directory, in the task
    directory and in the search path. Raises: DriverError with the places that were searched.
    """
    if os.path.isabs(command):
        if _is_program(command):
            return command
        if os.path.isfile(command):
            raise not_executable(command)
        why = "it is not a file" if os.path.exists(command) else "there is no such file"
        raise DriverError(f"command not found: {command!r}: {why}")
    places = [os.path.join(task_dir, "local"), task_dir]
    if "/" not in command:
        places += [place for place in path.split(":") if place]
    candidates = [os.path.join(place, command) for place in places]
    for candidate in candidates:
        if _is_program(candidate):
            return candidate
    for candidate in candidates:
        if os.path.isfile(candidate):
            raise not_executable(candidate)
    raise DriverError(f"command not found: looked for an executable {command!r} in {', '.join(places)}")


def not_executable(path: str) -> DriverError:
    """Return the error for a command whose file exists, but is not executable."""
    return DriverError(
        f"{path!r} is not an executable file: set its x bit (chmod +x), or give its interpreter as the command"
    )


def signal_number(name: str) -> int:
    """Return the number of a signal, such as `SIGHUP` or `HUP`. Raises: DriverError for an unknown name."""
    full = name.upper() if name.upper().startswith("SIG") else f"SIG{name.upper()}"
    try:
        return signal.Signals[full].value
    except KeyError:
        raise DriverError(f"unknown signal {name!r} (expected a name such as SIGTERM)") from None
