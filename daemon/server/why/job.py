"""Explains why a job does not run as it should: the answer of `job why`. Pure.

Theory: the metrics of the job's latest evaluations contain what the scheduler could not place. The task events say why
something that was placed does not run. This module puts both into plain words, the most important line first.
"""

import shlex
from collections.abc import Callable, Iterator, Sequence

from msgspec.structs import replace

from daemon.api.jobs import GroupWhy, JobWhyResponse
from daemon.api.output import without_output
from daemon.dependencies.conditions import counted_runs
from daemon.dependencies.gates import Gates
from daemon.dependencies.reverts import without_repeats
from daemon.health.batch import overdue_launch
from daemon.health.deadlines import Deadlines
from daemon.health.job_health import Assessment, assess, failures_of, revert_notice, stuck_launch
from daemon.health.migrations import running_migrations
from daemon.model.alloc import Allocation
from daemon.model.enums import (
    ClientStatus,
    DesiredStatus,
    EvalStatus,
    JobHealth,
    JobPhase,
    JobStatus,
    JobType,
)
from daemon.model.job import Job, TaskGroup
from daemon.model.releases.migrations import was_stopped
from daemon.model.runs.job_kinds import is_parent, is_system
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.metrics import AllocMetric
from daemon.model.storage.kept_data import choices
from daemon.model.suggestions import in_namespace
from daemon.model.tasks import REQUESTED, EventType, TaskState
from daemon.model.wording import many
from daemon.server.mesh import upstream_lines
from daemon.server.why.lost_data import placement_lines
from daemon.server.why.reasons import (
    current_deployment,
    disk_lines,
    driver_lines,
    is_behind,
    limit_lines,
    of_launches,
    quarantine_lines,
    queued_reason,
    replaced_later,
    with_checks,
    with_deployment,
    with_held,
)
from daemon.server.why.unavailable import count_unavailable, with_unavailable
from daemon.state.run_history import undone_allocations
from daemon.state.state import State

#: task events that say why something does not run, the most important first.
_IMPORTANT_EVENTS = ("Setup Failure", "Failed Artifact Download", "Driver Failure", "Failed Validation",
            "Disk Resources Exceeded", "Terminated", "Restarting", "Sibling Task Failed", "Leader Task Dead", "Killing",
            "Template", "Downloading Artifacts", "CSI")  # fmt: skip

#: before each line that a task wrote.
_QUOTE = "  | "
#: brings the reasons of a queued launch up to date. Only the leader can.
Current = Callable[[Evaluation], Evaluation]


def explanations(state: State, evaluation: Evaluation) -> dict[str, tuple[str, ...]]:
    """Plain words per group that the evaluation could not place."""
    job = state.job(evaluation.namespace, evaluation.job_id)
    return explained(state, job, evaluation.failed_tg_allocs) if job is not None else {}


def explained(state: State, job: Job, failed: dict[str, AllocMetric]) -> dict[str, tuple[str, ...]]:
    """Like `explanations`, for the metrics of those groups."""
    return {
        group: (
            *placement_lines(state, job, group, metric),
            *driver_lines(state, job, group, metric),
            *disk_lines(state, job, metric),
        )
        for group, metric in failed.items()
    }


