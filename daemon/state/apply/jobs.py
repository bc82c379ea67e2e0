"""Apply: register, stop and purge jobs. Pure."""

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.enums import DesiredStatus, EvalStatus, JobStatus
from daemon.model.errors import Conflict, EncampError, InvalidInput, NotFound, index_conflict
from daemon.model.job import Job, JobSource
from daemon.model.releases.deployment import is_to_retry
from daemon.model.releases.encrypted_env import EncryptedValue, value_keys
from daemon.model.releases.history import ReleaseNote
from daemon.model.releases.rollout import Phase
from daemon.model.scheduling.evaluation import Evaluation
from daemon.state import since
from daemon.state.allocs.table import JobKey
from daemon.state.apply.acl import key_fault
from daemon.state.apply.backup_policies import put_policies
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.env import forget_values_of, keep_values
from daemon.state.apply.job_logs import purge_logs, remember_nodes
from daemon.state.apply.kept_work import keep_completed
from daemon.state.apply.launches import plan_launches
from daemon.state.apply.releases import record_submission, record_version
from daemon.state.apply.run_stops import stop_run
from daemon.state.apply.uploads import removed_upload
from daemon.state.changes import JobRegistered
from daemon.state.commands import JobDeregister, JobRegister, JobsPurge
from daemon.state.job_versions import as_launched, same_spec, with_current_counts, without_unplaced
from daemon.state.releases import Releases
from daemon.state.routes import Routes
from daemon.state.scopes import Scopes

_NO_NOTE = ReleaseNote()


@applies(JobRegister)
def apply_register(draft: Draft, command: JobRegister) -> None:
    """Create a job or a new version; an equal spec makes none. The evaluation is stored in any case."""
    stored = draft.tables.jobs.get(command.job.key)
    refused = (
        _refusal(stored, command)
        or _deleted_place(draft, command.job)
        or removed_upload(draft, command.job)
        or _taken_routes(draft, command.job, command.replaces)
        or _outdated_overrides(draft, stored, command)
        or _lost_values(draft, command)
        or _changed_volume(draft, command)
    )
    if refused is not None:
        draft.changes.result = refused
        return
    # the autoscaler may have changed a count since the handler read it
    spec = with_current_counts(as_launched(stored, command.job), stored)
    changed = stored is None or not same_spec(stored, spec)
    note = command.note or _NO_NOTE
    if changed and (refused := Releases(draft.tables, spec.key).refusal(spec, note)) is not None:
        draft.changes.result = refused
        return
    policies = put_policies(draft, command.volumes)
    if command.job.multiregion is None:
        _cancel_rollout(draft, command.job.key, "the job was submitted for this region alone")
    if stored is not None and not changed:
        job = stored
        if spec.env_file_tasks not in (None, stored.env_file_tasks):
            job = replace(stored, env_file_tasks=spec.env_file_tasks, modify_index=draft.index)
            draft.put_job(job)
        if note.commit_time_s and spec.commit != job.commit:
            # as after an amendment or a squash, whose earlier commit no clone will have
            job = replace(job, commit=spec.commit, modify_index=draft.index)
            draft.put_job(job)
        if spec.files_id not in (None, job.files_id):
            job = _with_new_files(draft, job, spec, command.values or ())
        latest = draft.tables.deployments.latest(job.key)
        if latest is not None and latest.job_version == job.version and is_to_retry(latest):
            draft.put_deployment(replace(latest, retried=True))
    else:
        spec, source = without_unplaced(spec, draft.tables.summaries.get(spec.key)), command.source
        source = source.recounted(command.job, spec) if source and spec.has_targets else source
        job = add_version(draft, stored, spec, source, command.next_launch_ns, note)
        for value in command.values or ():
            draft.put(draft.tables.encrypted_values, value)
        forget_values_of(draft, job.key)
    record_submission(draft, job, note, policies)
    if any(group.may_complete for group in job.task_groups):
        for alloc in list(draft.tables.allocs.by_job(job.key)):
            if (after := resubmitted(job, alloc)) is not alloc:
                draft.put_alloc(alloc, replace(after, modify_index=draft.index, modify_time_ns=draft.time_ns))
    _finish(draft, job, changed, command.evaluation)


