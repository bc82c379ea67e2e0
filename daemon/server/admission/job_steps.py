"""The steps of admission that every job takes, whatever features it uses."""

from collections import Counter
from collections.abc import Iterator

from msgspec.structs import replace

from daemon.api.jobs import JobRegisterRequest
from daemon.jobspec.round_trip import keep_stored_defaults, with_own_fields
from daemon.jobspec.updates import deferred_changes
from daemon.jobspec.validate import JOB_COUNT_MAX, PRIORITY_MAX, validate_job
from daemon.model.defaults import canonicalize
from daemon.model.enums import JobType
from daemon.model.errors import InvalidInput
from daemon.model.job import Job, TaskGroup
from daemon.model.networking.route_changes import lost_hosts_warning
from daemon.model.runs.completion import counted_version
from daemon.model.runs.job_kinds import is_parent
from daemon.model.wording import many
from daemon.server.places import marked, refusal
from daemon.server.submission import Submission
from daemon.state.apply.jobs import changed_kind
from daemon.state.job_versions import kept_count, repeated, same_spec, with_current_counts
from daemon.state.kept_work import completed, kept

_COMMIT_CHARS_MAX = 80

# ---- changes ----


def drop_enclosure(submission: Submission) -> Job:
    """Later steps find it in `Submission.enclosure`."""
    return replace(submission.job, enclosure=None)


def use_namespace_of_request(submission: Submission) -> Job:
    namespace = submission.request.namespace
    if namespace in ("", submission.job.namespace):
        return submission.job
    return replace(submission.job, namespace=namespace)


def fill_defaults(submission: Submission) -> Job:
    """They include the node pool of its namespace."""
    submission.written = canonicalize(submission.state.scopes.with_pool(submission.job))
    return submission.written


def record_submitter(submission: Submission) -> Job:
    job, context = submission.job, submission.context
    return replace(
        job,
        submit_time_ns=context.clock.now_ns(),
        submitted_by=context.who(submission.call),
        commit=job.commit[:_COMMIT_CHARS_MAX],
    )


def clear_parent(submission: Submission) -> Job:
    """Only the servers launch children: a job file that names a parent makes an independent job."""
    return replace(
        submission.job,
        parent_id="",
        values_of=submission.current.values_of if submission.current is not None else "",
        dispatched=False,
        dispatch_idempotency_token="",
        run=None,
        rehearsal=None,
    )


def keep_stored_fields(submission: Submission) -> Job:
    """A client that reads a job as Nomad's JSON and sends it back must change nothing by that."""
    job, current, request = submission.job, submission.current, submission.request
    if current is None or not request.is_spelled_out:
        return job
    if request.keep_own_fields:
        job = with_own_fields(job, current)
    return keep_stored_defaults(job, current)


def preserve_resources(submission: Submission) -> Job:
    """If the request asks for it, tasks keep the resources that they have now. New tasks keep theirs."""
    job, current, request = submission.job, submission.current, submission.request
    if current is None or not isinstance(request, JobRegisterRequest) or not request.preserve_resources:
        return job
    stored = {
        (group.name, task.name): task.resources for group in current.task_groups for task in group.tasks
    }

    def preserved(group: TaskGroup) -> TaskGroup:
        tasks = (
            replace(task, resources=stored.get((group.name, task.name), task.resources))
            for task in group.tasks
        )
        return replace(group, tasks=tuple(tasks))

    return replace(job, task_groups=tuple(map(preserved, job.task_groups)))


def preserve_counts(submission: Submission) -> Job:
    """Groups keep their present count if the request asks for it, or if an autoscaler sets it."""
    job, current, request = submission.job, submission.current, submission.request
    if current is not None and isinstance(request, JobRegisterRequest) and request.preserve_counts:
        groups = (
            replace(group, count=kept_count(group, current.group(group.name) or group))
            for group in job.task_groups
        )
        job = replace(job, task_groups=tuple(groups))
    return with_current_counts(job, current, set(request.uncounted))


def repeat_version(submission: Submission) -> Job:
    """For a revert: the earlier version, as a new submission."""
    earlier, current, context = submission.job, submission.current, submission.context
    assert current is not None
    job = replace(repeated(earlier, context.clock.now_ns(), context.who(submission.call)), stop=False)
    # starting a stopped job again adds no limit that it has never had
    if earlier.version == current.version and current.restricted is None:
        return job
    return marked(submission.state, job)


# ---- checks ----


