"""Prints the output of a job that runs once, while it runs, and knows whether that was all of it."""

import sys
import time
from contextlib import suppress
from dataclasses import dataclass

from daemon.api.alloc_files import FS_LOGS, FileFrame
from daemon.api.allocs import ALLOC_LIST
from daemon.cli.connection.node_stream import NodeStream
from daemon.cli.connection.session import Session
from daemon.cli.logs.pump import Source, pump
from daemon.cli.terminal.console import write_raw
from daemon.model.base import decode
from daemon.model.enums import ClientStatus
from daemon.model.errors import EncampError

#: how long the rest of the output may take after the job's end.
_LAST_S = 600.0
_LAST_ATTEMPTS = 3


@dataclass
class _Log:
    """One stream of a task, and how far it was printed."""

    alloc_id: str
    task: str
    kind: str
    file: str = ""
    offset: int = 0
    source: Source | None = None
    has_ended: bool = False
    has_gap: bool = False

    def show(self, data: bytes) -> None:
        if not data:
            return
        frame = decode(data, FileFrame)
        if frame.file_event:
            self.has_gap = True
            return
        next_number = _number_of(self.file) + 1 if self.file else 0
        if _number_of(frame.file) > next_number:
            self.has_gap = True
        self.file, self.offset = frame.file, frame.offset
        write_raw(getattr(sys, self.kind), frame.data)

    def finish(self) -> None:
        self.has_ended = True


def _number_of(log_file: str) -> int:
    return int(log_file.rpartition(".")[2])


class LiveOutput:
    def __init__(self, session: Session, job_id: str) -> None:
        self._session = session
        self._job_id = job_id
        self._logs: dict[tuple[str, str, str], _Log] = {}
        self._sources: list[Source] = []

    @property
    def has_shown(self) -> bool:
        """False if no task has started, as after a failed build."""
        return bool(self._logs)

    @property
    def flaw(self) -> str:
        """Why standard output does not have exactly what one run has printed; "" if it has."""
        outputs = [log for log in self._logs.values() if log.kind == "stdout"]
        if len(outputs) > 1:
            return f"the command has run {len(outputs)} times, and the output has parts of each run"
        if any(log.has_gap for log in outputs):
            return "some output is missing, because it came faster than it could be fetched; write to -output instead"
        if not all(log.has_ended for log in outputs):
            return "the end of the output could not be fetched; `encamp job logs` may have it"
        return ""

    def show(self, duration_s: float, *, is_last: bool) -> None:
        """Print what arrives within this time. A stream that breaks continues at the next call."""
        until_s = time.monotonic() + (_LAST_S if is_last else duration_s)
        attempts = _LAST_ATTEMPTS if is_last else 1
        for _ in range(attempts):
            with suppress(EncampError):
                self._open_streams()
                pump(self._sources, until_s)
                break
        if not is_last:
            time.sleep(max(0.0, until_s - time.monotonic()))

    def _open_streams(self) -> None:
        allocs = self._session.call(ALLOC_LIST, job=self._job_id).allocations
        started = [alloc for alloc in allocs if alloc.began]
        for alloc in sorted(started, key=lambda alloc: alloc.create_index):
            for task in alloc.task_states:
                for kind in ("stdout", "stderr"):
                    self._logs.setdefault((alloc.id, task, kind), _Log(alloc.id, task, kind))
        lost_ids = {alloc.id for alloc in allocs if alloc.client_status is ClientStatus.LOST}
        for log in self._logs.values():
            source = next((source for source in self._sources if source is log.source), None)
            if log.alloc_id not in lost_ids and source is None and not log.has_ended:
                self._open(log)
            elif log.alloc_id in lost_ids and source is not None:
                self._sources.remove(source)
                source.stream.__exit__(None, None, None)

    def _open(self, log: _Log) -> None:
        place = {
            "id": log.alloc_id,
            "task": log.task,
            "type": log.kind,
            "file": log.file,
            "offset": log.offset,
        }
        stream = NodeStream(self._session, FS_LOGS, follow=True, framed=True, **place)
        log.source = Source(stream, show=log.show, finish=log.finish)
        self._sources.append(log.source)
