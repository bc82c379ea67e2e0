"""Prints the output of a job that runs once, while it runs, and knows whether that was all of it."""

import sys
import time
from contextlib import suppress
from functools import partial

from daemon.api.allocs import ALLOC_LIST
from daemon.cli.connection.session import Session
from daemon.cli.logs.merged import Output, merge
from daemon.cli.terminal.console import write_raw
from daemon.model.enums import ClientStatus
from daemon.model.errors import EncampError

#: how long the rest of the output may take after the job's end.
_LAST_S = 600.0
_LAST_ATTEMPTS = 3


class LiveOutput:
    def __init__(self, session: Session, job_id: str) -> None:
        self._session = session
        self._job_id = job_id
        #: by allocation, task and kind.
        self._outputs: dict[tuple[str, str, str], Output] = {}

    @property
    def has_shown(self) -> bool:
        """False if no task has started, as after a failed build."""
        return bool(self._outputs)

    @property
    def flaw(self) -> str:
        """Why standard output does not have exactly what one run has printed; "" if it has."""
        outputs = [output for (_, _, kind), output in self._outputs.items() if kind == "stdout"]
        if len(outputs) > 1:
            return f"the command has run {len(outputs)} times, and the output has parts of each run"
        if any(output.lacks_files for output in outputs):
            return "some output is missing, because it came faster than it could be fetched; write to -output instead"
        if not all(output.log.has_ended for output in outputs):
            return "the end of the output could not be fetched; `encamp job logs` may have it"
        return ""

    def show(self, duration_s: float, *, is_last: bool) -> None:
        """Print what arrives within this time. A stream that breaks continues at the next call."""
        until_s = time.monotonic() + (_LAST_S if is_last else duration_s)
        attempts = _LAST_ATTEMPTS if is_last else 1
        for _ in range(attempts):
            with suppress(EncampError):
                merge(self._open_outputs(), until_s)
                break
        if not is_last:
            time.sleep(max(0.0, until_s - time.monotonic()))

    def _open_outputs(self) -> list[Output]:
        """Those that have more to read, and whose allocation is not lost."""
        allocs = self._session.call(ALLOC_LIST, job=self._job_id).allocations
        started = [alloc for alloc in allocs if alloc.began]
        for alloc in sorted(started, key=lambda alloc: alloc.create_index):
            for task in alloc.task_states:
                for kind in ("stdout", "stderr"):
                    if (alloc.id, task, kind) not in self._outputs:
                        write = partial(write_raw, getattr(sys, kind))
                        self._outputs[alloc.id, task, kind] = Output(
                            self._session, write, paused=True, follow=True, id=alloc.id, task=task, type=kind
                        )
        lost_ids = {alloc.id for alloc in allocs if alloc.client_status is ClientStatus.LOST}
        for (alloc_id, _, _), output in self._outputs.items():
            if alloc_id in lost_ids:
                output.pause()
            elif output.stream is None and not output.log.has_ended:
                output.resume()
        return [output for output in self._outputs.values() if output.stream is not None]
