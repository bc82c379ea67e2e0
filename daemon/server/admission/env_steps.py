"""The steps of admission for `encrypted_env`, which daemon/model/releases/encrypted_env.py explains."""

import shlex
from collections.abc import Iterator

from msgspec.structs import replace

from daemon.api.rights import needed
from daemon.model.enums import DeploymentStatus
from daemon.model.errors import Conflict
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.releases.encrypted_env import has_encrypted_env, value_keys, value_problems, with_values_of
from daemon.model.releases.encrypted_files import with_secrets_of
from daemon.model.releases.env_overrides import hidden_names, with_overrides, without_overrides
from daemon.model.releases.projects import ENCRYPTS_IN_PLACE_SINCE, HIDDEN, encrypts_values, has_plain_values
from daemon.model.runs.job_kinds import is_parent
from daemon.model.wording import some_names
from daemon.server.auth.authorize import volume_capabilities
from daemon.server.context import ServerContext
from daemon.server.submission import RevertWithValues, Submission
from daemon.state.job_versions import newest_stable

_ID_BYTES = 8


def new_value_id(context: ServerContext) -> str:
    return context.ids.secret(_ID_BYTES).hex()


def assign_ids(submission: Submission) -> Job:
    """A value that the task has had in a kept version gets that id again. A name without a value keeps its value."""
    job = without_overrides(submission.job)
    if not has_encrypted_env(job):
        return job
    versions = [without_overrides(version) for version in submission.state.versions_with_values(*job.key)]
    enclosed = submission.enclosure.by_task()
    may_compare = _may_compare(submission)

    def id_of(name: str, value: str | None, current: Task | None, former: list[Task]) -> str:
        """ "": the name has no value."""
        current_id = current.encrypted_ids.get(name, "") if current is not None else ""
        if value is None:
            return current_id
        if not may_compare:
            return current_id or new_value_id(submission.context)
        known_ids = dict.fromkeys(task.encrypted_ids[name] for task in former if name in task.encrypted_ids)
        for value_id in known_ids:
            if submission.parts.encrypted_values.is_same(job.key, value_id, value):
                return value_id
        return new_value_id(submission.context)

    def with_ids(group: TaskGroup, task: Task) -> Task:
        values = enclosed.get((group.name, task.name), {})
        current = versions[0].task(group.name, task.name) if versions else None
        former = [
            earlier for version in versions if (earlier := version.task(group.name, task.name)) is not None
        ]
        names = tuple(sorted(set(task.encrypted_env)))
        ids = {
            name: value_id for name in names if (value_id := id_of(name, values.get(name), current, former))
        }
        return replace(task, encrypted_env=names, encrypted_ids=ids)

    return job.with_tasks(with_ids)


def record_plain_versions(submission: Submission) -> Job:
    """daemon/model/releases/projects.py explains `Job.plain_versions`."""
    job, state = submission.job, submission.state
    may_record = encrypts_values(job) and state.feature_level >= ENCRYPTS_IN_PLACE_SINCE
    plain = list(filter(has_plain_values, state.job_versions(*job.key))) if may_record else []
    if not plain or _has_older_nodes(submission, plain):
        return job if job.plain_versions is None else replace(job, plain_versions=None)
    may_compare = _may_compare(submission)

    def has_value(earlier: Task | None, name: str, value: str) -> bool:
        if earlier is None or name not in earlier.env:
            return False
        return not may_compare or earlier.env[name].replace("${char.dollar}", "$") == value

    versions = {}
    for given in submission.enclosure.tasks:
        task = job.task(given.group, given.task)
        if task is None:
            continue
        for name, value_id in task.encrypted_ids.items():
            if name in given.values:
                versions[value_id] = tuple(
                    version.version
                    for version in plain
                    if has_value(version.task(given.group, given.task), name, given.values[name])
                )
    return replace(job, plain_versions=versions)


def _has_older_nodes(submission: Submission, plain: list[Job]) -> bool:
    """Whether a node of 0.6 runs a plain version, and would restart its tasks without their values after an update in
    place. Raises Conflict if that node is up, because it can be upgraded first."""
    state, versions = submission.state, {version.version for version in plain}
    allocs = state.alloc_outlines(*submission.job.key)
    nodes = (
        state.node(alloc.node_id) for alloc in allocs if not alloc.terminal and alloc.job_version in versions
    )
    older = [node for node in nodes if node is not None and node.feature_level < ENCRYPTS_IN_PLACE_SINCE]
    if names := sorted({node.name for node in older if not node.lost}):
        raise Conflict(
            f'this would encrypt the private values of "{submission.job.id}", for which nodes of 0.6 would have to '
            f"replace its containers; upgrade {some_names(names)} first"
        )
    return bool(older)


def inherit_overrides(submission: Submission) -> Job:
    """Only `env set` and `env unset` change them, whatever a submitted job says."""
    state, current = submission.state, submission.current
    env_file_tasks = submission.enclosure.env_file_tasks
    if env_file_tasks is None and current is not None:
        env_file_tasks = current.env_file_tasks
    job = replace(
        submission.job, env_file_tasks=env_file_tasks, is_undone_on_failure=False, excused_groups=()
    )
    return with_overrides(job, state.env_overrides(*job.key))