def why(
    state: State,
    job: Job,
    now_ns: int,
    *,
    with_chains: bool = True,
    quotes: bool = True,
    current: Current | None = None,
) -> JobWhyResponse:
    """The whole answer for one job. `with_chains`: also what its groups wait for; `quotes`: what failed tasks wrote."""
    assessment = assess(state, job, Deadlines(now_ns))
    answer = JobWhyResponse(
        index=state.index,
        id=job.id,
        status=job.status.value,
        health=assessment.health.value,
        failures=failures_of(state, job.key, now_ns, quotes=False),
        waits=tuple(_migration_lines(state, job, now_ns)),
        notes=tuple(_schedule_lines(state, job)),
    )
    if is_parent(job) and not job.stop:
        return _of_parent(state, job, answer, now_ns, current)
    if job.stop and (children := state.children(*job.key)) and children.active:
        return replace(answer, headline=of_launches(state, job))
    evals = sorted(state.evals_by_job(*job.key), key=lambda e: (e.modify_index, e.create_index), reverse=True)
    evals = list(map(current, evals)) if current else evals
    blocked = next(
        (e for e in evals if e.status == EvalStatus.BLOCKED and (e.failed_tg_allocs or not e.awaited)), None
    )
    allocs = [each if quotes else without_output(each) for each in state.allocs_by_job(*job.key)]
    due = replaced_later(state, job, evals, allocs, now_ns)
    groups = []
    for group in without_repeats(state, job).task_groups:
        if group.schedule is not None:
            continue
        found = with_deployment(state, job, _group(state, job, group, evals, allocs, due), allocs, now_ns)
        found = with_held(state, job, _with_nodes(state, job, found, allocs, now_ns), allocs)
        if not job.stop:
            found = with_unavailable(state, job, with_checks(state, found, allocs), assessment, now_ns)
            found = replace(found, unavailable=count_unavailable(state, job, group, allocs, now_ns))
            found = _with_last_failure(job, found, allocs)
            if group.connects and group.count and job.status != JobStatus.DEAD:
                found = replace(found, lines=(*found.lines, *upstream_lines(state, job.namespace, group)))
        groups.append(found)
    if with_chains and job.may_wait and not job.stop:
        groups = with_dependencies(
            state,
            job,
            groups,
            evals,
            now_ns,
            lambda other: why(state, other, now_ns, with_chains=False, quotes=quotes),
        )
    answer = replace(answer, groups=tuple(groups), blocked_eval=blocked.id if blocked is not None else "")
    queued = queued_reason(state, job)
    deployment = current_deployment(state, job)
    if deployment is not None and not deployment.active:
        headline = f"the deployment of version {job.version} failed. Cause: {deployment.status_description}."
        notes = tuple(choices(deployment, is_compose=job.is_project))
        return replace(answer, headline=headline, notes=notes)
    headline = _of_rollout(state, job) or revert_notice(state, job)
    if headline and assessment.problem:
        headline = f"{assessment.problem}; {headline}"
    headline = headline or queued or _unevaluated(state, job, evals)
    headline = headline or _headline(job, groups, assessment, behind=is_behind(job, allocs))
    return replace(
        answer,
        ok=not (job.stop or queued or assessment.problem) and all(not group.lines for group in groups),
        headline=headline + (_cut_off(job, allocs) if assessment.severity.is_problem else ""),
    )


def _migration_lines(state: State, job: Job, now_ns: int) -> Iterator[str]:
    for migration in running_migrations(state, job, now_ns):
        yield (
            f"Allocation {migration.alloc.id[:8]} runs {migration.title}. Deployments wait for it, and only "
            f"{migration.stop_command} or `encamp job stop` ends it early."
        )


def _cut_off(job: Job, allocs: list[Allocation]) -> str:
    """A further sentence about batch work that a drain has ended, or ""."""
    current = (each for each in allocs if each.job_version == job.version and not each.next_allocation)
    ended = next((each for each in current if each.desired_transition.migrate_disable_placement), None)
    if ended is None or job.type is JobType.SERVICE:
        return ""
    return f" The drain or shutdown of node {ended.node_name} has cut off {ended.name}."


def _of_parent(
    state: State, job: Job, answer: JobWhyResponse, now_ns: int, current: Current | None
) -> JobWhyResponse:
    row, headline = state.launches(*job.key), of_launches(state, job)
    run = row.last_failed if row is not None and answer.health == JobHealth.FAILED else None
    if run is not None:
        cause = next(
            (
                f" ({each.subject}: {each.message})"
                for each in answer.failures
                if each.launch_id == run.job_id
            ),
            "",
        )
        allocs = state.allocs_by_job(job.namespace, run.job_id)
        cause = cause or next(
            (f" ({each.desired_description})" for each in allocs if each.desired_description), ""
        )
        headline = f"the last launch, {run.job_id}, failed{cause}. {headline[0].upper()}{headline[1:]}"
    if (launch := stuck_launch(state, state.launches(*job.key), Deadlines(now_ns))) is not None:
        waiting = why(state, launch, now_ns, with_chains=False, quotes=False, current=current)
        answer = replace(answer, groups=waiting.groups)
        problem = "cannot be placed" if waiting.health == JobHealth.BLOCKED else "is not running"
        headline = f"launch {launch.id} {problem}."
    elif (launch := overdue_launch(state, job, Deadlines(now_ns))) is not None:
        headline = (
            f"launch {launch.id} has been running for longer than its period. `encamp job stop "
            f"{shlex.quote(launch.id)}` ends it, and max_run_duration sets a limit. {headline[0].upper()}{headline[1:]}"
        )
    return replace(
        answer,
        ok=run is None and launch is None,
        headline=headline,
        next_launch_ns=row.next_ns if row is not None else 0,
    )


