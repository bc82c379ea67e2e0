"""Apply: deployments begin, change, are promoted, and end. Pure.

Theory: one entry makes a complete change. In particular, the entry that fails a deployment also reverts its job to the
newest stable version, so that no crash can come between the two. A deployment that has ended does not change any more,
unless it fails on probation, and a promotion is never undone.

Not here: counters and deadlines that follow from allocations (`deployment_counts`); when to do what (the watcher).
"""

from math import inf

from msgspec.structs import replace

from daemon.jobspec.updates import leaves_alone
from daemon.model.alloc import Allocation, AllocHealth
from daemon.model.enums import DeploymentStatus
from daemon.model.errors import Conflict, EncampError, InvalidInput, NotFound
from daemon.model.job import Job
from daemon.model.releases.deployment import (
    Deployment,
    DeploymentChange,
    GroupDeployment,
    reverted_to,
    words_of,
)
from daemon.model.releases.history import ReleaseNote
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.storage.seeds import hidden_data
from daemon.state import since
from daemon.state.allocs.deployment_counts import restarted, stopped
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.jobs import add_version
from daemon.state.apply.tags import set_stable
from daemon.state.changes import DeploymentChanged
from daemon.state.commands import DeploymentHealth, DeploymentPromote, DeploymentStatusUpdate
from daemon.state.commands.deployments import DeploymentWait, ReleaseFail
from daemon.state.fallbacks import Fallbacks
from daemon.state.job_versions import newest_stable, repeated, same_spec, with_current_counts
from daemon.state.routes import Routes, with_restrictions

NEWER = "superseded by a newer version of the job"
BY_HAND = "allocations were marked as unhealthy by hand"


def begin_deployment(draft: Draft, wanted: Deployment, moved: str) -> None:
    """Store the deployment of a plan. If it exists already, it keeps its progress.

    `moved`: why the plan's job is out of date, if it is.
    """
    stored = draft.tables.deployments.get(wanted.id)
    if stored is not None and not stored.active:
        draft.drop(wanted.id, f"the deployment is already {stored.status}")
        return
    if moved:
        draft.drop(wanted.id, moved)
        return
    older = draft.tables.deployments.active_of((wanted.namespace, wanted.job_id))
    if older is not None and older.id != wanted.id:
        _set_status(draft, older, DeploymentStatus.CANCELLED, NEWER)
    known = stored.task_groups if stored is not None else {}
    fresh = {name: _kept(known.get(name), group) for name, group in wanted.task_groups.items()}
    groups = {**known, **fresh}
    if stored is not None:
        draft.put_deployment(replace(stored, task_groups=groups))
    else:
        draft.put_deployment(replace(wanted, task_groups=groups))


def _kept(stored: GroupDeployment | None, wanted: GroupDeployment) -> GroupDeployment:
    """The wanted settings of the group, with its progress so far."""
    seen = stored or GroupDeployment()
    return replace(
        wanted,
        promoted=seen.promoted,
        placed_canaries=seen.placed_canaries,
        placed_allocs=seen.placed_allocs,
        healthy_allocs=seen.healthy_allocs,
        unhealthy_allocs=seen.unhealthy_allocs,
        require_progress_by_ns=seen.require_progress_by_ns,
    )


def change_deployment(draft: Draft, change: DeploymentChange) -> None:
    """End a deployment as a plan says. One that has ended already stays as it is."""
    row = draft.tables.deployments.get(change.deployment_id)
    refused = _refusal(row, change.deployment_id)
    if row is None or refused is not None:
        draft.drop(change.deployment_id, str(refused))
        return
    rollout = draft.tables.rollouts.get((row.namespace, row.job_id))
    is_part = rollout is not None and rollout.is_open and rollout.job_version == row.job_version
    if is_part and change.status == DeploymentStatus.SUCCESSFUL:
        # the version is not stable yet: another region may still fail it
        _set_status(draft, row, DeploymentStatus.BLOCKED, "waiting for the other regions")
    else:
        _set_status(draft, row, change.status, change.status_description)


