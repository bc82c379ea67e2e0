"""`encamp job logs`: the output of all tasks of a job, merged."""

from __future__ import annotations

import re
import shlex
import sys
import time
from contextlib import suppress
from typing import Any

import click

from daemon.api.allocs import ALLOC_LIST
from daemon.api.jobs import JOB_GET
from daemon.cli import alloc_choice, complete, resolve
from daemon.cli.commands.alloc_logs import since_option, timestamps_option
from daemon.cli.framework import command, option
from daemon.cli.merged_logs import Output, merge
from daemon.cli.session import Session
from daemon.cli.text import paint
from daemon.cli.with_session import with_session
from daemon.model.alloc import Allocation
from daemon.model.errors import DeadlineExceeded, EncampError, InvalidInput, NotFound, Unavailable
from daemon.model.job import Job

#: streams that are open at the same time; a connection over HTTP allows 256 calls. More outputs take turns.
STREAMS_MAX = 200
LOOK_AGAIN_S = 2.0
#: of the tasks, in turn. Yellow is for stderr.
_COLORS = ("cyan", "green", "magenta", "blue")


@command("logs", example="encamp job logs -f web\nencamp job logs -n 100 -grep 'ERROR|WARN' web")
@click.argument("job", shell_complete=complete.jobs)
@option("-f", "follow", is_flag=True, help="Continue to print new output, also of new allocations.")
@option(
    "-n", "lines", type=click.IntRange(min=0), default=None, help="Print only the last N lines of each task."
)
@option("-stdout", is_flag=True, help="Print only standard output.")
@option("-stderr", is_flag=True, help="Print only standard error.")
@option("-grep", default="", metavar="REGEX", help="Print only lines that match this regular expression.")
@option("-group", default="", help="Print only output of this group.")
@option("-task", default="", help="Print only output of this task.")
@option("-all", "everything", is_flag=True, help="Include terminated allocations.")
@timestamps_option
@since_option
@with_session
def logs(session: Session, /, job: str, **wishes: Any) -> None:
    """Show the output of all tasks of a job in chronological order; each line begins with its allocation and task.

    Without -f, it shows the existing output and exits. Terminated allocations are shown only with -all, or when none is
    running. If the output of a task cannot be read, it shows the rest and exits 1. With -f, it keeps trying to reach
    the node of such a task, and resumes where its output was interrupted.
    """
    stub = resolve.job(session, job)
    _Logs(session, stub.id, stub.namespace, **wishes).run()