def _of_rollout(state: State, job: Job) -> str:
    """The headline of a multiregion job that waits for other regions; "" for any other."""
    row = state.table("rollouts").get(job.key)
    if row is None or not row.is_open or not row.description:
        return ""
    return f"the {'next version' if row.job is not None else 'deployment'} is {row.phase}: {row.description}."


def _unevaluated(state: State, job: Job, evals: list[Evaluation]) -> str:
    """The headline of a job that is stopped, or whose evaluation has not finished; "" for any other."""
    if job.stop:
        return f"stopped (version {job.version}); run the job again to start it."
    waiting = [e for e in evals if e.status == EvalStatus.PENDING and not e.wait_until_ns]
    if waiting and state.scheduler_config.pause_eval_broker:
        return "evaluations are paused by an operator (pause_eval_broker); this job's evaluation is waiting."
    return f"evaluation {waiting[0].id[:8]} has not finished yet." if waiting else ""


def _overlap_lines(live: list[Allocation]) -> list[str]:
    """Unhealthy replacements for which, with start-first, an old allocation waits in vain."""
    ids = {each.id for each in live}
    return [
        f"allocation {each.overlaps[:8]} keeps running, because its replacement is unhealthy; "
        f"`encamp alloc stop {each.id[:8]}` starts another"
        for each in live
        if each.overlaps in ids and each.deployment_status and each.deployment_status.healthy is False
    ]


def _stopped_migration_lines(runs: list[Allocation]) -> list[str]:
    return [
        f"{alloc.name} ({alloc.id[:8]}) was stopped before it had completed; the next deployment runs it again"
        for alloc in runs
        if was_stopped(alloc)
    ]


def _headline(job: Job, groups: list[GroupWhy], found: Assessment, *, behind: bool) -> str:
    bad = [group for group in groups if group.lines]
    if not bad:
        running = sum(group.running for group in groups)
        if job.type in (JobType.BATCH, JobType.SYSBATCH) and job.status == JobStatus.DEAD:
            undone = sum(group.missing for group in groups)
            cut = (
                f"the job has finished, but {many(undone, 'allocation')} stopped before completing and will "
                "not be rescheduled automatically."
            )
            if undone:
                return cut
            return f"the job has failed: {found.problem}." if found.problem else "the job has completed."
        if found.problem:
            return f"{found.health}: {found.problem}."
        if found.phase is JobPhase.DEPLOYING:
            return (
                f"{many(running, 'allocation')} running; the deployment of version {job.version} has "
                "not finished yet."
            )
        if found.is_undecided:
            return f"{found.available} of {many(found.wanted, 'instance')} available so far."
        return f"healthy: {many(running, 'allocation')} running."
    where = f'group "{bad[0].group}"' if len(bad) == 1 else f"{len(bad)} groups"
    if all(group.waits_for for group in bad):
        return f"{where} {'is' if len(bad) == 1 else 'are'} waiting for dependencies."
    if missing := sum(group.missing for group in bad):
        return f"{many(missing, 'allocation')} missing in {where}."
    if found.available + found.expected < found.wanted and found.problem:
        return f"{found.health}: {found.problem}."
    if found.health is JobHealth.BLOCKED:
        return f"{where} cannot be placed on any node."
    if any(group.metric for group in bad):
        failure = f"could not be updated to version {job.version}" if behind else "cannot be moved yet"
        return f"all allocations are running, but {where} {failure}."
    if behind:
        return f"all allocations are running, but not all of them are at version {job.version}."
    return f"no allocations are missing, but there is a problem in {where}."


