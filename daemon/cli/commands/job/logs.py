"""`encamp job logs`: the output of all tasks of a job, merged."""

import re
import shlex
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import click

from daemon.api.jobs import JOB_GET, JobResponse
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, option
from daemon.cli.logs import archived
from daemon.cli.logs.archived import Source
from daemon.cli.logs.merged import TASK_COLORS, Output, merge
from daemon.cli.logs.options import (
    LINE_COUNT,
    TAIL_LINES,
    all_option,
    grep_option,
    since_option,
    split_count,
    timestamps_option,
)
from daemon.cli.lookup import alloc_choice, targets
from daemon.cli.project_folder import job_argument
from daemon.cli.terminal.text import clean, paint
from daemon.model.alloc import Allocation
from daemon.model.enums import JobStatus
from daemon.model.errors import (
    DeadlineExceeded,
    EncampError,
    InvalidInput,
    NotFound,
    PermissionDenied,
    Unavailable,
)
from daemon.model.monitoring.log_lines import LineFilter, only_colours
from daemon.model.runs.job_kinds import is_parent
from daemon.model.runs.launch import Run
lazy from daemon.cli.logs import searched

#: streams that are open at the same time; a connection over HTTP allows 256 calls. More outputs take turns.
STREAMS_MAX = 200
LOOK_AGAIN_S = 2.0


@command(
    "logs",
    example="encamp job logs -f shop/web\nencamp job logs -n 100 -grep 'ERROR|WARN' web",
    context_settings={"allow_extra_args": True},
)
@job_argument(metavar="JOB[/GROUP]")
@option("-f", "follow", is_flag=True, help="Continue to print new output, also of new allocations.")
@option("-n", "lines", type=LINE_COUNT, default=None, help="Print only the last N lines of each task.")
@option("-tail", is_flag=True, help="Print only the last 10 lines of each task, or the number set by -n.")
@option("-stdout", is_flag=True, help="Print only standard output.")
@option("-stderr", is_flag=True, help="Print only standard error.")
@grep_option
@option("-group", default="", help="Print only output of this group.")
@option("-task", default="", help="Print only output of this task.")
@all_option
@timestamps_option
@since_option
@with_session
def logs(session: Session, /, job: str, tail: bool, **wishes: Any) -> None:
    """Show the output of all tasks of a job in chronological order; each line begins with its allocation and task.

    Without -f, it shows the existing output and exits. Terminated allocations and launches of the last seven days are
    shown with -since or -all, or when none is running; a job that was garbage collected needs its full id.

    If the output of a task cannot be read, it shows the rest and exits 1. With -f, it keeps trying to reach
    the node of such a task, and resumes where its output was interrupted.
    """
    ctx = click.get_current_context()
    if ctx.args:
        counted = split_count(job, ctx.args[0]) if tail and len(ctx.args) == 1 else None
        if counted is None:
            raise click.UsageError("Name one job, or one group as JOB/GROUP.", ctx)
        job, wishes["lines"] = counted
    if tail and wishes["lines"] is None:
        wishes["lines"] = TAIL_LINES
    show(session, job, **wishes)


