"""The steps of admission for `encrypted_env`, which daemon/model/releases/encrypted_env.py explains."""

import shlex
from collections.abc import Iterator
from contextlib import suppress

from msgspec.structs import replace

from daemon.api.rights import needed
from daemon.model import job_fields
from daemon.model.enums import DeploymentStatus
from daemon.model.errors import Conflict, NotFound, Unavailable
from daemon.model.job import Job, Task
from daemon.model.releases.encrypted_env import (
    LAUNCH_VALUES_SINCE,
    has_encrypted_env,
    value_keys,
    value_problems,
    with_values_of,
)
from daemon.model.releases.encrypted_files import with_secrets_of
from daemon.model.releases.env_overrides import (
    has_strangers,
    hidden_ids,
    is_secret,
    unreached,
    with_overrides,
    without_overrides,
)
from daemon.model.releases.projects import (
    ENCRYPTS_IN_PLACE_SINCE,
    HIDDEN,
    encrypts_values,
    has_plain_values,
    place_of,
)
from daemon.model.releases.recipes import compared, value_ids
from daemon.model.releases.substitution import escaped
from daemon.model.runs.job_kinds import is_parent
from daemon.model.wording import some_names
from daemon.server.admission.value_ids import may_compare, reader, value_of
from daemon.server.auth.authorize import volume_capabilities
from daemon.server.submission import RevertWithValues, Submission
from daemon.state.job_versions import newest_stable


def record_plain_versions(submission: Submission) -> Job:
    """daemon/model/releases/projects.py explains `Job.plain_versions`."""
    job, state = submission.job, submission.state
    may_record = encrypts_values(job) and state.feature_level >= ENCRYPTS_IN_PLACE_SINCE
    plain = list(filter(has_plain_values, state.job_versions(*job.key))) if may_record else []
    if not plain or _has_older_nodes(submission, plain):
        return job if job.plain_versions is None else replace(job, plain_versions=None)
    is_comparing, read = may_compare(submission), reader(submission)

    def has_value(earlier: Task | None, task: Task, name: str) -> bool:
        if earlier is None or name not in earlier.env:
            return False
        return not is_comparing or earlier.env[name].replace("${char.dollar}", "$") == value_of(
            task, name, read
        )

    versions = {
        place_of(group.name, task.name, value_id): tuple(
            version.version for version in plain if has_value(version.task(group.name, task.name), task, name)
        )
        for group in job.task_groups
        for task in group.tasks
        for name, value_id in compared(task).encrypted_ids.items()
    }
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
    job = replace(submission.job, env_file_tasks=env_file_tasks, **job_fields.CHANGE)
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


def check_unreached_values(submission: Submission) -> Iterator[str]:
    job = submission.job
    is_first = not submission.state.versions_with_values(*job.key)
    if is_first and has_strangers(job) and (names := unreached(job)):
        quoted = shlex.quote(job.id)
        yield (
            f"no service refers to {some_names(names)}, which `env set` has stored for the whole job; remove that "
            f"with `encamp env unset {quoted} {names[0]}`, and use `encamp env set -new {quoted}/SERVICE`"
        )


def check_values_for_secrets(submission: Submission) -> Iterator[str]:
    """Before the first release, `env set` could not know that a name is that of a secret."""
    job = submission.job
    if submission.state.versions_with_values(*job.key):
        return
    for name in sorted({each.name for each in job.env_overrides if is_secret(job, each.group, each.name)}):
        yield (
            f'the secret "{name}" does not get the value that `env set` has stored; put it into the secret\'s '
            f"file or variable, and run `encamp env unset {shlex.quote(job.id)} {name}`"
        )


def _hidden_changes(submission: Submission) -> list[str]:
    """The names to which the file gives a new value, in vain. One that a kept version has is no news."""
    job, read = submission.job, reader(submission)
    versions = submission.state.versions_with_values(*job.key)
    known_ids = {value_id for version in versions for task in version.tasks for value_id in value_ids(task)}
    known_lines = {line for version in versions for task in version.tasks for line in task.env.items()}
    names = set()
    for task in job.tasks:
        new = [
            (name, task.env[name], task.encrypted_ids[name])
            for name in task.overridden_ids.keys() & task.env.keys()
            if (name, task.env[name]) not in known_lines
        ]
        new += [
            (name, read(hidden_id), set_id)
            for name, hidden_id, set_id in hidden_ids(task)
            if hidden_id not in known_ids
        ]
        names |= {
            name for name, value, set_id in new if value not in ("", read(set_id), escaped(read(set_id)))
        }
    return sorted(names)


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
    with suppress(NotFound, Unavailable):
        if may_compare(submission) and (hidden := _hidden_changes(submission)):
            yield (
                f"the file's new value of {some_names(hidden)} has no effect, because `env set` overrides it; "
                f"`encamp env unset {quoted} {hidden[0]}` ends that"
            )
    if missing := sorted(
        {override.group for override in job.env_overrides} - {"", *(group.name for group in job.task_groups)}
    ):
        yield f"the job lacks {some_names(missing)}, for which `encamp env list {quoted}` has values"


def check_values(submission: Submission) -> Iterator[str]:
    job, enclosure = submission.job, submission.enclosure
    if not (enclosure.tasks or has_encrypted_env(job)):
        return
    if job.multiregion is not None and enclosure.tasks:
        yield "encrypted_env: a multiregion job gets its values from `encamp env set`, in each region"
    if is_parent(job) and submission.state.feature_level < LAUNCH_VALUES_SINCE:
        yield "encrypted_env: a periodic or parameterized job cannot have it until all servers are upgraded"
    yield from value_problems(enclosure)
    tasks = {(group.name, task.name): task for group in job.task_groups for task in group.tasks}
    for task in tasks.values():
        if missing := sorted(set(task.encrypted_env) - task.encrypted_ids.keys() - task.recipes.keys()):
            yield (
                f'encrypted_env: the job has no value for {", ".join(missing)} of the task "{task.name}"; '
                "run its Compose file, which sends the values"
            )
        if unlisted := sorted(task.recipes.keys() - set(task.encrypted_env)):
            yield f'recipes: the task "{task.name}" lacks {some_names(unlisted)} in its `encrypted_env`'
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
    if submission.enclosure.tasks and submission.current is not None and not may_compare(submission):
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
    # a change of these that has failed was undone then
    return with_overrides(restored, current.env_overrides)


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