def with_namespace_in_commands(answer: JobWhyResponse, namespace: str) -> JobWhyResponse:
    """The UIs, and commands that follow several jobs, show these sentences as they are."""

    def completed(sentences: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(in_namespace(sentence, namespace) for sentence in sentences)

    return replace(
        answer,
        headline=in_namespace(answer.headline, namespace),
        groups=tuple(
            replace(group, lines=completed(group.lines), waits_for=completed(group.waits_for))
            for group in answer.groups
        ),
        waits=completed(answer.waits),
        notes=completed(answer.notes),
    )


def _schedule_lines(state: State, job: Job) -> Iterator[str]:
    for name, schedule in job.schedules.items():
        line = f'Group "{name}" runs by its schedule, {schedule}.'
        row = state.table("schedules").get((*job.key, name))
        if row is not None and (failed := row.last_failed):
            line += f" Its last run has failed; `encamp job why {shlex.quote(failed.job_id)}` says why."
        yield line


def _group(
    state: State,
    job: Job,
    group: TaskGroup,
    evals: list[Evaluation],
    allocs: list[Allocation],
    due: dict[str, str],
) -> GroupWhy:
    """`due`: id of a failed allocation -> when it will be replaced."""
    mine = [alloc for alloc in allocs if alloc.task_group == group.name]
    live = [alloc for alloc in mine if not alloc.terminal]
    running = [alloc for alloc in live if alloc.all_run]
    runs = counted_runs(state, job, group, mine) if group.once else mine
    done = [
        alloc for alloc in runs if alloc.client_status == ClientStatus.COMPLETE and not alloc.server_terminal
    ]
    metric = None if job.stop else _latest_metric(evals, group.name)
    # a system job has an evaluation for each full node, about which those of other nodes say nothing
    full = {
        each.node_id: each.failed_tg_allocs[group.name]
        for each in (evals if is_system(job) and not job.stop else ())
        if each.status == EvalStatus.BLOCKED and each.node_id and group.name in each.failed_tg_allocs
    }
    lacking = full.keys() - {alloc.node_id for alloc in (*live, *done)}
    metric = metric or (full[min(lacking)] if lacking else None)
    lines: list[str] = []
    if metric is not None:
        lines.extend(placement_lines(state, job, group.name, metric))
    if not job.stop:
        lines.extend(_allocation_lines(job, group, mine, due))
        lines.extend(_without_space(state, live))
        lines.extend(_overlap_lines(live))
        lines.extend(_stopped_migration_lines(runs) if group.once else ())
        lines.extend(_failed_evaluation_lines(evals, metric))
        lines.extend(limit_lines(job, group, mine))
    desired = group.count if not is_system(job) else len(live) + len(done) + len(lacking)
    canaries = sum(1 for alloc in running if alloc.deployment_status and alloc.deployment_status.canary)
    if is_system(job):
        # its canaries replace allocations, and do not run beside them
        canaries = 0
    counted = len(running) - canaries + (len(done) if job.ends(group) or group.may_complete else 0)
    return GroupWhy(
        group=group.name,
        desired=desired,
        running=len(running),
        missing=max(0, desired - counted),
        canaries=canaries,
        lines=tuple(lines),
        metric=metric,
        once=group.once,
    )


def _with_nodes(state: State, job: Job, found: GroupWhy, allocs: list[Allocation], now_ns: int) -> GroupWhy:
    """Add what is known about the nodes, if the group has trouble."""
    if not found.lines:
        return found
    mine = [alloc for alloc in allocs if alloc.task_group == found.group]
    drivers = driver_lines(state, job, found.group, found.metric)
    disks = disk_lines(state, job, found.metric)
    quarantines = quarantine_lines(state, job, found.metric, mine, now_ns)
    return replace(found, lines=(*found.lines, *drivers, *disks, *quarantines))


def _with_last_failure(job: Job, found: GroupWhy, allocs: list[Allocation]) -> GroupWhy:
    """Lead a group with trouble to the output of its last failure, also if that allocation has a replacement."""
    mine = (each for each in allocs if (each.task_group, each.job_version) == (found.group, job.version))
    failed = [each for each in mine if each.client_status == ClientStatus.FAILED]
    if not failed or not found.lines or any(line.startswith(_QUOTE) for line in found.lines):
        return found
    last = max(failed, key=lambda each: each.create_index)
    quoted = [line for _, state in sorted(last.task_states.items()) for line in _quoted(state)]
    lines = (
        [f"Before that, {last.name} ({last.id[:8]}) failed with this error output:", *quoted]
        if quoted
        else []
    )
    hint = f"`encamp job logs -all {shlex.quote(job.id)}` shows the output of the failed allocations."
    return replace(found, lines=(*found.lines, *lines, hint))


def _latest_metric(evals: list[Evaluation], group: str) -> AllocMetric | None:
    """The group's metric in the newest finished or blocked evaluation; None: everything was placed."""
    for evaluation in evals:
        if evaluation.status in (EvalStatus.BLOCKED, EvalStatus.COMPLETE, EvalStatus.FAILED):
            return evaluation.failed_tg_allocs.get(group)
    return None


def _failed_evaluation_lines(evals: list[Evaluation], metric: AllocMetric | None) -> list[str]:
    if not evals or metric is not None or evals[0].status != EvalStatus.FAILED:
        return []
    reason = evals[0].status_description or "no reason was given"
    return [f"The last evaluation ({evals[0].id[:8]}) failed: {reason}. It will be retried automatically."]


def _allocation_lines(job: Job, group: TaskGroup, mine: list[Allocation], due: dict[str, str]) -> list[str]:
    """Lines for what was placed but does not run: what its tasks report."""
    lines: list[str] = []
    latest: dict[str, Allocation] = {}
    running = {alloc.id for alloc in mine if alloc.server_terminal and not alloc.client_terminal}
    for alloc in sorted(mine, key=lambda a: (a.create_index, a.id)):
        latest[alloc.node_id if is_system(job) else alloc.name] = alloc
    for alloc in latest.values():
        if alloc.desired_status == DesiredStatus.EVICT and not alloc.next_allocation:
            lines.append(f"{alloc.name} ({alloc.id[:8]}) was {alloc.desired_description}")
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
                f"{where} was lost with its node before it started, like its predecessor: the job may be "
                f"crashing its nodes. Another node will be tried {due[alloc.id]}"
            )
        elif alloc.client_status == ClientStatus.PENDING:
            is_awaited = alloc.previous_allocation in running
            unknown = "its predecessor is still running" if is_awaited else "its node has not reported"
            first, *source = _main_event_lines(alloc) or _setup_lines(alloc) or [unknown]
            lines += [f"{where} is placed but has not started yet: {first}", *source]
        elif alloc.client_status == ClientStatus.FAILED:
            then = _next(job, group, alloc, due)
            first, *source = _failure_lines(alloc)
            lines += [f"{where} failed: {first}{then}", *source]
            lines += [line for _, state in sorted(alloc.task_states.items()) for line in _quoted(state)]
        else:
            lines.append(
                f"{where} is {alloc.client_status.value}: {alloc.client_description or 'its node is unreachable'}"
            )
    if any(line.startswith(_QUOTE) for line in lines):
        lines.append(f"`encamp job logs -stderr -all {shlex.quote(job.id)}` shows the full error output.")
    has_failed = any(alloc.client_status == ClientStatus.FAILED for alloc in latest.values())
    if has_failed and job.type == JobType.BATCH and job.status == JobStatus.DEAD and job.run is None:
        lines.append(f"`encamp job retry {shlex.quote(job.id)}` runs only what has failed again.")
    if any(_waits_out_delay(alloc, due) for alloc in latest.values()):
        only_group = ["-group", group.name] if len(job.task_groups) > 1 else []
        restart = shlex.join(["encamp", "job", "restart", *only_group, job.id])
        lines.append(f"`{restart}` makes the next attempt now.")
    return lines


