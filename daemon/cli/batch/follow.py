"""Follows a batch job to its end: shows its progress, and writes its results into a folder."""

import hashlib
import os
import shlex
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from itertools import batched
from typing import Any

from daemon.api.batch import BATCH_STATUS, RESULT_READ, BatchStatus, ResultStub
from daemon.api.operation import Operation
from daemon.cli.batch.live_output import LiveOutput
from daemon.cli.connection.session import Session
from daemon.cli.outage import OUTAGE, insist
from daemon.cli.terminal.meter import Meter
from daemon.cli.terminal.text import clean
from daemon.cli.views import batch as views
from daemon.folders import FolderError
from daemon.folders.results import Origin, OutputFolder
from daemon.model.errors import DeadlineExceeded, EncampError, InvalidInput, PeerFault, Unavailable
from daemon.rpc.pieces import READ_BYTES, unpack
from plugins.pace import Pace

FAILED = 2
_INTERRUPTED = 130
_POLL_S = 0.25
#: how long the cluster may be out of reach, as while a laptop changes its network.
_PATIENCE_S = 900.0
_IDLE_S = 3.0
_IN_MEMORY_BYTES = 8 << 20
#: requests that share a round trip: for results of at most that size, and for the pieces of a larger one.
_SMALL_AT_ONCE, _SMALL_BYTES, _PIECES_AT_ONCE = 128, 64 << 10, 8