@applies(DeploymentStatusUpdate)
def apply_status(draft: Draft, command: DeploymentStatusUpdate) -> None:
    """Change a deployment's status, and revert its job if requested."""
    change = command.change
    row = _open(draft, change.deployment_id)
    if row is None:
        return
    words, reverted = change.status_description, -1
    if command.revert and change.status == DeploymentStatus.FAILED:
        words, reverted = _revert(draft, row, words)
    _set_status(draft, row, change.status, words)
    _answer(draft, row, command.evaluation, reverted)


@applies(ReleaseFail)
def apply_release_fail(draft: Draft, command: ReleaseFail) -> None:
    """Fail a release. Neither it nor a version that the revert skips is stable afterwards."""
    row = draft.tables.deployments.get(command.deployment_id)
    if row is None or not row.is_on_probation(draft.time_ns):
        row = _open(draft, command.deployment_id)
    if row is None:
        return
    if row.placed_allocs != command.placed_allocs:
        draft.changes.result = Conflict(
            f"deployment {row.id} has just placed an allocation; try again", deployment_id=row.id
        )
        return
    key = (row.namespace, row.job_id)
    set_stable(draft, key, row.job_version, False)
    words, reverted = command.description, -1
    if command.reverts_to >= 0:
        words, reverted = _revert(draft, row, words, up_to=command.reverts_to)
    elif command.kept_data and (undone := _undo_values(draft, row)) >= 0:
        words, reverted = f"{words}; its change of values is undone", undone
    if reverted >= 0:
        for version in draft.tables.old_versions.get(key) or ():
            if version.version > reverted:
                set_stable(draft, key, version.version, False)
    _set_status(draft, replace(row, kept_data=command.kept_data), DeploymentStatus.FAILED, words)
    _answer(draft, row, command.evaluation, reverted)


@applies(DeploymentPromote)
def apply_promote(draft: Draft, command: DeploymentPromote) -> None:
    """Promote groups, if enough of their canaries are healthy."""
    row = _open(draft, command.deployment_id)
    if row is None:
        return
    canaried = [n for n, group in row.task_groups.items() if group.desired_canaries and not group.promoted]
    named = canaried if command.groups is None else list(dict.fromkeys(command.groups))
    unknown = [name for name in named if name not in row.task_groups]
    waiting = [name for name in named if name in canaried]
    problems = [f"it has no group {name!r}" for name in unknown]
    if not waiting and not unknown:
        problems.append(
            "no canaries are waiting for promotion" + (f" in {', '.join(named)}" if named else "")
        )
    problems += [words for name in waiting if (words := _unready(draft, name, row.task_groups[name]))]
    if problems:
        draft.changes.result = InvalidInput(
            f"deployment {row.id} cannot be promoted: " + "; ".join(problems),
            deployment_id=row.id,
            problems=problems,
        )
        return
    groups = {
        name: replace(group, promoted=group.promoted or name in waiting)
        for name, group in row.task_groups.items()
    }
    after = replace(row, task_groups=groups)
    if after.status == DeploymentStatus.RUNNING:
        after = replace(after, status_description=words_of(groups.values()))
        after = restarted(after, draft.time_ns, waiting)
    draft.put_deployment(after)
    for name in waiting:
        _unmark(draft, row.task_groups[name])
    _answer(draft, row, command.evaluation, -1)


@applies(DeploymentHealth)
def apply_health(draft: Draft, command: DeploymentHealth) -> None:
    """Store health that a person has set; an unhealthy allocation ends the deployment."""
    row = _open(draft, command.deployment_id)
    if row is None:
        return
    judged = {**dict.fromkeys(command.healthy, True), **dict.fromkeys(command.unhealthy, False)}
    found = {alloc_id: draft.tables.allocs.bare(alloc_id) for alloc_id in judged}
    foreign = [id_ for id_, alloc in found.items() if alloc is None or alloc.deployment_id != row.id]
    if foreign:
        draft.changes.result = NotFound(
            f"deployment {row.id} has no allocation {', '.join(foreign)}; nothing was changed",
            deployment_id=row.id,
        )
        return
    for alloc_id, before in found.items():
        if before is not None:
            _judge(draft, before, judged[alloc_id])
    reverted = -1
    if command.unhealthy:
        draft.count_deployments()
        row = draft.tables.deployments.get(row.id) or row
        words = BY_HAND
        if command.revert:
            words, reverted = _revert(draft, row, words)
        _set_status(draft, row, DeploymentStatus.FAILED, words)
    _answer(draft, row, command.evaluation, reverted)


