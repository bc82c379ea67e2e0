"""Explains why a job does not run as it should: the answer of `job why`. Pure.

Theory: the metrics of the job's latest evaluations contain what the scheduler could not place. The task events say why
something that was placed does not run. This module puts both into plain words, the most important line first.
"""

from __future__ import annotations

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, DesiredStatus, EvalStatus, JobStatus, JobType
from daemon.model.evaluation import Evaluation
from daemon.model.job import Job, TaskGroup
from daemon.model.metrics import AllocMetric
from daemon.model.tasks import TaskState
from daemon.rpc.calls.jobs import GroupWhy, JobWhyResponse
from daemon.scheduler.explain.explain import explain_metric
from daemon.server.context import is_parent, is_system
from daemon.server.why_checks import with_checks
from daemon.server.why_held import with_held
from daemon.server.why_nodes import driver_lines, quarantine_lines
from daemon.server.why_rollout import is_behind, replaced_later, with_rollout
from daemon.server.why_turn import limit_lines, of_launches, waiting_for_turn
from daemon.state.state import State

#: task events that say why something does not run, the most important first.
_TELLING = ("Setup Failure", "Failed Artifact Download", "Driver Failure", "Failed Validation",
            "Disk Resources Exceeded", "Terminated", "Restarting", "Sibling Task Failed", "Leader Task Dead", "Killing",
            "Template", "Downloading Artifacts")  # fmt: skip

#: before each line that a task wrote.
_QUOTE = "  | "

#: the events that can end a task which then starts again.
_CAUSES = ("Setup Failure", "Failed Artifact Download", "Driver Failure", "Terminated")


def explanations(state: State, evaluation: Evaluation) -> dict[str, tuple[str, ...]]:
    """Plain words per group that the evaluation could not place."""
    job = state.job(evaluation.namespace, evaluation.job_id)
    if job is None:
        return {}
    return {
        group: tuple(explain_metric(job, metric)) for group, metric in evaluation.failed_tg_allocs.items()
    }


def why(state: State, job: Job) -> JobWhyResponse:
    """The whole answer for one job."""
    if is_parent(job) and not job.stop:
        headline = of_launches(state, job)
        return JobWhyResponse(
            index=state.index, id=job.id, status=job.status.value, ok=True, headline=headline
        )
    evals = sorted(state.evals_by_job(*job.key), key=lambda e: (e.modify_index, e.create_index), reverse=True)
    blocked = next((e for e in evals if e.status == EvalStatus.BLOCKED), None)
    allocs = list(state.allocs_by_job(*job.key))
    due = replaced_later(state, job, evals, allocs)
    groups = []
    for group in job.task_groups:
        found = with_rollout(state, job, _group(job, group, evals, allocs, due), allocs)
        found = with_held(state, job, _with_nodes(state, job, found, allocs), allocs)
        groups.append(found if job.stop else with_checks(state, found, allocs))
    turn = waiting_for_turn(state, job)
    ok = not job.stop and not turn and all(not group.lines for group in groups)
    return JobWhyResponse(
        index=state.index,
        id=job.id,
        status=job.status.value,
        ok=ok,
        headline=turn
        or _headline(
            job, tuple(groups), evals, is_behind(job, allocs), paused=state.scheduler_config.pause_eval_broker
        ),
        groups=tuple(groups),
        blocked_eval=blocked.id if blocked is not None else "",
    )


def _headline(
    job: Job, groups: tuple[GroupWhy, ...], evals: list[Evaluation], behind: bool, *, paused: bool
) -> str:
    if job.stop:
        return f"stopped (version {job.version}); run it again to start it."
    waiting = [e for e in evals if e.status == EvalStatus.PENDING and not e.wait_until_ns]
    if waiting:
        if paused:
            return "evaluations are paused by an operator (pause_eval_broker); this job's waits with them."
        return f"its evaluation {waiting[0].id[:8]} is not finished yet."
    bad = [group for group in groups if group.lines]
    if not bad:
        running = sum(group.running for group in groups)
        if job.type in (JobType.BATCH, JobType.SYSBATCH) and job.status == JobStatus.DEAD:
            undone = sum(group.missing for group in groups)
            cut = (
                f"it is over, but {undone} ended before they were done, and are not run again by themselves."
            )
            return cut if undone else "it has run to its end."
        return f"as it should be: {running} running."
    missing = sum(group.missing for group in bad)
    if not missing:
        share = f"{len(bad)} of {len(groups)} groups"
        if behind and not any(group.metric for group in bad):
            return f"all that should run does, but version {job.version} has not reached all of it."
        if not any(group.metric for group in bad):
            return f"nothing is missing, but {share} have trouble."
        if not behind:
            return f"all that should run does, but {share} cannot be moved yet."
        return f"all that should run does, but {share} could not be brought to version {job.version}."
    return f"{len(bad)} of {len(groups)} groups are not as they should be, {missing} missing."


def _group(
    job: Job, group: TaskGroup, evals: list[Evaluation], allocs: list[Allocation], due: set[str]
) -> GroupWhy:
    """`due`: ids of failed allocations that an evaluation will replace."""
    mine = [alloc for alloc in allocs if alloc.task_group == group.name]
    live = [alloc for alloc in mine if not alloc.terminal]
    running = [alloc for alloc in live if alloc.all_run]
    done = [
        alloc for alloc in mine if alloc.client_status == ClientStatus.COMPLETE and not alloc.server_terminal
    ]
    metric = None if job.stop else _latest_metric(evals, group.name)
    lines: list[str] = []
    if metric is not None:
        lines.extend(explain_metric(job, metric))
    if not job.stop:
        lines.extend(_allocation_lines(job, group, mine, due))
        lines.extend(_failed_evaluation_lines(evals, metric))
        lines.extend(limit_lines(job, group, mine))
    desired = group.count if not is_system(job) else len(live) + len(done)
    counted = len(running) + (len(done) if job.type in (JobType.BATCH, JobType.SYSBATCH) else 0)
    return GroupWhy(
        group=group.name,
        desired=desired,
        running=len(running),
        missing=max(0, desired - counted),
        lines=tuple(lines),
        metric=metric,
    )


