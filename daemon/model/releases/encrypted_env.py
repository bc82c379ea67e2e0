"""Environment variables whose values are stored encrypted, outside of their job. Pure.

Theory: a task lists their names in `encrypted_env`, and the servers record the id of each value in `encrypted_ids`. An
id is random, so it tells nothing about its value. A value never changes: another value gets another id, which makes a
new version of the job, and replaces the task. So each version has its own values for as long as it is kept, and an
automatic revert brings them back. A value belongs to one job, and the ids in a submitted job are ignored. A run
uses the values of its parent, and keeps them until it has ended.
"""

from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from daemon.model.base import Wire
from daemon.model.job import COMPOSE_META, Job, Task, TaskGroup
from daemon.model.releases.enclosure import Enclosure
from daemon.model.releases.encrypted_files import secret_ids
from daemon.model.releases.projects import PLAIN, encrypts_values
from daemon.model.security.acl import Sealed

#: of one value, which is the limit of a variable too; and of all values of one version.
VALUE_BYTES_MAX = 64 * 1024
VERSION_BYTES_MAX = 1024 * 1024
VALUES_MAX = 10_000


class EncryptedValue(Wire, frozen=True, kw_only=True):
    """One value as the servers store it."""

    namespace: str
    job_id: str
    id: str
    secret: Sealed

    @property
    def key(self) -> str:
        return value_key(self.namespace, self.job_id, self.id)


def value_key(namespace: str, job_id: str, value_id: str) -> str:
    """Only the id of a job can have a slash, so this is unambiguous."""
    return f"{namespace}/{job_id}/{value_id}"


def value_keys(versions: Iterable[Job]) -> set[str]:
    """The keys of all values that these versions need."""
    return {
        value_key(job.namespace, job.owner_id, value_id) for job in versions for value_id in _value_ids(job)
    }


def _value_ids(job: Job) -> Iterator[str]:
    if job.files_id:
        yield job.files_id
    yield from (override.value_id for override in job.env_overrides)
    for task in job.tasks:
        yield from task.encrypted_ids.values()
        yield from filter(None, (template.value_id for template in task.templates))
        yield from filter(None, task.overridden_ids.values())


def value_names(job: Job) -> set[str]:
    """The names under which its tasks have values."""
    return {name for task in job.tasks for name in task.encrypted_ids} | secret_ids(job).keys()


def has_encrypted_env(job: Job) -> bool:
    return any(task.encrypted_env or task.encrypted_ids for task in job.tasks)


def value_problems(enclosure: Enclosure) -> Iterator[str]:
    """Why the values cannot be stored. No message has a value."""
    total_bytes = 0
    for given in enclosure.tasks:
        for name, value in given.values.items():
            subject = f'the value of "{name}" in "{given.task}"'
            try:
                size = len(value.encode())
            except UnicodeEncodeError:
                yield f"{subject} is not text in UTF-8"
                continue
            total_bytes += size
            if "\0" in value:
                yield f"{subject} cannot contain a NUL character"
            if size > VALUE_BYTES_MAX:
                yield f"{subject} has more than {VALUE_BYTES_MAX // 1024} KB; give the service a file with `secrets`"
    if total_bytes > VERSION_BYTES_MAX or sum(len(given.values) for given in enclosure.tasks) > VALUES_MAX:
        yield (
            f"a job can have {VALUES_MAX} encrypted values, with {VERSION_BYTES_MAX // 1024} KB in all; give each "
            "service an env_file with only the values that it needs"
        )


def with_values_of(earlier: Job, present: Job) -> Job:
    """The version that a person reverts to, with the encrypted values of the one that is in force.

    A name that was added since stays. One that was removed gets its earlier value, because the earlier code may need
    it. A version that does not encrypt has the same values in `env`, so they count too. In others, `env` is part of
    the code.
    """
    if not (has_encrypted_env(earlier) or has_encrypted_env(present)):
        return earlier
    has_earlier_clear_values = not encrypts_values(earlier)
    has_present_clear_values = not encrypts_values(present)

    def updated(group: TaskGroup, task: Task) -> Task:
        now = present.task(group.name, task.name)
        if now is None:
            return task
        env = dict(task.env)
        ids = dict(task.encrypted_ids)
        for name, value_id in now.encrypted_ids.items():
            if name not in env or has_earlier_clear_values:
                env.pop(name, None)
                ids[name] = value_id
        if has_present_clear_values:
            for name in sorted(ids.keys() & now.env.keys()):
                del ids[name]
                env[name] = now.env[name]
        return replace(task, env=env, encrypted_env=tuple(sorted(ids)), encrypted_ids=ids)

    if has_present_clear_values and encrypts_values(earlier):
        # so that its `env` is hidden from readers
        earlier = replace(earlier, meta=earlier.meta | {COMPOSE_META: PLAIN})
    return earlier.with_tasks(updated)


def changed_names(one: Job, other: Job) -> list[str]:
    """The names that have an encrypted value in a task of either, and not the same in the other."""
    ours, theirs = (
        {
            (group.name, task.name, *pair)
            for group in job.task_groups
            for task in group.tasks
            for pair in task.encrypted_ids.items()
        }
        for job in (one, other)
    )
    secrets = {name for name, _ in secret_ids(one).items() ^ secret_ids(other).items()}
    return sorted({name for _, _, name, _ in ours ^ theirs} | secrets)


def encrypted_names(job: Job) -> list[tuple[str, ...]]:
    """The names of each task's encrypted variables."""
    return [task.encrypted_env for task in job.tasks]