def _judge(draft: Draft, before: Allocation, healthy: bool) -> None:
    canary = before.deployment_status.canary if before.deployment_status is not None else False
    health = AllocHealth(healthy=healthy, timestamp_ns=draft.time_ns, canary=canary, modify_index=draft.index)
    _put_health(draft, before, health)


def _put_health(draft: Draft, before: Allocation, health: AllocHealth) -> None:
    is_promoted = (
        before.deployment_status is not None and before.deployment_status.canary and not health.canary
    )
    # its node must hear of the promotion, because the tags of its services change
    tells_node = is_promoted and bool(draft.tables.services.of_alloc(before.id))
    draft.change_alloc(before, deployment_status=health, tells_node=tells_node)


def _unmark(draft: Draft, group: GroupDeployment) -> None:
    """Remove the marks of promoted canaries: they are normal allocations now."""
    for alloc_id in group.placed_canaries:
        before = draft.tables.allocs.bare(alloc_id)
        if before is not None and before.deployment_status is not None and before.deployment_status.canary:
            _put_health(
                draft, before, replace(before.deployment_status, canary=False, modify_index=draft.index)
            )


def _unready(draft: Draft, name: str, group: GroupDeployment) -> str:
    """Why the group's canaries may not be promoted yet, or ""."""
    canaries = [draft.tables.allocs.bare(alloc_id) for alloc_id in group.placed_canaries]
    healthy = sum(
        1
        for alloc in canaries
        if alloc is not None
        and not alloc.terminal
        and alloc.deployment_status is not None
        and alloc.deployment_status.healthy
    )
    if healthy >= group.desired_canaries:
        return ""
    return f"group {name!r} has {healthy} healthy canaries of {group.desired_canaries}"


def _open(draft: Draft, deployment_id: str) -> Deployment | None:
    """The deployment, if it may still change; else the result is the reason."""
    row = draft.tables.deployments.get(deployment_id)
    refused = _refusal(row, deployment_id)
    if refused is not None:
        draft.changes.result = refused
        return None
    return row


def _refusal(row: Deployment | None, deployment_id: str) -> EncampError | None:
    if row is None:
        return NotFound(f"deployment not found: {deployment_id!r}", deployment_id=deployment_id)
    if not row.active:
        return Conflict(
            f"deployment {row.id} is already {row.status} and cannot be updated",
            deployment_id=row.id,
            has_ended=True,
        )
    return None


def _set_status(draft: Draft, row: Deployment, status: DeploymentStatus, words: str) -> None:
    if status == DeploymentStatus.PAUSED:
        row = stopped(row)
    elif status == DeploymentStatus.RUNNING and row.status == DeploymentStatus.PAUSED:
        row = restarted(row, draft.time_ns)
    elif status == DeploymentStatus.SUCCESSFUL:
        set_stable(draft, (row.namespace, row.job_id), row.job_version, True)
        if row.has_probation:
            probation_ns = max(group.probation_ns for group in row.task_groups.values())
            row = replace(row, probation_until_ns=draft.time_ns + probation_ns)
    draft.put_deployment(replace(row, status=status, status_description=words))


def _fallbacks(draft: Draft, job: Job, stable: Job) -> Fallbacks:
    deployments = draft.tables.deployments.of_job(job.key)
    return Fallbacks(job, draft.tables.old_versions.get(job.key) or (), stable, deployments)


