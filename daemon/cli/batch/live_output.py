"""Prints the output of a job that runs once, while it runs."""

from __future__ import annotations

import sys
import time
from functools import partial

from daemon.api.alloc_files import FS_LOGS
from daemon.api.allocs import ALLOC_LIST
from daemon.cli.console import write_raw
from daemon.cli.logs.pump import Source, pump
from daemon.cli.node_stream import NodeStream
from daemon.cli.session import Session
from daemon.model.alloc import Allocation
from daemon.model.errors import EncampError

#: how long the rest of the output may take after the job's end.
_LAST_S = 60.0


class LiveOutput:
    def __init__(self, session: Session, job_id: str) -> None:
        self._session = session
        self._job_id = job_id
        self._shown: set[str] = set()
        self._sources: list[Source] = []

    @property
    def has_shown(self) -> bool:
        """False if no task has started, as after a failed build."""
        return bool(self._shown)

    def show(self, duration_s: float, *, is_last: bool) -> None:
        """Print what arrives within this time. The job's outcome does not depend on that."""
        until_s = time.monotonic() + duration_s
        try:
            for alloc in self._session.call(ALLOC_LIST, job=self._job_id).allocations:
                if alloc.id not in self._shown and alloc.began:
                    self._open(alloc)
            pump(self._sources, time.monotonic() + _LAST_S if is_last else until_s)
        except EncampError as error:
            self._session.console.note(
                f"Some output is missing here ({error.message}); `encamp job logs` has it."
            )
        if not is_last:
            time.sleep(max(0.0, until_s - time.monotonic()))

    def _open(self, alloc: Allocation) -> None:
        self._shown.add(alloc.id)
        for task in alloc.task_states:
            for kind, file in (("stdout", sys.stdout), ("stderr", sys.stderr)):
                stream = NodeStream(self._session, FS_LOGS, follow=True, id=alloc.id, task=task, type=kind)
                self._sources.append(Source(stream, show=partial(write_raw, file)))