def _with_new_files(draft: Draft, stored: Job, spec: Job, values: tuple[EncryptedValue, ...]) -> Job:
    """Files that make the same job, such as those with another comment, replace the ones of its version."""
    job = replace(stored, files_id=spec.files_id, mounts=spec.mounts, modify_index=draft.index)
    draft.put_job(job)
    for value in values:
        if value.id == job.files_id:
            draft.put(draft.tables.encrypted_values, value)
    draft.forget_values(job, (stored,))
    return job


def resubmitted(job: Job, alloc: Allocation) -> Allocation:
    """An allocation after its job was submitted. With `may_complete`, one that has ended gives up its name."""
    group = job.group(alloc.task_group) if alloc.client_terminal and not alloc.server_terminal else None
    if group is None or not group.may_complete:
        return alloc
    why = "it had ended, and the job was submitted again"
    return replace(alloc, desired_status=DesiredStatus.STOP, desired_description=why)


def add_version(
    draft: Draft,
    stored: Job | None,
    spec: Job,
    source: JobSource | None,
    next_launch_ns: int = 0,
    note: ReleaseNote = _NO_NOTE,
) -> Job:
    """Make `spec` the latest version of its job."""
    job = replace(
        spec,
        version=stored.version + 1 if stored else 0,
        version_tag=None,
        status=JobStatus.PENDING,
        status_time_ns=0,
        stable=False,
        create_index=stored.create_index if stored else draft.index,
        modify_index=draft.index,
        job_modify_index=draft.index,
    )
    _new_version(draft, stored, job, note)
    draft.remove(draft.tables.full_purges, job.key)
    if stored is not None:
        keep_completed(draft, stored, job, is_revert=note.returns_to >= 0)
    plan_launches(draft, stored, job, next_launch_ns)
    draft.summary_groups(job.key, [group.name for group in job.task_groups])
    if source is not None:
        _keep_source(draft, job, source)
    return job


def carry_source(draft: Draft, before: Job, after: Job) -> None:
    """Give a version that `job scale` or `job stop` has made the source of the one before it."""
    source = (draft.tables.sources.get(before.key) or {}).get(before.version)
    # older servers would apply the same entry without this
    if source is not None and draft.tables.feature_level >= since.CARRIED_SOURCES:
        _keep_source(draft, after, source.recounted(before, after))


def _cancel_rollout(draft: Draft, key: JobKey, why: str) -> None:
    """A version that waits for this region's turn must not replace what a person has asked for since."""
    row = draft.tables.rollouts.get(key)
    if row is not None and row.is_open:
        draft.upsert(draft.tables.rollouts, row.ended(Phase.FAILED, why))


def _keep_source(draft: Draft, job: Job, source: JobSource) -> None:
    sources = draft.tables.sources.get(job.key) or {}
    draft.tables.sources.put(job.key, {**sources, job.version: source})


@applies(JobDeregister)
def apply_deregister(draft: Draft, command: JobDeregister) -> None:
    """Stop a job, or purge it with all that belongs to it."""
    key = (command.namespace, command.job_id)
    stored = draft.tables.jobs.get(key)
    if stored is None:
        draft.changes.result = NotFound(
            f"there is no job {command.job_id} in namespace {command.namespace}", job_id=command.job_id
        )
        return
    if conflict := index_conflict(stored.id, command.enforce_index, stored.job_modify_index):
        draft.changes.result = conflict
        return
    if command.purge and (refusal := Releases(draft.tables, key).purge_refusal):
        draft.changes.result = refusal
        return
    _cancel_rollout(draft, key, "the job was stopped")
    for run in draft.tables.runs_of(key):
        stop_run(draft, run)
    if command.purge and not _must_stop_first(draft, stored, command):
        purge_job(draft, stored)
        _finish(draft, stored, True, command.evaluation)
        return
    if command.no_shutdown_delay:
        _hurry(draft, key)
    job = stored
    if not stored.stop:
        job = replace(
            stored,
            stop=True,
            stable=False,
            version=stored.version + 1,
            version_tag=None,
            reverts_to=-1,
            submitted_by=command.submitted_by,
            modify_index=draft.index,
            job_modify_index=draft.index,
        )
        _new_version(draft, stored, job, ReleaseNote(user_name=command.user_name))
        carry_source(draft, stored, job)
        plan_launches(draft, stored, job, 0)
        for evaluation in draft.tables.evals_of_job(key):
            if evaluation.status == EvalStatus.PENDING and evaluation.wait_until_ns > draft.time_ns:
                draft.end_eval(evaluation, EvalStatus.CANCELED, "the job was stopped")
    if command.purge:
        draft.put(draft.tables.purges, key)
    _finish(draft, job, not stored.stop, command.evaluation)


