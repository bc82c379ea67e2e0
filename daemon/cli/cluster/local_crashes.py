"""Finds out whether the agent on this machine is down because it keeps crashing."""

import os
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from daemon.model.errors import EncampError
from daemon.model.monitoring.crashes import Crashes
from daemon.rpc.address import default_socket
from daemon.rpc.run_file import read_runs
lazy from daemon.config.load import load_config

_SERVICE_CONFIG = Path("/etc/encamp")


def local_crashes(address: str) -> Crashes:
    """Empty, unless they are a loop. `address`: the one that the command was given, or ""."""
    records = (read_runs(data_dir).crashes for data_dir in _data_dirs(address))
    return next((crashes for crashes in records if crashes.looping_for_ns(time.time_ns())), Crashes())


def _data_dirs(address: str) -> Iterator[Path]:
    """An agent's socket lies in its data_dir, and the well-known link to it outlasts a crash."""
    if address.startswith("ipc://"):
        yield Path(address.removeprefix("ipc://")).resolve().parent
    elif not address:
        yield Path(default_socket(os.environ)).resolve().parent
        # systemd removes that link when the service ends
        with suppress(EncampError, OSError):
            if data_dir := load_config([_SERVICE_CONFIG]).data_dir:
                yield Path(data_dir)
