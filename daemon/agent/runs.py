"""Records the start and the end of the agent's run, so that the next one can tell whether the agent keeps crashing."""

import logging
import time
from pathlib import Path

from daemon.model.monitoring.crashes import Crashes, RunRecord
from daemon.node.identity import boot_id
from daemon.rpc.run_file import read_runs, write_runs

log = logging.getLogger("encamp.agent")


class Runs:
    """Only the agent that has locked the data_dir calls `begin`. Without that call, nothing is written."""

    def __init__(self, data_dir: Path) -> None:
        self._data_dir = data_dir
        self._record = RunRecord()
        self.has_failed = False

    @property
    def crashes(self) -> Crashes:
        return self._record.crashes

    def begin(self) -> None:
        self._store(read_runs(self._data_dir).started(time.time_ns(), boot_id()))

    def end(self, error: str = "") -> None:
        """`error`: "" for an orderly stop. Only the first call counts."""
        if self._record.running_in_boot is None:
            return
        self.has_failed = bool(error)
        # a file name that is not UTF-8 cannot be encoded
        error = error.encode(errors="replace").decode()
        self._store(self._record.failed(time.time_ns(), error) if error else self._record.stopped())

    def _store(self, record: RunRecord) -> None:
        self._record = record
        try:
            write_runs(self._data_dir, record)
        except OSError as error:
            log.warning("the record of the agent's crashes cannot be written: %s", error)