def _waits_out_delay(alloc: Allocation, due: dict[str, str]) -> bool:
    """Whether its replacement waits for the reschedule delay, or one of its tasks for the restart delay."""
    if alloc.client_status == ClientStatus.FAILED:
        return alloc.id in due and not alloc.server_terminal
    if alloc.terminal or alloc.client_status == ClientStatus.UNKNOWN:
        return False
    crash = alloc.crash
    return crash is not None and not crash.restarted_at_ns


def _without_space(state: State, live: list[Allocation]) -> list[str]:
    """Lines for allocations with a task that must start on a node whose disk is full."""
    return [
        f"{alloc.name} ({alloc.id[:8]}) cannot start a task on {node.name or node.id[:8]}: {node.disk_problem}"
        for alloc in live
        if alloc.client_status == ClientStatus.PENDING
        or any(task.waits_for_restart for task in alloc.task_states.values())
        if (node := state.node(alloc.node_id)) is not None and node.disk_problem and not node.lost
    ]


def _setup_lines(alloc: Allocation) -> list[str]:
    """What the node has last said about the preparation of a task."""
    for name, state in sorted(alloc.task_states.items()):
        if state.events and state.events[-1].type in (EventType.TASK_SETUP, EventType.DRIVER):
            return [f"task {name!r}: {state.events[-1].lines[0]}"]
    return []


def _restarting(alloc: Allocation) -> list[str]:
    """Tasks of a running allocation that are not running: between two restarts, or dead."""
    if alloc.client_status != ClientStatus.RUNNING:
        return []
    words = []
    for name, state in sorted(alloc.task_states.items()):
        if state.waits_for_restart:
            last = state.events[-1].lines[0] if state.events else ""
            why, *source = state.cause.lines if state.cause is not None else [""]
            said = ". ".join(dict.fromkeys(filter(None, (why, last))))
            is_requested = state.cause is not None and REQUESTED in state.cause.details
            count = 0 if is_requested else state.policy_restarts
            doing = f"keeps restarting ({many(count, 'restart')})" if count else "is being restarted"
            words.append(f"task {name!r} of {alloc.name} ({alloc.id[:8]}) {doing}: {said}")
            words += [*source, *_quoted(state)]
    return words


