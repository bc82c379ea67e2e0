"""The status of a batch job, for those who wait for it. Pure."""

from collections.abc import Iterable, Iterator
from heapq import nsmallest
from itertools import islice

from daemon.api.batch import BatchStatus, BatchStatusRequest, InputFailure, ResultStub, RunningInput
from daemon.evaluation.progress import JobProgress
from daemon.model.alloc import Allocation
from daemon.model.enums import EvalStatus, JobStatus
from daemon.model.job import Job
from daemon.model.monitoring.condition import Cause
from daemon.model.tasks import EventType, TaskState
from daemon.server.why.job import explained
from daemon.state.state import State
from plugins.durations import format_duration

_FAILURES_MAX = 1000
_FAILED_STARTS_MAX = 20
_RUNNING_MAX = 10


def batch_status(
    state: State, job: Job, progress: JobProgress, request: BatchStatusRequest, now_ns: int, *, quotes: bool
) -> BatchStatus:
    """`quotes`: the caller may read what tasks have printed."""
    active = [alloc for alloc in progress.settle(state) if not alloc.client_terminal]
    running = len(active)
    tallies = progress.tallies.values()
    failed_ids = (tally.failed[number] for tally in tallies for number in sorted(tally.failed))
    unstarted_ids = (alloc_id for tally in tallies for alloc_id in tally.unfit_nodes.values())
    completed_ids = progress.completed_after(request.results_after) if request.results_after >= 0 else []
    outputs = (task.workspace.output for task in job.tasks if task.workspace is not None)

    def failures(alloc_ids: Iterable[str], count_max: int) -> tuple[InputFailure, ...]:
        allocs = filter(None, map(state.alloc, islice(alloc_ids, count_max)))
        return tuple(_failure(job, alloc, quotes=quotes) for alloc in allocs)

    return BatchStatus(
        index=state.index,
        job_id=job.id,
        total=sum(group.count for group in job.task_groups),
        succeeded=sum(tally.complete for tally in tallies),
        failed=sum(len(tally.failed) for tally in tallies),
        running=running,
        is_over=job.status is JobStatus.DEAD and not running,
        is_stopped=job.stop,
        output=next(filter(None, outputs), ""),
        cursor=state.index,
        results=tuple(_results(state, job, completed_ids)),
        failures=failures(failed_ids, _FAILURES_MAX) if request.failures else (),
        failed_starts=failures(unstarted_ids, _FAILED_STARTS_MAX),
        longest_running=tuple(_longest_running(job, active, now_ns)) if request.failures else (),
        waits=() if running else tuple(_waits(state, job)),
    )


def _input_of(job: Job, alloc: Allocation) -> str:
    group = job.group(alloc.task_group)
    return group.input_of(alloc.index) if group is not None else ""


def _results(state: State, job: Job, alloc_ids: list[str]) -> Iterator[ResultStub]:
    for alloc_id in alloc_ids:
        result = state.result(alloc_id)
        alloc = state.alloc(alloc_id) if result is not None else None
        if result is not None and alloc is not None:
            yield ResultStub(
                alloc_id=alloc_id,
                number=alloc.index,
                input=_input_of(job, alloc),
                size_bytes=result.blob.size,
                digest=result.blob.digest,
            )


def _longest_running(job: Job, allocs: list[Allocation], now_ns: int) -> Iterator[RunningInput]:
    for alloc in nsmallest(_RUNNING_MAX, allocs, key=lambda alloc: alloc.create_index):
        events = [task.events[-1] for task in alloc.task_states.values() if task.events]
        latest = max(events, key=lambda event: event.time_ns, default=None)
        yield RunningInput(
            alloc_id=alloc.id,
            number=alloc.index,
            input=_input_of(job, alloc),
            node_name=alloc.node_name,
            age_ns=now_ns - alloc.create_time_ns,
            event=latest.lines[0] if latest is not None and latest.type != EventType.STARTED else "",
        )


def _failure(job: Job, alloc: Allocation, *, quotes: bool) -> InputFailure:
    states = [state for _, state in sorted(alloc.task_states.items())]
    task = next((state for state in states if state.failed), states[0] if states else TaskState())
    event = task.cause
    lines = [*(event.lines[1:] if event is not None else ()), *task.last_stderr]
    return InputFailure(
        alloc_id=alloc.id,
        group=alloc.task_group,
        number=alloc.index,
        input=_input_of(job, alloc),
        node_name=alloc.node_name,
        cause=_cause(job, alloc, task),
        last_lines=tuple(lines) if quotes else (),
        is_out_of_memory=task.had_oom_kill,
        is_timed_out=_is_timed_out(alloc),
    )


def _is_timed_out(alloc: Allocation) -> bool:
    return alloc.condition is not None and alloc.condition.cause is Cause.TIME_LIMIT


def _cause(job: Job, alloc: Allocation, task: TaskState) -> str:
    group = job.group(alloc.task_group)
    if _is_timed_out(alloc) and group is not None:
        return f"it ran longer than its limit of {format_duration(group.max_run_duration_ns)}"
    if alloc.imposed_ending:
        return alloc.imposed_ending
    if alloc.server_terminal and not task.failed:
        return "it was stopped by a drain, or with `alloc stop`"
    if task.had_oom_kill:
        limits = (task.memory_max_mb or task.memory_mb for task in alloc.allocated_resources.tasks.values())
        return f"a process was killed for lack of memory (OOM); the limit is {max(limits, default=0)} MB"
    return task.cause.lines[0] if task.cause is not None else alloc.client_description


def _waits(state: State, job: Job) -> Iterator[str]:
    for evaluation in state.open_evals(*job.key):
        if evaluation.status is EvalStatus.BLOCKED:
            yield from evaluation.awaited.values()
            for lines in explained(state, job, evaluation.failed_tg_allocs).values():
                yield from lines
            return