def drop_foreign_files(submission: Submission) -> Job:
    """A submitted job may only name the files of a kept version, and no other encrypted value."""
    job = submission.job
    if job.files_id is None:
        return job
    kept_ids = {version.files_id for version in submission.state.job_versions(*job.key)}
    return job if job.files_id in kept_ids else replace(job, files_id=None)


def check_waiting_values(submission: Submission) -> Iterator[str]:
    """A value can change what a program does, so whoever has set it must have the rights that the job takes."""
    job = submission.job
    waiting = submission.state.table("waiting_env").get(job.key)
    if waiting is None:
        return
    for author in waiting.authors:
        rights = submission.parts.rights_of_token(author)
        if lacking := [each for each in volume_capabilities(job) if not rights.has(*each)]:
            yield (
                f"the token {author[:8]} has set values for this job in advance, but lacks {needed(*lacking[0])}; "
                f"`encamp env list {shlex.quote(job.id)}` shows them, and `encamp env unset` deletes them"
            )
            return


def warn_of_overrides(submission: Submission) -> Iterator[str]:
    job = submission.job
    if not job.env_overrides:
        return
    quoted = shlex.quote(job.id)
    waiting = submission.state.table("waiting_env").get(job.key)
    bearer = submission.call.bearer
    if waiting is not None and set(waiting.authors) - {bearer.id if bearer is not None else ""}:
        names = sorted({override.name for override in job.env_overrides})
        yield f"the job gets {some_names(names)} from an `encamp env set` with another token"
    if hidden := hidden_names(job):
        yield f"a value of `env set` overrides the file's {some_names(hidden)}; see `encamp env list {quoted}`"
    if missing := sorted(
        {override.group for override in job.env_overrides} - {"", *(group.name for group in job.task_groups)}
    ):
        yield f"the job lacks {some_names(missing)}, for which `encamp env list {quoted}` has values"


def _may_compare(submission: Submission) -> bool:
    """A plan would tell whether a guess is right. Whoever may submit the job can have it print its values anyway."""
    return submission.call.rights.has("register-job", submission.job.namespace)


def check_values(submission: Submission) -> Iterator[str]:
    job, enclosure = submission.job, submission.enclosure
    if not (enclosure.tasks or has_encrypted_env(job)):
        return
    if is_parent(job) or job.multiregion is not None:
        yield "encrypted_env: a periodic, parameterized or multiregion job cannot have it; use a `secret` block"
    yield from value_problems(enclosure)
    tasks = {(group.name, task.name): task for group in job.task_groups for task in group.tasks}
    for task in tasks.values():
        if missing := sorted(set(task.encrypted_env) - task.encrypted_ids.keys()):
            yield (
                f'encrypted_env: the job has no value for {", ".join(missing)} of the task "{task.name}"; '
                "run its Compose file, which sends the values"
            )
    for place, values in enclosure.by_task().items():
        if place not in tasks or not values.keys() <= set(tasks[place].encrypted_env):
            yield f'encrypted_env: the task "{place[1]}" does not list all names for which values were sent'


def check_hidden_values(submission: Submission) -> Iterator[str]:
    for task in submission.job.tasks:
        if names := sorted(name for name, value in task.env.items() if value == HIDDEN):
            yield (
                f'env: the task "{task.name}" has no value for {some_names(names)}, because a token that may not '
                "submit the job has read it; run its Compose file instead"
            )


def warn_of_uncompared_values(submission: Submission) -> Iterator[str]:
    if submission.enclosure.tasks and submission.current is not None and not _may_compare(submission):
        yield "encrypted values count as unchanged, because only those who may submit the job may compare them"


def keep_present_values(submission: Submission) -> Job:
    """For a revert by a person, which must not bring back a password that was replaced."""
    earlier, current = submission.job, submission.current
    assert current is not None
    if earlier.env_file_tasks is None:
        earlier = replace(earlier, env_file_tasks=current.env_file_tasks)
    if isinstance(submission.request, RevertWithValues):
        return earlier
    # this includes `job start`, which changes nothing, even after a failed release
    if value_keys([earlier]) == value_keys([current]):
        return earlier
    in_force = _version_in_force(submission, current)
    restored = with_values_of(without_overrides(earlier), without_overrides(in_force))
    restored = with_secrets_of(restored, in_force)
    # what was set for a stopped job has not been tried yet
    return with_overrides(restored, current.env_overrides if current.stop else in_force.env_overrides)


def _version_in_force(submission: Submission, current: Job) -> Job:
    """The values of a failed release may be the cause of its failure, so those before it count."""
    versions = submission.state.job_versions(*current.key)
    released = next((version for version in versions if not version.stop), current)
    deployments = submission.state.deployments_by_job(*current.key)
    deployment = next((row for row in deployments if row.job_version == released.version), None)
    if deployment is None or deployment.status != DeploymentStatus.FAILED:
        return current
    older = tuple(version for version in versions if version.version < released.version)
    return newest_stable(older) or submission.job