def _must_stop_first(draft: Draft, job: Job, command: JobDeregister) -> bool:
    """A node kills the tasks of a purged job at once. That is the way out if a stopped job's tasks never end."""
    if draft.tables.feature_level < since.GRACEFUL_PURGES or (job.stop and command.no_shutdown_delay):
        return False
    return any(is_on_nodes(draft, member) for member in (job, *draft.tables.runs_of(job.key)))


def is_on_nodes(draft: Draft, job: Job) -> bool:
    """Whether an allocation of the job has not ended on its node."""
    return any(not alloc.client_terminal for alloc in draft.tables.allocs.by_job(job.key, brief=True))


@applies(JobsPurge)
def apply_jobs_purge(draft: Draft, command: JobsPurge) -> None:
    """Finish purges that have waited for the end of the tasks."""
    for key in command.jobs:
        job = draft.tables.jobs.get(key)
        if job is None or key not in draft.tables.purges:
            continue
        if job.run is None:
            purge_job(draft, job)
        else:
            purge_with_evaluations(draft, job)


def purge_with_evaluations(draft: Draft, job: Job, *, keeps_history: bool = False) -> None:
    """Remove a run, or a job that has ended, with its evaluations, which nobody follows any more."""
    has_logs = job.run is not None and not job.run.is_attached
    purge_job(draft, job, keeps_history=keeps_history or not has_logs)
    for evaluation in draft.tables.evals_of_job(job.key):
        draft.remove_eval(evaluation)


def purge_job(draft: Draft, job: Job, *, keeps_history: bool = False) -> None:
    """Remove a job, its versions, allocations and runs; its open evaluations end."""
    for run in draft.tables.runs_of(job.key):
        purge_with_evaluations(draft, run, keeps_history=keeps_history)
    allocs = list(draft.tables.allocs.by_job(job.key))
    if keeps_history:
        remember_nodes(draft, allocs)
    else:
        draft.remove(draft.tables.failures, job.key)
        purge_logs(draft, *job.key)
        keep_values(draft, job)
    draft.tables.allocs.expect([alloc.id for alloc in allocs])
    for alloc in allocs:
        draft.remove_alloc(alloc)
    for evaluation in draft.tables.evals_of_job(job.key):
        if not evaluation.terminal:
            draft.end_eval(evaluation, EvalStatus.COMPLETE, "the job was purged")
    for deployment in draft.tables.deployments.of_job(job.key):
        draft.remove_deployment(deployment)
    draft.remove(draft.tables.rollouts, job.key)
    draft.remove(draft.tables.served_pages, job.key)
    draft.remove(draft.tables.job_pages, job.key)
    draft.remove(draft.tables.purges, job.key)
    draft.remove_job(job)


def _refusal(stored: Job | None, command: JobRegister) -> EncampError | None:
    job = command.job
    if conflict := index_conflict(job.id, command.enforce_index, stored.job_modify_index if stored else 0):
        return conflict
    return None if stored is None else changed_kind(stored, job)


