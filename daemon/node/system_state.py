"""Asks systemd whether the machine is up or shutting down."""

import subprocess
from pathlib import Path


def system_state() -> str:
    """A word of `systemctl is-system-running`, or "" if it is not known. Blocking."""
    if not Path("/run/systemd/system").is_dir():
        return ""
    try:
        said = subprocess.run(["systemctl", "is-system-running"], capture_output=True, timeout=2, check=False)
    except OSError, subprocess.TimeoutExpired:
        return ""
    return said.stdout.decode(errors="replace").strip()