def _with_nodes(state: State, job: Job, found: GroupWhy, allocs: list[Allocation]) -> GroupWhy:
    """Add what is known about the nodes, if the group has trouble."""
    if not found.lines:
        return found
    mine = [alloc for alloc in allocs if alloc.task_group == found.group]
    drivers = driver_lines(state, job, found.group, found.metric)
    return replace(found, lines=(*found.lines, *drivers, *quarantine_lines(state, job, found.metric, mine)))


def _latest_metric(evals: list[Evaluation], group: str) -> AllocMetric | None:
    """The group's metric in the newest finished or blocked evaluation; None: everything was placed."""
    for evaluation in evals:
        if evaluation.status in (EvalStatus.BLOCKED, EvalStatus.COMPLETE, EvalStatus.FAILED):
            return evaluation.failed_tg_allocs.get(group)
    return None


def _failed_evaluation_lines(evals: list[Evaluation], metric: AllocMetric | None) -> list[str]:
    if not evals or metric is not None or evals[0].status != EvalStatus.FAILED:
        return []
    reason = evals[0].status_description or "without a description"
    return [f"The last evaluation ({evals[0].id[:8]}) failed: {reason}. It is tried again by itself."]


def _allocation_lines(job: Job, group: TaskGroup, mine: list[Allocation], due: set[str]) -> list[str]:
    """Lines for what was placed but does not run: what its tasks report."""
    lines: list[str] = []
    latest: dict[str, Allocation] = {}
    for alloc in sorted(mine, key=lambda a: (a.create_index, a.id)):
        latest[alloc.name] = alloc
    for alloc in latest.values():
        if alloc.desired_status == DesiredStatus.EVICT and not alloc.next_allocation:
            lines.append(f"{alloc.name} ({alloc.id[:8]}) was ended: it {alloc.desired_description}")
            continue
        if alloc.desired_status != DesiredStatus.RUN or alloc.client_status in (
            ClientStatus.RUNNING,
            ClientStatus.COMPLETE,
        ):
            lines.extend(_restarting(alloc))
            continue
        where = f"{alloc.name} ({alloc.id[:8]} on {alloc.node_name or alloc.node_id[:8]})"
        if alloc.client_status == ClientStatus.PENDING and alloc.id in due:
            lines.append(
                f"{where} was lost with its node before it began, like the one before it: the work may end its nodes. "
                f"Evaluation {alloc.followup_eval_id[:8]} tries another node after a wait"
            )
        elif alloc.client_status == ClientStatus.PENDING:
            lines.append(
                f"{where} is placed and not started yet: {_last_word(alloc) or 'its node has not reported'}"
            )
        elif alloc.client_status == ClientStatus.FAILED:
            then = _next(job, group, alloc, due)
            lines.append(f"{where} failed: {_last_word(alloc) or alloc.client_description}{then}")
            lines += [line for _, state in sorted(alloc.task_states.items()) for line in _quoted(state)]
        else:
            lines.append(
                f"{where} is {alloc.client_status.value}: {alloc.client_description or 'its node is away'}"
            )
    if any(line.startswith(_QUOTE) for line in lines):
        lines.append(f"`encamp job logs -stderr -all {job.id}` shows all that it wrote.")
    return lines


def _restarting(alloc: Allocation) -> list[str]:
    """Tasks of a running allocation that are not running: between two restarts, or dead."""
    if alloc.client_status != ClientStatus.RUNNING:
        return []
    words = []
    for name, state in sorted(alloc.task_states.items()):
        if state.waits_for_restart:
            last = state.events[-1].display_message if state.events else ""
            why = next((e.display_message for e in reversed(state.events) if e.type in _CAUSES), "")
            said = ". ".join(dict.fromkeys(filter(None, (why, last))))
            words.append(
                f"task {name!r} of {alloc.name} ({alloc.id[:8]}) keeps restarting ({state.restarts}): {said}"
            )
            words += _quoted(state)
    return words


def _quoted(state: TaskState) -> list[str]:
    """What a task wrote to standard error before it failed."""
    return [f"{_QUOTE}{line}" for line in state.last_stderr]


def _next(job: Job, group: TaskGroup, alloc: Allocation, due: set[str]) -> str:
    if alloc.id in due:
        return f"; it will be replaced by evaluation {alloc.followup_eval_id[:8]}"
    policy = group.reschedule_policy
    if policy is None or (not policy.unlimited and policy.attempts == 0):
        return "; its reschedule policy does not replace it"
    return "" if job.type == JobType.SERVICE else "; its reschedule attempts are used up"


def _last_word(alloc: Allocation) -> str:
    """The most important task event; of several, the newest. If a task has failed, the others do not count."""
    states = sorted(alloc.task_states.items())
    for kind in _TELLING:
        for name, state in [(name, state) for name, state in states if state.failed] or states:
            for event in reversed(state.events):
                if event.type == kind:
                    return f"task {name!r}: {event.type}: {event.display_message or event.message}"
    return ""