def check_specification(submission: Submission) -> Iterator[str]:
    for problem in validate_job(submission.job, sound=submission.parts.sound_jobs):
        if problem.is_warning:
            continue
        place = " ".join(problem.path)
        yield f"{place}: {problem.message}" if place else problem.message


def check_region(submission: Submission) -> Iterator[str]:
    region = submission.context.region
    if submission.job.region not in ("global", region):
        yield f"region: this cluster is {region!r}, the job specifies {submission.job.region!r}"


def check_total_count(submission: Submission) -> Iterator[str]:
    if sum(map(_largest_count, submission.job.task_groups)) > JOB_COUNT_MAX:
        yield f"group: the counts of all groups exceed {JOB_COUNT_MAX}"


def _largest_count(group: TaskGroup) -> int:
    if group.scaling and group.target:
        return group.scaling.max
    return group.count


def check_priority(submission: Submission) -> Iterator[str]:
    """A job keeps a priority that it had before the servers' limit was lowered."""
    priority, current = submission.job.priority, submission.current
    limit = submission.context.job_max_priority
    had_priority = current is not None and current.priority >= priority
    if limit < priority <= PRIORITY_MAX and not had_priority:
        yield f"priority: the servers' job_max_priority is {limit}"


def check_kind(submission: Submission) -> Iterator[str]:
    if submission.current is None:
        return
    error = changed_kind(submission.current, submission.job)
    if error is not None:
        yield error.message


# ---- guards ----


def refuse_problems(submission: Submission) -> None:
    """Raises: InvalidInput, with all that the checks have found."""
    if submission.problems:
        raise refusal(f"job {submission.job.id!r} was refused", submission.problems, submission.limits)


def refuse_change_of_run(submission: Submission) -> None:
    """Another version would run it again. Raises: InvalidInput."""
    current = submission.current
    if current is not None and current.run is not None:
        raise InvalidInput(f'job "{current.id}" is a run of job "{current.parent_id}", and cannot be changed')
    if current is not None and current.rehearsal is not None:
        raise InvalidInput(f'job "{current.id}" is the copy of a rehearsal, and cannot be changed')


def require_scalable_count(submission: Submission) -> None:
    """Raises: InvalidInput."""
    job = submission.job
    for group in job.task_groups:
        if group.schedule is not None and group.count:
            raise InvalidInput(
                f"{job.id}/{group.name} runs by its schedule, and has no instances; `encamp job periodic force` "
                "runs it now"
            )
        if group.inputs and group.count != len(group.inputs):
            raise InvalidInput(
                f"{job.id}/{group.name} runs once for each of its inputs; change those instead"
            )
    if sum(group.count for group in job.task_groups) > JOB_COUNT_MAX:
        raise InvalidInput(f"the counts of all groups of job {job.id!r} would exceed {JOB_COUNT_MAX}")


# ---- warnings ----


def warn_of_deferred_changes(submission: Submission) -> Iterator[str]:
    current = submission.current
    if current is not None and not current.stop and not is_parent(submission.job):
        yield from deferred_changes(current, submission.job)


def warn_of_lost_hosts(submission: Submission) -> Iterator[str]:
    current = submission.current
    if current is not None and not current.stop and (warning := lost_hosts_warning(current, submission.job)):
        yield warning


def warn_of_repeated_work(submission: Submission) -> Iterator[str]:
    job, current, state = submission.job, submission.current, submission.state
    if current is None or job.type is not JobType.BATCH or same_spec(current, job):
        return
    counted = state.job_version(*job.key, counted_version(current)) or current
    done = completed(counted, state.allocs_by_job(*job.key))
    staying = {alloc.id for alloc in kept(current, job, done, state.feature_level)}
    repeated_work = Counter(
        alloc.task_group
        for alloc in done
        if alloc.id not in staying and (group := job.group(alloc.task_group)) and alloc.index < group.count
    )
    for name, count in repeated_work.items():
        yield f'{many(count, "completed allocation")} of group "{name}" will run again'


def warn_of_undone_scaling(submission: Submission) -> Iterator[str]:
    """The file still says what it said before somebody scaled the group."""
    current = submission.current
    source = submission.state.job_source(*current.key, current.version) if current is not None else None
    if current is None or source is None:
        return
    for name, written_count in source.written_counts.items():
        scaled, submitted = current.group(name), submission.job.group(name)
        if scaled is not None and submitted is not None and submitted.count == written_count != scaled.count:
            yield (
                f'the group "{name}" was scaled to {scaled.count}, and this sets it back to {written_count}, as in its '
                "file; the option -preserve-counts keeps the current counts"
            )