def _undo_values(draft: Draft, row: Deployment, *, up_to: float = inf) -> int:
    """Undo a change of values, but not the release under it. Returns the version that the job repeats, or -1."""
    key = (row.namespace, row.job_id)
    job, old_versions = draft.tables.jobs.get(key), draft.tables.old_versions.get(key) or ()
    stable = newest_stable(tuple(version for version in old_versions if version.version <= up_to))
    if draft.tables.feature_level < since.SEPARATE_VALUES or stable is None:
        return -1
    if job is None or job.stop or job.version != row.job_version:
        return -1
    earlier = _fallbacks(draft, job, stable).of_values()
    if earlier is None:
        return -1
    spec = repeated(
        with_current_counts(earlier, job, {group.name for group in job.task_groups}), draft.time_ns
    )
    spec = replace(spec, is_undone_on_failure=earlier.is_undone_on_failure)
    source = (draft.tables.sources.get(key) or {}).get(job.version)
    add_version(draft, job, spec, source, note=ReleaseNote(returns_to=earlier.version))
    return earlier.version


def _revert(draft: Draft, row: Deployment, words: str, *, up_to: float = inf) -> tuple[str, int]:
    """Revert the job to the newest stable version up to that one. Returns the description, and the version or -1."""
    key = (row.namespace, row.job_id)
    job = draft.tables.jobs.get(key)
    if job is None or job.stop or job.version != row.job_version:
        return f"{words}; the job has changed since, and is not reverted", -1
    old_versions = draft.tables.old_versions.get(key) or ()
    stable = newest_stable(tuple(version for version in old_versions if version.version <= up_to))
    if stable is None:
        return f"{words}; there is no stable version to revert to", -1
    if (undone := _undo_values(draft, row, up_to=up_to)) >= 0:
        return words + reverted_to(undone), undone
    if draft.tables.feature_level >= since.SEPARATE_VALUES:
        stable = _fallbacks(draft, job, stable).of_release()
    if why := hidden_data(job, stable):
        return f"{words}; it was not reverted, because {why}", -1
    written, stable = stable, with_current_counts(stable, job, also=row.scaled_groups)
    if draft.tables.feature_level >= since.BUDGET:
        stable = with_restrictions(stable, job)
    if same_spec(stable, job):
        return (
            f"{words}; the newest stable version ({stable.version}) has the same specification as this one",
            -1,
        )
    source = (draft.tables.sources.get(key) or {}).get(stable.version)
    source = (
        source.recounted(written, stable) if source and (stable.has_targets or row.scaled_groups) else source
    )
    if stable.claims != written.claims:
        # whoever submits that text again would undo the restrictions
        source = None
    spec = repeated(Routes(draft.tables).without_conflicts(stable), draft.time_ns)
    excused = tuple(name for name in job.excused_groups if leaves_alone(job, spec, name))
    # its values of `env set` are still to be proven, if they are not the stable version's own
    is_unproven = all(
        each.env_overrides != spec.env_overrides for each in old_versions if each.version == stable.version
    )
    spec = replace(spec, excused_groups=excused, is_undone_on_failure=is_unproven)
    add_version(draft, job, spec, source, note=ReleaseNote(returns_to=stable.version))
    return words + reverted_to(stable.version), stable.version


def _answer(draft: Draft, row: Deployment, evaluation: Evaluation | None, reverted: int) -> None:
    job = draft.tables.jobs.get((row.namespace, row.job_id))
    stored = ""
    if evaluation is not None and job is not None:
        draft.put_eval(replace(evaluation, job_modify_index=job.job_modify_index))
        stored = evaluation.id
    draft.changes.result = DeploymentChanged(deployment_id=row.id, eval_id=stored, reverted_version=reverted)


@applies(DeploymentWait)
def apply_deployment_wait(draft: Draft, command: DeploymentWait) -> None:
    """Pause and restart progress deadlines."""
    row = draft.tables.deployments.get(command.deployment_id)
    if row is None or not row.active:
        draft.drop(command.deployment_id, "the deployment has ended")
        return
    groups = dict(row.task_groups)
    for name, group in row.task_groups.items():
        if (waits := name in command.groups) != group.waiting:
            runs = not waits and group.progress_deadline_ns and row.status == DeploymentStatus.RUNNING
            by_ns = draft.time_ns + group.progress_deadline_ns if runs else 0
            groups[name] = replace(group, waiting=waits, require_progress_by_ns=by_ns)
    draft.put_deployment(replace(row, task_groups=groups))