def show(session: Session, typed: str, group: str, **wishes: Any) -> None:
    """Print the logs of JOB or JOB/GROUP. `wishes`: the other options of the command."""
    with session.reading():
        targets.ask_ahead(session, typed, allocations=True)
        job_id, namespace, group = archived.locate(session, typed, group)
        if not typed.startswith(job_id):
            session.console.note(clean(f'Showing the job "{job_id}"'))
        logs = _Logs(session, job_id, namespace, group=group, **wishes)
        if logs.search():
            return
        started = logs.find()
    logs.print_all(started)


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
            "reports_gap": everything or bool(since_ns),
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
        #: the job has had allocations, but none with output in the chosen time.
        self._has_ended_earlier = False
        self._has_had_launches = False
        #: -f follows the runs of schedules and, with -since or -all, the launches of a periodic or parameterized job.
        self._follows_launches = False
        self._follows_schedules = False
        self._ended_launches: set[str] = set()
        #: allocations that were created after this index are shown even if they have ended before they are noticed.
        self._start_index = 0
        #: the allocations that only -since or the archive has added. Their loss is a gap, and no failure.
        self._optional: set[str] = set()
        #: followed outputs without a stream, in the order in which they get one.
        self._paused: list[Output] = []
        #: the nodes of the allocations that have not ended, and those that were reported as unreachable.
        self._alive: dict[str, str] = {}
        self._unreachable: set[str] = set()
        #: outputs that were lost with their allocation, which may return, and the requests for their rest.
        self._lost: dict[tuple[str, str, str], dict[str, Any]] = {}

    def search(self) -> bool:
        """Whether the nodes have found the lines, which are printed then."""
        if self._follow or self._pattern is None or self._wishes["lines"] is not None:
            return False
        return self._search_on_nodes(self._pattern)

    def find(self) -> list[Source]:
        if self._follow:
            self._prepare_to_follow()
        return self._first_targets()

    def print_all(self, started: list[Source]) -> None:
        """Print all output that matches the options."""
        if not started and not self._follows_launches:
            self._explain_absence()
        elif self._follow:
            self._follow_all(started)
        else:
            for at in range(0, len(started), STREAMS_MAX):
                self._open(started[at : at + STREAMS_MAX])
                merge(self._sources, on_error=self._failed)
        if self._missing:
            raise Unavailable(
                f"the logs are incomplete: {self._missing} of {len(self._seen)} could not be read"
            )

    def _search_on_nodes(self, pattern: re.Pattern[bytes]) -> bool:
        """False: the logs must be fetched, for servers or an expression that do not allow it, or to say why none is."""
        wanted = LineFilter(text=pattern.pattern.decode(), is_exact=True, since_ns=self._wishes["since_ns"])
        frames = searched.frames(
            self._session,
            job_id=self._job_id,
            namespace=self._namespace,
            group=self._group,
            task=self._task,
            type=self._kinds[0] if len(self._kinds) == 1 else "",
            only_running=not self._wants_history,
            wanted=wanted,
        )
        try:
            # a search that is accepted begins with an empty frame
            next(frames)
        except InvalidInput, NotFound:
            return False
        return searched.show(self._session, frames, timestamps=self._wishes["timestamps"]) > 0

    @property
    def _wants_history(self) -> bool:
        return self._everything or bool(self._wishes["since_ns"])

    def _prepare_to_follow(self) -> None:
        answer = self._job()
        if answer is None:
            return
        self._start_index = max((alloc.create_index for alloc in self._allocs(self._job_id)), default=0)
        self._follows_schedules = any(self._group in ("", row.group) for row in answer.schedules)
        self._follows_launches = self._follows_schedules or (self._wants_history and is_parent(answer.job))
        if self._follows_launches:
            self._ended_launches = {id_ for id_, has_ended in self._launches().items() if has_ended}

    def _explain_absence(self) -> None:
        """Raises: NotFound, unless the job's output is older than -since."""
        if self._has_ended_earlier:
            return
        quoted = shlex.quote(self._job_id)
        if self._has_had_launches:
            raise NotFound(
                f'no launch of "{self._job_id}" has logs any more; `encamp job failures {quoted}` has their last errors'
            )
        if self._job() is None:
            raise NotFound(f'job "{self._job_id}" was garbage collected, and has no logs any more')
        what = f'group "{self._group}" of job' if self._group else "job"
        raise NotFound(f'{what} "{self._job_id}" has no output yet; `encamp job why {quoted}` says why')

    def _first_targets(self) -> list[Source]:
        """The outputs that exist now, oldest allocation first."""
        job_id = self._job_id
        since_ns = self._wishes["since_ns"]
        wants_history = self._wants_history
        found = self._current_targets(job_id) or self._of_launches(only_newest=not wants_history)
        if not self._alive and self._wishes["lines"] is None:
            # the archive's budget may have cut the logs of terminated allocations
            self._wishes["reports_gap"] = True
        if found and not wants_history:
            return found
        older, has_gap = archived.sources(self._session, job_id, self._namespace, since_ns)
        self._has_ended_earlier = bool(since_ns) and (
            has_gap or self._has_had_launches or self._job() is None
        )
        if since_ns:
            # a node may keep no archive
            shown_id = found[0].job_id if found else job_id
            recent = [alloc for alloc in self._allocs(shown_id) if alloc.modify_time_ns >= since_ns]
            older += self._outputs(recent)
        known = {source.key: source for source in (*filter(self._is_wanted, older), *found)}
        if self._task and older and not known and all(source.task != self._task for source in older):
            tasks = ", ".join(sorted({source.task for source in older}))
            raise NotFound(f'job "{job_id}" has no logs of a task "{self._task}", only of: {tasks}')
        self._optional = {source.alloc_id for source in older} - {source.alloc_id for source in found}
        ordered = sorted(known.values(), key=lambda source: source.create_index)
        if wants_history:
            return ordered
        return [source for source in ordered if source.job_id == ordered[-1].job_id]

    def _is_wanted(self, source: Source) -> bool:
        if self._group not in ("", source.group) or self._task not in ("", source.task):
            return False
        return source.kind in self._kinds and source.key not in self._seen

    def _job(self) -> JobResponse | None:
        """None after its garbage collection."""
        try:
            return self._session.call(JOB_GET, id=self._job_id, namespace=self._namespace)
        except NotFound:
            return None

    def _allocs(self, job_id: str) -> list[Allocation]:
        with suppress(NotFound):
            return self._session.allocations(job=job_id, namespace=self._namespace)
        return []

    def _launches(self) -> dict[str, bool]:
        """Whether each has ended, by its id. Without list-jobs, only the latest are known."""
        if not self._follows_schedules:
            with suppress(PermissionDenied):
                return {
                    launch.id: launch.status == JobStatus.DEAD
                    for launch in self._session.jobs(parent=self._job_id, namespace=self._namespace)
                }
        return {run.job_id: bool(run.ended_ns) for run in self._runs() if run.job_id}

    def _runs(self) -> Sequence[Run]:
        """The latest launches, the newest first."""
        answer = self._job()
        if answer is None:
            return ()
        rows = [row for row in answer.schedules if self._group in ("", row.group)]
        runs = (run for row in (*rows, answer.launches) if row is not None for run in row.runs)
        return sorted(runs, key=lambda run: -run.launch_ns) if rows else list(runs)

    def _follow_all(self, started: list[Source]) -> None:
        """Print until the job has ended."""
        if len(started) > STREAMS_MAX:
            self._session.console.warn(
                f"{len(started):,} logs are read in batches of {STREAMS_MAX}, so lines may come late and out of order; "
                "-group, -task and -stdout select fewer"
            )
        try:
            self._open(started)
            # -n is for the past: of a task that starts from now on, every line is new
            self._wishes["lines"] = None
            while True:
                self._take_turns()
                merge(self._sources, time.monotonic() + LOOK_AGAIN_S, self._interrupted)
                fresh = self._new_targets()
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

    def _of_launches(self, *, only_newest: bool) -> list[Source]:
        """For a periodic or parameterized job: the outputs of its latest launches."""
        runs = self._runs()
        self._has_had_launches = any(run.ended_ns for run in runs)
        found: list[Source] = []
        for run in runs:
            # the archive has the others
            if run.job_id and not (found and run.ended_ns):
                found += self._current_targets(run.job_id)
            if found and only_newest:
                if not self._follows_launches:
                    self._job_id = run.job_id
                    self._start_index = max(source.create_index for source in found)
                self._session.console.note(
                    f"Showing the launch {run.job_id}; -since or -all shows the others too"
                )
                break
        return found

    def _current_targets(self, job_id: str) -> list[Source]:
        allocs = self._allocs(job_id)
        alive = [alloc for alloc in allocs if not alloc.client_terminal]
        self._alive |= _node_names(alive)
        # replacements that have not started have no output, and must not hide that of the failures before them
        return self._outputs(allocs if self._everything else alive) or self._outputs(allocs)

    def _new_targets(self) -> list[Source]:
        """The outputs that have appeared, and are not open yet."""
        allocs = self._allocs(self._job_id)
        if self._follows_launches:
            for launch_id, has_ended in self._launches().items():
                if launch_id not in self._ended_launches:
                    allocs += self._allocs(launch_id)
                if has_ended:
                    self._ended_launches.add(launch_id)
        self._alive = _node_names([alloc for alloc in allocs if not alloc.client_terminal])
        self._seen -= {key for key in self._lost if key[0] in self._alive}
        if self._everything:
            return self._outputs(allocs)
        return self._outputs(
            [alloc for alloc in allocs if alloc.id in self._alive or alloc.create_index > self._start_index]
        )

    def _outputs(self, shown: list[Allocation]) -> list[Source]:
        answer = self._job() if shown else None
        found = []
        for alloc in sorted(shown, key=lambda each: (each.create_index, each.name)):
            for task in alloc_choice.task_names(alloc, answer.job if answer else None):
                if task in alloc.task_states and alloc.task_states[task].started_at_ns:
                    found += [
                        Source(alloc.id, task, kind, alloc.job_id, alloc.task_group, alloc.create_index)
                        for kind in self._kinds
                    ]
        return list(filter(self._is_wanted, found))

    def _open(self, sources: list[Source]) -> None:
        for source in sources:
            self._seen.add(source.key)
            at: dict[str, Any] = source.request | {"namespace": self._namespace}
            # one wait is enough for all nodes, however many are down; followed logs are tried again anyway
            at |= {"wait": not (self._has_waited or self._follow), "paused": self._follow}
            at |= self._wishes
            if source.key in self._lost:
                at |= self._lost.pop(source.key)
                self._missing -= 1
            label = f"{source.alloc_id[:8]}/{source.task}"
            color = self._colors.setdefault(label, TASK_COLORS[len(self._colors) % len(TASK_COLORS)])
            shown = paint(label, color, self._session.console.color)
            self._sources.append(Output(self._session, self._write, label=shown, pattern=self._pattern, **at))
            self._paused += self._sources[-1:] if self._follow else []

    def _interrupted(self, output: Output, error: EncampError) -> None:
        """A followed log waits for its node until its allocation has ended."""
        if not isinstance(error, Unavailable | DeadlineExceeded | NotFound):
            raise error
        id_ = output.request["id"]
        if id_ not in self._alive or isinstance(error, NotFound):
            if not isinstance(error, NotFound) and id_ not in self._optional:
                self._lost[id_, output.request["task"], output.request["type"]] = output.request
            self._failed(output, error)
            return
        self._paused.append(output)
        if (node := self._alive[id_]) not in self._unreachable:
            self._unreachable.add(node)
            self._session.console.warn(
                f"node {node} cannot be reached, and its logs will resume when it reconnects: {error}"
            )

    def _failed(self, output: Output, error: EncampError) -> None:
        if isinstance(error, PermissionDenied):
            raise error
        output.end()
        is_deleted = isinstance(error, NotFound) and bool(self._wishes["since_ns"] or self._everything)
        if output.request["id"] not in self._optional and not is_deleted:
            self._missing += 1
        self._has_waited |= isinstance(error, Unavailable)
        at = output.request
        self._session.console.warn(f"{at['id'][:8]}/{at['task']} {at['type']}: {error}")

    def _write(self, data: bytes) -> None:
        if data:
            console = self._session.console
            console.write_bytes(only_colours(data) if console.is_terminal else data)

    def _over(self) -> bool:
        answer = self._job()
        if answer is not None and answer.job.status != JobStatus.DEAD:
            return False
        # launches outlive their parent
        return not (self._follows_launches and self._alive)


def _node_names(allocs: list[Allocation]) -> dict[str, str]:
    return {alloc.id: alloc.node_name or alloc.node_id[:8] for alloc in allocs}


def _compile(grep: str) -> re.Pattern[bytes] | None:
    if not grep:
        return None
    try:
        return re.compile(grep.encode())
    except re.error as error:
        raise InvalidInput(f"-grep {grep!r} is not a valid regular expression: {error}") from error