def _quoted(state: TaskState) -> list[str]:
    """What a task wrote to standard error before it failed."""
    return [f"{_QUOTE}{line}" for line in state.last_stderr]


def _next(job: Job, group: TaskGroup, alloc: Allocation, due: dict[str, str]) -> str:
    if alloc.id in due:
        return f"; it will be replaced {due[alloc.id]}"
    policy = group.reschedule_policy
    if policy is None or (not policy.unlimited and policy.attempts == 0):
        if group.once:
            return "; the next deployment runs it again"
        # a Compose file has no such policy, but `restart`
        return (
            "; it is not started again" if job.is_project else "; the reschedule policy allows no replacement"
        )
    return "" if job.type == JobType.SERVICE else "; its reschedule attempts are used up"


def _failure_lines(alloc: Allocation) -> list[str]:
    """Why an allocation has failed."""
    if ending := alloc.imposed_ending:
        return [ending]
    return _main_event_lines(alloc) or [alloc.client_description]


def cause_of_failure(state: State, launch: Job) -> str:
    """Why a launch has failed, in one line without the output of its tasks."""
    undone = undone_allocations(launch, state.allocs_by_job(*launch.key))
    if not undone:
        evals = sorted(state.evals_by_job(*launch.key), key=lambda evaluation: evaluation.modify_index)
        reasons = evals[-1].abandoned.values() if evals else ()
        return next(iter(reasons), "it has ended without completing its work")
    first = min(undone, key=lambda alloc: alloc.modify_index)
    if first.client_status == ClientStatus.FAILED:
        cause = _failure_lines(first)[0]
    else:
        cause = first.desired_description or first.client_description or "it was cut off"
    if sum(group.count for group in launch.task_groups) > 1:
        cause = f"{first.task_group}[{first.index}]: {cause}"
    return cause if len(undone) == 1 else f"{cause} (and {len(undone) - 1} more)"


def _main_event_lines(alloc: Allocation) -> list[str]:
    """The lines of the most important task event; of several, the newest. If a task has failed, only it counts."""
    states = sorted(alloc.task_states.items())
    for kind in _IMPORTANT_EVENTS:
        for name, state in [(name, state) for name, state in states if state.failed] or states:
            for event in reversed(state.events):
                if event.type == kind:
                    # the reason for which the node stopped a task says more than its exit code
                    event = (state.cause or event) if kind == "Terminated" else event
                    return [f"task {name!r}: {event.type}: {event.lines[0]}", *event.lines[1:]]
    return []


def with_dependencies(
    state: State,
    job: Job,
    groups: Sequence[GroupWhy],
    evals: Sequence[Evaluation],
    now_ns: int,
    explain: Callable[[Job], JobWhyResponse],
) -> list[GroupWhy]:
    """Add the chain of causes. `evals`: the newest first. `explain`: the answer for another job, without its chains."""
    latest = next((each for each in evals if each.status in (EvalStatus.BLOCKED, EvalStatus.COMPLETE)), None)
    gates, found = Gates(state, job.namespace, now_ns), []
    unscheduled = [group for group in job.task_groups if group.schedule is None]
    for group, shown in zip(unscheduled, groups, strict=True):
        if latest is not None and group.name in latest.abandoned:
            reason = latest.abandoned[group.name]
            shown = replace(
                shown, lines=(f"The group will not run: {reason}", *shown.lines), abandoned=reason
            )
        elif (
            latest is not None and group.name in latest.awaited and (gate := gates.of(job, group)) is not None
        ):
            lines = [
                f"The group is waiting: {gate.chain[0]}",
                *(f"  because {link}" for link in gate.chain[1:]),
            ]
            # the groups of this job have their own sections
            if (
                gate.cause is not None
                and gate.cause[0] != job.id
                and (other := state.job(job.namespace, gate.cause[0]))
            ):
                cause = next(each for each in explain(other).groups if each.group == gate.cause[1])
                lines += [f"    {line}" for line in cause.lines]
            shown = replace(shown, lines=(*lines, *shown.lines), waits_for=gate.chain)
        found.append(shown)
    return found