class BatchFollower:
    """One run of a command."""

    def __init__(
        self, session: Session, job_id: str, output: str = "", *, shows_output: bool = False
    ) -> None:
        """`output`: "" is the job's own output folder. `shows_output`: print what its tasks print."""
        self._session = session
        self._job_id = job_id
        self._output = output
        self._live = LiveOutput(session, job_id) if shows_output else None
        self._folder: OutputFolder | None = None
        self._received: set[str] = set()
        self._lost: list[str] = []
        self._said: set[object] = set()
        self._meter = Meter()
        self._idle_since_s = time.monotonic()

    def run(self, *, waits: bool = True, as_json: bool = False) -> int:
        """Returns the exit code."""
        resume = f"`encamp batch results {shlex.quote(self._job_id)}`"
        try:
            with self._meter:
                self._follow(waits=waits)
            status = self._call(BATCH_STATUS, id=self._job_id, failures=True)
        except KeyboardInterrupt:
            cancel = f"`encamp batch cancel {shlex.quote(self._job_id)}`"
            self._session.console.note(
                f"The job continues; {resume} follows it again, and {cancel} stops it."
            )
            return _INTERRUPTED
        except (Unavailable, DeadlineExceeded) as error:
            raise Unavailable(f"{error.message}. The job continues; {resume} follows it again") from None
        quotes = self._live is None or not self._live.has_shown
        report = views.outcome(status, self._folder, self._output, quotes=quotes)
        if self._live is None:
            self._session.show(status, report, as_json=as_json)
        else:
            # standard output is the program's
            self._session.console.note("\n".join(report))
        self._say_where_output_is(status)
        if self._folder is not None:
            for conflict in self._folder.conflicts:
                self._session.console.warn(clean(str(conflict)))
        if self._lost:
            raise Unavailable("\n".join([*self._lost[:10], f"{resume} tries again"]))
        if self._live is not None and self._live.flaw:
            # in a file or a pipe, it would pass for the result
            if status.succeeded and not sys.stdout.isatty():
                raise EncampError(self._live.flaw)
            self._session.console.warn(self._live.flaw)
        return 0 if status.succeeded == status.total else FAILED

    def _say_where_output_is(self, status: BatchStatus) -> None:
        if status.succeeded and status.output and not self._received:
            self._session.console.warn(
                clean(f"no file has arrived, because nothing was written to {status.output}")
            )
        elif status.succeeded and not status.output and self._live is None:
            self._session.console.note(
                clean(f"`encamp job logs -all {shlex.quote(self._job_id)}` shows the output.")
            )

    def _follow(self, *, waits: bool) -> None:
        pace = Pace()
        cursor = 0
        while True:
            status = self._call(BATCH_STATUS, id=self._job_id, results_after=cursor)
            cursor = status.cursor
            self._say_news(status)
            for results in batched(status.results, _SMALL_AT_ONCE, strict=False):
                self._receive_all(results, status.output)
                self._show(status, pace)
            self._show(status, pace)
            if self._live is not None:
                self._live.show(_POLL_S, is_last=status.is_over)
            if status.is_over or not waits:
                return
            if self._live is None:
                time.sleep(_POLL_S)

    def _show(self, status: BatchStatus, pace: Pace) -> None:
        if self._live is None:
            left_s = pace.seconds_left(status.succeeded + status.failed, status.total, time.monotonic())
            self._meter.show(views.progress_line(status, left_s))

    def _say_news(self, status: BatchStatus) -> None:
        if not status.waits or status.is_over:
            self._idle_since_s = time.monotonic()
        # between two inputs, the room of the first may not be free yet
        elif time.monotonic() - self._idle_since_s > _IDLE_S:
            self._say_once("waits", ["Nothing runs, because:", *(f"  {line}" for line in status.waits)])
        # if no input starts anywhere, the end of the job says it once
        if status.succeeded:
            for failure in status.failed_starts:
                self._say_once(failure.node_name, views.avoided_node(failure))

    def _say_once(self, subject: object, lines: list[str]) -> None:
        if subject not in self._said:
            self._said.add(subject)
            self._say(lines)

    def _say(self, lines: list[str]) -> None:
        self._meter.clear()
        self._session.console.note("\n".join(map(clean, lines)))

    def _receive_all(self, results: Sequence[ResultStub], jobs_output: str) -> None:
        with self._session.reading():
            for result in results:
                if result.size_bytes <= _SMALL_BYTES and result.alloc_id not in self._received:
                    self._ask_ahead(id=result.alloc_id)
            for result in results:
                self._receive(result, jobs_output)

    def _ask_ahead(self, **fields: Any) -> None:
        """The call that needs the piece waits for the end of an outage."""
        with suppress(*OUTAGE):
            self._session.begin(RESULT_READ, **fields)

    def _pieces(self, result: ResultStub, *, is_suspect: bool) -> Iterator[bytes]:
        fields = {"id": result.alloc_id, "is_suspect": is_suspect}
        for offsets in batched(range(0, result.size_bytes, READ_BYTES), _PIECES_AT_ONCE, strict=False):
            with self._session.reading():
                for offset in offsets:
                    self._ask_ahead(offset=offset, **fields)
                answers = [self._call(RESULT_READ, offset=offset, **fields) for offset in offsets]
            yield from (unpack(answer.data, READ_BYTES) for answer in answers)

    def _receive(self, result: ResultStub, jobs_output: str) -> None:
        """A result that cannot be had does not keep the others from arriving."""
        if result.alloc_id in self._received:
            return
        self._received.add(result.alloc_id)
        if self._folder is None:
            self._output = self._output or jobs_output
            self._folder = OutputFolder(self._output)
        try:
            with self._downloaded(result) as archive:
                self._folder.add(Origin(result.number, result.input), archive)
        except Unavailable, DeadlineExceeded:
            raise
        except (FolderError, EncampError, OSError) as error:
            self._lost.append(
                clean(f"the result of {result.input or self._job_id!r} was not written: {error}")
            )

    def _downloaded(self, result: ResultStub) -> tempfile.SpooledTemporaryFile[bytes]:
        """After wrong bytes, the server replaces its copy. Raises: EncampError, OSError."""
        # /tmp may be in memory, and the output folder needs the room anyway
        os.makedirs(self._output, exist_ok=True)
        for is_suspect in (False, True):
            with ExitStack() as on_failure:
                archive = on_failure.enter_context(
                    tempfile.SpooledTemporaryFile(_IN_MEMORY_BYTES, dir=self._output)
                )
                hasher = hashlib.sha256()
                for content in self._pieces(result, is_suspect=is_suspect):
                    hasher.update(content)
                    archive.write(content)
                if f"sha256:{hasher.hexdigest()}" == result.digest:
                    archive.seek(0)
                    on_failure.pop_all()
                    return archive
        raise InvalidInput("the servers have only a damaged copy")

    def _call[A](self, operation: Operation[Any, A], **fields: Any) -> A:
        def report(error: EncampError) -> None:
            self._say([f"The cluster is out of reach ({error.message}); the job continues."])

        ask = partial(self._session.call, operation, **fields)
        return insist(ask, _PATIENCE_S, errors=(*OUTAGE, PeerFault), on_outage=report)
