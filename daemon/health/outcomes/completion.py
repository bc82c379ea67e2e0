"""The verdict about a version of a batch job that has ended: by the newest allocation of each name. Pure."""

import shlex
from collections.abc import Iterator

from msgspec.structs import replace

from daemon.api.outcomes import Outcome, Verdict
from daemon.health.outcomes.attempt import Attempt, described
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobStatus, JobType
from daemon.model.monitoring.last_words import last_words
from daemon.model.runs.completion import did_its_work

_OOM_LINES_MAX = 5
_ABANDONED_MAX = 10


def has_ended(attempt: Attempt) -> bool:
    """A dead job gets no new allocations, but its stopped ones may still run."""
    is_dead = attempt.current.status is JobStatus.DEAD
    return is_dead and all(alloc.client_terminal for alloc in attempt.allocs)


def has_run_before(attempt: Attempt) -> bool:
    """Whether the submission has found all its work done or failed, and so has started nothing."""
    return bool(attempt.allocs) and all(alloc.create_index < attempt.first_index for alloc in attempt.allocs)


def of_ended_batch(attempt: Attempt) -> Outcome:
    allocs = sorted(map(attempt.whole, attempt.allocs), key=lambda alloc: alloc.create_index)
    outcome = _of_allocations(attempt, allocs)
    abandoned = attempt.last_pass.abandoned if attempt.last_pass is not None else {}
    if abandoned and not outcome.details:
        cause = "a group has not run"
        outcome = Outcome(verdict=Verdict.FAILED, headline=f'Job "{attempt.job.id}" has failed', cause=cause)
    details = (
        *_repetition(attempt),
        *outcome.details,
        *[f'Group "{name}" has not run: {reason}' for name, reason in abandoned.items()][:_ABANDONED_MAX],
        *_oom_kills(attempt, allocs, outcome.verdict),
    )
    return replace(outcome, details=details)


def _of_allocations(attempt: Attempt, allocs: list[Allocation]) -> Outcome:
    """`allocs`: the oldest first."""
    job = attempt.job
    is_everywhere = job.type is JobType.SYSBATCH
    newest = {(alloc.name, alloc.node_id if is_everywhere else ""): alloc for alloc in allocs}
    if not newest:
        cause = f"no allocation of version {job.version} has run"
        return Outcome(
            verdict=Verdict.FAILED, headline=f'Job "{job.id}" has finished, and {cause}', cause=cause
        )
    bad = [alloc for alloc in newest.values() if not _has_succeeded(alloc)]
    if not bad:
        return Outcome(verdict=Verdict.COMPLETE, headline=f'Job "{job.id}" is complete')
    details = [*(line for alloc in bad[:3] for line in last_words(alloc)), attempt.logs_hint]
    if job.run is None:
        details.append(f"`encamp job retry {attempt.quoted_id}` runs only what has failed again.")
    cause = "allocation " + ", ".join(f'"{alloc.id[:8]}" ({alloc.client_status})' for alloc in bad[:5])
    return Outcome(
        verdict=Verdict.FAILED,
        headline=f'Job "{job.id}" has failed: {cause}',
        details=tuple(details),
        cause=cause,
        ailing=described(reversed(bad[-5:])),
    )


def _has_succeeded(alloc: Allocation) -> bool:
    is_cut_short = alloc.server_terminal and not did_its_work(alloc)
    has_failed_task = any(task.failed for task in alloc.task_states.values())
    return alloc.client_status is ClientStatus.COMPLETE and not (is_cut_short or has_failed_task)


def _repetition(attempt: Attempt) -> Iterator[str]:
    if has_run_before(attempt):
        yield f"Nothing was run: version {attempt.job.version} has run before, and nothing in it has changed."
        yield f"`encamp job stop {attempt.quoted_id}` followed by this command runs it again."


def _oom_kills(attempt: Attempt, allocs: list[Allocation], verdict: Verdict) -> Iterator[str]:
    lines = [
        f'Task "{name}" of allocation "{alloc.id[:8]}": a process was killed for lack of memory (OOM)'
        for alloc in allocs
        for name, task in sorted(alloc.task_states.items())
        if task.had_oom_kill
    ]
    if not lines:
        return
    yield from lines[:_OOM_LINES_MAX]
    if len(lines) > _OOM_LINES_MAX:
        yield f"... and {len(lines) - _OOM_LINES_MAX} more"
    if verdict is Verdict.COMPLETE:
        yield "The result may be incomplete. With `fail_on_oom = true`, such a task fails."
    job = attempt.job
    yield f"`encamp job failures {shlex.quote(job.parent_id or job.id)}` shows the memory that was used."
