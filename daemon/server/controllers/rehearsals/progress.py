"""Judges how far a rehearsal has got. Pure: each function returns the rehearsal as it should be stored now."""

from collections.abc import Iterator

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import DeploymentStatus, NodeStatus
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring.condition import CHECK_CAUSES, Cause, Phase
from daemon.model.policies import HOUR
from daemon.model.releases.rehearsal import Rehearsal, RehearsedVolume, Result, Stage
from daemon.model.runs.completion import did_its_work
from daemon.model.storage.volume import DynamicVolume, anonymous_name
from daemon.model.tasks import EventType
from daemon.model.wording import span
from daemon.state.state import State
lazy from daemon.server.why.job import explanations

#: how long all services must stay ready. A program that reads damaged data often dies soon after its start.
SETTLE_NS = 10 * NS_PER_S
_RESTORE_MAX_NS = 24 * HOUR
_REASON_CHARS_MAX = 2000


def ended(rehearsal: Rehearsal, result: Result, now_ns: int, reason: str = "", output: str = "") -> Rehearsal:
    """With its result. Its copy is deleted next."""
    reason = reason[:_REASON_CHARS_MAX]
    return replace(
        rehearsal, stage=Stage.CLEANING, result=result, reason=reason, output=output, ended_ns=now_ns
    )


def interrupted(state: State, rehearsal: Rehearsal, now_ns: int) -> Rehearsal | None:
    """The end of a rehearsal that cannot go on at any stage; None: it can."""
    copy = state.job(rehearsal.namespace, rehearsal.copy_id)
    node = state.node(rehearsal.node_id)
    is_restoring = rehearsal.stage is Stage.RESTORING
    if copy is None or (copy.stop and not is_restoring):
        return ended(rehearsal, Result.CANCELLED, now_ns, "its copy was stopped")
    if state.job(rehearsal.namespace, rehearsal.job_id) is None:
        return ended(rehearsal, Result.CANCELLED, now_ns, "the job was purged")
    if node is None or node.status != NodeStatus.READY:
        reason = f"node {rehearsal.node_name} went down"
    elif node.drain_strategy is not None:
        reason = f"node {node.name} is being drained"
    elif node.disk_problem:
        reason = f"the disk of node {node.name} is full"
    elif is_restoring and now_ns > rehearsal.began_ns + _RESTORE_MAX_NS:
        reason = f"the restore did not end within {span(_RESTORE_MAX_NS / NS_PER_S)}"
    elif not is_restoring and now_ns > rehearsal.restored_ns + rehearsal.timeout_ns:
        waiting = "; ".join(_waits(state, copy)) or "it was about to end"
        if rehearsal.stage is Stage.ACTING:
            waiting = f'the action "{rehearsal.action}" was still running'
        reason = f"it timed out after {span(rehearsal.timeout_ns / NS_PER_S)}: {waiting}"
    else:
        return None
    return ended(rehearsal, Result.FAILED, now_ns, reason)


def own_volumes(state: State, rehearsal: Rehearsal) -> list[DynamicVolume]:
    """Those that were made for it, with those that its restore and its containers have added."""
    names = {volume.copy_name for volume in rehearsal.volumes}
    names |= {anonymous_name(rehearsal.copy_id, name) for name in rehearsal.groups}
    in_namespace = (volume for volume in state.volumes.all() if volume.namespace == rehearsal.namespace)
    return [volume for volume in in_namespace if (volume.copy_of or volume.name) in names]


def after_restore(state: State, rehearsal: Rehearsal, now_ns: int) -> Rehearsal:
    """When the operation of its volumes has ended. An application would initialize an empty volume, and pass."""
    volumes = []
    for volume in rehearsal.volumes:
        record = state.volumes.get(rehearsal.namespace, volume.copy_name, rehearsal.node_id)
        row = state.volumes.repositories.get(volume.repository)
        if record is not None and record.operation is not None and row is not None:
            if record.operation.error:
                return failed_restore(rehearsal, record.operation.error, now_ns)
            volume = replace(volume, snapshot=record.operation.snapshot)
            for snapshot in row.listed:
                if snapshot.id == volume.snapshot:
                    volume = replace(
                        volume, snapshot_time_ns=snapshot.time_ns, size_bytes=snapshot.size_bytes
                    )
        volumes.append(volume)
    rehearsal = replace(rehearsal, volumes=tuple(volumes), restored_ns=now_ns)
    has_data = any(volume.size_bytes for volume in volumes)
    for volume in volumes:
        if volume.size_bytes == 0 and not (has_data and _was_never_used(state, volume)):
            reason = f'snapshot {volume.snapshot} of volume "{volume.name}" is empty'
            return ended(rehearsal, Result.FAILED, now_ns, reason)
    return replace(rehearsal, stage=Stage.STARTING)


