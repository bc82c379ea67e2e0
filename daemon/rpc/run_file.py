"""The file in a data_dir that says how the agent's recent runs have ended. Commands read it while the agent is down.

Theory: it has a fixed size and is overwritten in place, so it can usually be written on a full disk too.
"""

import os
from pathlib import Path

import msgspec

from daemon.model.monitoring.crashes import RunRecord
from plugins.private import stored_json

_NAME = "runs.json"
_BYTES = 8192


def read_runs(data_dir: Path) -> RunRecord:
    """A file that is missing, damaged or forbidden counts as empty."""
    return stored_json(data_dir / _NAME, RunRecord) or RunRecord()


def write_runs(data_dir: Path, record: RunRecord) -> None:
    """Raises: OSError."""
    descriptor = os.open(data_dir / _NAME, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
    with open(descriptor, "wb") as file:
        file.write(msgspec.json.encode(record).ljust(_BYTES))