def _deleted_place(draft: Draft, job: Job) -> InvalidInput | None:
    """The handler has found the namespace and the pool, but an earlier entry may have deleted one since."""
    if draft.tables.feature_level < since.SCOPE_CHECKS:
        return None
    scopes = Scopes(draft.tables)
    if scopes.namespace(job.namespace) is None:
        return InvalidInput(f"job {job.id}: nonexistent namespace {job.namespace!r}; it was just deleted")
    if scopes.node_pool(job.node_pool) is None:
        return InvalidInput(f"job {job.id}: nonexistent node pool {job.node_pool!r}; it was just deleted")
    return None


def _taken_routes(draft: Draft, job: Job, replaces: tuple[str, ...]) -> InvalidInput | None:
    """Of two jobs that are submitted with the same route at once, the first gets it."""
    found = (claims := job.claims) and Routes(draft.tables).conflicts(claims, replaces)
    return InvalidInput(f"job {job.id!r} was refused: {'; '.join(found)}") if found else None


def _outdated_overrides(draft: Draft, stored: Job | None, command: JobRegister) -> Conflict | None:
    """A submission must not undo an `env set` that came after its admission. One with an index cannot."""
    if stored is not None and command.enforce_index is not None:
        return None
    if command.job.env_overrides == draft.tables.env_overrides(command.job.key):
        return None
    return Conflict(f"the environment of job {command.job.id!r} has changed meanwhile; try again")


def _lost_values(draft: Draft, command: JobRegister) -> EncampError | None:
    """The handler has found the job's values and their root key, but an earlier entry may have removed one since."""
    if command.values is None:
        return None
    if fault := key_fault(draft, *(value.secret for value in command.values)):
        return fault
    older_keys = value_keys([command.job]) - {value.key for value in command.values}
    if all(key in draft.tables.encrypted_values for key in older_keys):
        return None
    return Conflict(f"job {command.job.id!r} has changed meanwhile, and lost an encrypted value; try again")


def _changed_volume(draft: Draft, command: JobRegister) -> Conflict | None:
    for volume in command.volumes:
        stored = draft.tables.volumes.get(volume.key)
        if stored is None or stored.modify_index != volume.modify_index:
            return Conflict(f'nothing was released: volume "{volume.name}" has changed meanwhile; try again')
    return None


def changed_kind(stored: Job, job: Job) -> InvalidInput | None:
    """Why `job` cannot be a new version of `stored`; None: it can."""
    for what, had, has in (
        ("type", stored.type.value, job.type.value),
        ("periodic", stored.periodic is not None, job.periodic is not None),
        ("parameterized", stored.parameterized_job is not None, job.parameterized_job is not None),
    ):
        if had != has:
            return InvalidInput(
                f"job {job.id}: {what} cannot change from {had} to {has}; "
                "purge the job and wait until it is gone, or choose another id",
                job_id=job.id,
            )
    return None


def _new_version(draft: Draft, stored: Job | None, job: Job, note: ReleaseNote = _NO_NOTE) -> None:
    record_version(draft, stored, job, note)
    if stored is not None:
        old = draft.tables.old_versions.get(job.key) or ()
        draft.tables.old_versions.put(job.key, (stored, *old))
        draft.remove(draft.tables.purges, job.key)
    draft.put_job(job)


def _finish(draft: Draft, job: Job, changed: bool, evaluation: Evaluation | None) -> None:
    if evaluation is not None:
        draft.put_eval(replace(evaluation, job_modify_index=job.job_modify_index))
    draft.changes.result = JobRegistered(
        job_modify_index=job.job_modify_index,
        version=job.version,
        changed=changed,
        eval_id=evaluation.id if evaluation else "",
    )


def _hurry(draft: Draft, key: JobKey) -> None:
    # older servers leave alone what was asked to stop already
    is_late = draft.tables.feature_level >= since.GRACEFUL_PURGES
    waiting = [
        a for a in draft.tables.allocs.by_job(key) if not (a.client_terminal if is_late else a.terminal)
    ]
    for alloc in waiting:
        transition = replace(alloc.desired_transition, no_shutdown_delay=True)
        draft.change_alloc(alloc, desired_transition=transition, tells_node=True)
