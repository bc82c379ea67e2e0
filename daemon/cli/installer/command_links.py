"""Where the installer links the command, so that both `encamp` and `sudo encamp` find it."""

import os
import subprocess
from contextlib import suppress
from pathlib import Path

USUAL, FOR_SUDO = Path("/usr/local/bin/encamp"), Path("/usr/bin/encamp")
_SUDO_S = 15


def wanted() -> list[Path]:
    """On RHEL and its relatives, the `secure_path` of sudo lacks /usr/local/bin."""
    return [USUAL] if USUAL.parent in map(Path, _path_of_sudo().split(os.pathsep)) else [USUAL, FOR_SUDO]


def _path_of_sudo() -> str:
    """Without a working sudo, the PATH of this process."""
    with suppress(OSError, subprocess.SubprocessError):
        words = ["sudo", "-n", "printenv", "PATH"]
        return subprocess.run(
            words, capture_output=True, text=True, check=True, timeout=_SUDO_S
        ).stdout.strip()
    return os.environ.get("PATH", "")