def _was_never_used(state: State, volume: RehearsedVolume) -> bool:
    """Many projects have a volume that stays empty, such as one for plugins."""
    row = state.volumes.repositories.get(volume.repository)
    return row is not None and not any(snapshot.size_bytes for snapshot in row.listed)


def failed_restore(rehearsal: Rehearsal, error: str, now_ns: int) -> Rehearsal:
    """People know the volumes by the names of the originals."""
    for volume in sorted(rehearsal.volumes, key=lambda volume: -len(volume.copy_name)):
        error = error.replace(volume.copy_name, volume.name)
    return ended(rehearsal, Result.FAILED, now_ns, f"the restore failed: {error}")


def after_start(state: State, rehearsal: Rehearsal, copy: Job, now_ns: int) -> Rehearsal:
    """While its copy starts or settles."""
    if failure := _failure(state, copy):
        return ended(rehearsal, Result.FAILED, now_ns, *failure)
    if any(_waits(state, copy)):
        return replace(rehearsal, stage=Stage.STARTING, ready_ns=0)
    if rehearsal.stage is Stage.STARTING:
        return replace(rehearsal, stage=Stage.SETTLING, ready_ns=now_ns)
    if now_ns < rehearsal.ready_ns + SETTLE_NS:
        return rehearsal
    if _has_just_crashed(state, copy, now_ns):
        return replace(rehearsal, stage=Stage.STARTING, ready_ns=0)
    rehearsal = replace(rehearsal, settled_ns=now_ns)
    return (
        replace(rehearsal, stage=Stage.ACTING)
        if rehearsal.action
        else ended(rehearsal, Result.PASSED, now_ns)
    )


def _has_just_crashed(state: State, copy: Job, now_ns: int) -> bool:
    """A crash and its restart may both lie between two passes. One that has recurred must stay away for longer."""
    conditions = (alloc.condition for alloc in state.allocs_by_job(*copy.key) if not alloc.terminal)
    crashes = (condition.crash for condition in conditions if condition and condition.crash)
    return any(
        now_ns < (crash.settled_at_ns if crash.is_repeated else crash.restarted_at_ns + SETTLE_NS)
        for crash in crashes
    )


def _is_finished(group: TaskGroup, alloc: Allocation) -> bool:
    return (group.once or group.may_complete) and did_its_work(alloc)


def _is_ready(alloc: Allocation) -> bool:
    """An instance whose script check warns is ready, but not healthy. Many do while their program starts."""
    condition = alloc.condition
    if condition is None or not alloc.is_healthy:
        return False
    return condition.phase is Phase.READY or condition.cause is Cause.OPTIONAL_CHECK


def _failure(state: State, copy: Job) -> tuple[str, str] | None:
    """Why the copy will not become ready, and the last lines of the task that has failed."""
    for alloc in sorted(state.allocs_by_job(*copy.key), key=lambda alloc: alloc.create_index):
        group = copy.group(alloc.task_group)
        assert group is not None
        if (alloc.terminal or alloc.is_unhealthy) and not _is_finished(group, alloc):
            subject = f"the migration {group.name}" if group.once else group.name
            return f"{subject} failed: {_why_ended(alloc)}", _last_lines(alloc)
    for evaluation in state.evals_by_job(*copy.key):
        for name, lines in explanations(state, evaluation).items():
            return f"{name} does not fit: {' '.join(line.strip() for line in lines)}", ""
    deployment = state.latest_deployment(*copy.key)
    if deployment is not None and deployment.status is DeploymentStatus.FAILED:
        return deployment.status_description, ""
    return None


def _why_ended(alloc: Allocation) -> str:
    for task in alloc.task_states.values():
        if task.failed and task.cause is not None:
            return task.cause.lines[0]
    events = (event for task in alloc.task_states.values() for event in task.events)
    verdict = next((event.lines[0] for event in events if event.type == EventType.ALLOC_UNHEALTHY), "")
    return alloc.desired_description or verdict or _why_not_ready(alloc) or "it has ended"


def _why_not_ready(alloc: Allocation) -> str:
    condition = alloc.condition
    if condition is None:
        return ""
    return condition.explanation or ("its checks had not passed" if condition.cause in CHECK_CAUSES else "")


def _last_lines(alloc: Allocation) -> str:
    return "\n".join(next((task.last_stderr for task in alloc.task_states.values() if task.last_stderr), ()))


def _waits(state: State, copy: Job) -> Iterator[str]:
    """One clause for each group that is neither ready nor finished."""
    allocs = list(state.allocs_by_job(*copy.key))
    for group in copy.task_groups:
        own = [alloc for alloc in allocs if alloc.task_group == group.name]
        if len(own) < group.count:
            yield f"{group.name} had not begun"
        for alloc in (alloc for alloc in own if not _is_finished(group, alloc)):
            if group.once:
                yield f"the migration {group.name} had not ended"
            elif not _is_ready(alloc):
                why = _why_not_ready(alloc)
                yield f"{group.name} was not ready" + (f" ({why})" if why else "")