class _Logs:
    """One run of the command."""

    def __init__(
        self,
        session: Session,
        job_id: str,
        namespace: str,
        *,
        follow: bool,
        lines: int | None,
        stdout: bool,
        stderr: bool,
        grep: str,
        group: str,
        task: str,
        everything: bool,
        timestamps: bool,
        since_ns: int,
    ) -> None:
        self._session = session
        self._job_id, self._namespace = job_id, namespace
        self._follow = follow
        self._wishes: dict[str, Any] = {
            "follow": follow,
            "lines": lines,
            "timestamps": timestamps,
            "since_ns": since_ns,
        }
        self._kinds = ["stdout"] * (stdout or not stderr) + ["stderr"] * (stderr or not stdout)
        self._group, self._task, self._everything = group, task, everything
        self._pattern = _compile(grep)
        self._seen: set[tuple[str, str, str]] = set()
        self._colors: dict[str, str] = {}
        self._sources: list[Output] = []
        #: outputs that could not be read.
        self._missing = 0
        self._has_waited = False
        #: followed outputs without a stream, in the order in which they get one.
        self._paused: list[Output] = []
        #: the nodes of the allocations that have not ended, and those that were reported as unreachable.
        self._alive: dict[str, str] = {}
        self._unreachable: set[str] = set()

    def run(self) -> None:
        """Print all output that matches the options."""
        started = self._targets(first=True) or self._of_newest_launch()
        if not started:
            raise NotFound(
                f'job "{self._job_id}" has no output yet; `encamp job why {shlex.quote(self._job_id)}` says why'
            )
        if self._follow:
            self._follow_all(started)
        else:
            for at in range(0, len(started), STREAMS_MAX):
                self._open(started[at : at + STREAMS_MAX])
                merge(self._sources, on_error=self._failed)
        if self._missing:
            raise Unavailable(
                f"the logs are incomplete: {self._missing} of {len(self._seen)} could not be read"
            )

    def _follow_all(self, started: list[tuple[Allocation, str, str]]) -> None:
        """Print until the job has ended."""
        if len(started) > STREAMS_MAX:
            self._session.console.warn(
                f"{len(started):,} logs are read in batches of {STREAMS_MAX}, so lines may come late and out of order; "
                "-group, -task and -stdout select fewer"
            )
        try:
            self._open(started)
            while True:
                self._take_turns()
                merge(self._sources, time.monotonic() + LOOK_AGAIN_S, self._interrupted)
                fresh = self._targets(first=False)
                if not self._sources and not fresh:
                    if self._over():
                        return
                    time.sleep(LOOK_AGAIN_S)
                self._open(fresh)
        finally:
            for source in self._sources:
                source.end()

    def _take_turns(self) -> None:
        """Open the paused outputs. Above the limit, they take the place of open ones."""
        reading = [each for each in self._sources if each.stream is not None]
        excess = len(reading) + len(self._paused) - STREAMS_MAX
        yielding = [each for each in reading if each.can_resume][: max(0, excess)]
        for output in yielding:
            output.pause()
        queue, room = self._paused + yielding, STREAMS_MAX - len(reading) + len(yielding)
        self._paused = queue[room:]
        for output in queue[:room]:
            output.resume()

    def _of_newest_launch(self) -> list[tuple[Allocation, str, str]]:
        """For a periodic or parameterized job: turn to the newest launch that has output."""
        parent = self._job_id
        row = self._session.call(JOB_GET, id=parent, namespace=self._namespace).launches
        for run in row.runs if row is not None else ():
            self._job_id = run.job_id
            with suppress(NotFound):
                if run.job_id and (found := self._targets(first=True)):
                    self._session.console.note(f"Showing the launch {run.job_id}")
                    return found
        self._job_id = parent
        if row is not None and any(each.ended_ns for each in row.runs):
            raise NotFound(
                f'no launch of "{parent}" has logs any more; `encamp job failures {shlex.quote(parent)}` has '
                f"their last errors"
            )
        return []

    def _targets(self, *, first: bool) -> list[tuple[Allocation, str, str]]:
        """(allocation, task, output) of all outputs that are not open yet, oldest allocation first."""
        job = self._session.call(JOB_GET, id=self._job_id, namespace=self._namespace).job
        pages = self._session.pages(ALLOC_LIST, job=self._job_id, namespace=self._namespace)
        allocs = [each for page in pages for each in page.allocations]
        if self._group:
            allocs = [each for each in allocs if each.task_group == self._group]
        alive = [each for each in allocs if not each.client_terminal]
        self._alive = {each.id: each.node_name or each.node_id[:8] for each in alive}
        found = self._outputs(allocs if self._everything else alive, job)
        # replacements that have not started have no output, and must not hide that of the failures before them
        return self._outputs(allocs, job) if first and not found else found

    def _outputs(self, shown: list[Allocation], job: Job) -> list[tuple[Allocation, str, str]]:
        found = []
        for alloc in sorted(shown, key=lambda each: (each.create_index, each.name)):
            names = alloc_choice.task_names(alloc, job)
            for task in [name for name in names if not self._task or name == self._task]:
                if alloc.task_states and task in alloc.task_states and alloc.task_states[task].started_at_ns:
                    found += [(alloc, task, kind) for kind in self._kinds]
        return [each for each in found if (each[0].id, each[1], each[2]) not in self._seen]

    def _open(self, targets: list[tuple[Allocation, str, str]]) -> None:
        for alloc, task, kind in targets:
            self._seen.add((alloc.id, task, kind))
            at: dict[str, Any] = {"id": alloc.id, "namespace": alloc.namespace, "task": task, "type": kind}
            # one wait is enough for all nodes, however many are down; followed logs are tried again anyway
            at |= {"wait": not (self._has_waited or self._follow), "paused": self._follow}
            label = f"{alloc.id[:8]}/{task}"
            color = self._colors.setdefault(label, _COLORS[len(self._colors) % len(_COLORS)])
            shown = paint(label, color, self._session.console.color)
            self._sources.append(
                Output(self._session, self._write, label=shown, pattern=self._pattern, **at, **self._wishes)
            )
            self._paused += self._sources[-1:] if self._follow else []

    def _interrupted(self, output: Output, error: EncampError) -> None:
        """A followed log waits for its node until its allocation has ended."""
        if not isinstance(error, Unavailable | DeadlineExceeded | NotFound):
            raise error
        id_ = output.request["id"]
        if id_ not in self._alive or isinstance(error, NotFound):
            self._failed(output, error)
            return
        output.pause()
        self._paused.append(output)
        if (node := self._alive[id_]) not in self._unreachable:
            self._unreachable.add(node)
            self._session.console.warn(
                f"node {node} cannot be reached, and its logs will resume when it reconnects: {error}"
            )

    def _failed(self, output: Output, error: EncampError) -> None:
        output.end()
        self._missing += 1
        self._has_waited |= isinstance(error, Unavailable)
        at = output.request
        self._session.console.warn(f"{at['id'][:8]}/{at['task']} {at['type']}: {error}")

    def _write(self, data: bytes) -> None:
        if data:
            self._session.console.write_bytes(data)
            sys.stdout.flush()

    def _over(self) -> bool:
        job = self._session.call(JOB_GET, id=self._job_id, namespace=self._namespace).job
        return job.status == "dead"


def _compile(grep: str) -> re.Pattern[bytes] | None:
    if not grep:
        return None
    try:
        return re.compile(grep.encode())
    except re.error as error:
        raise InvalidInput(f"-grep {grep!r} is not a valid regular expression: {error}") from error
