"""The versions of a Compose project whose private values are in plain text, and those that encrypt them. Pure.

Theory: a key in a job's `meta` marks it as a project, and says whether the private values of its environment are
encrypted. If they are not, they are in `env` among the others, and nothing says which they are. A container gets the
same environment either way. So a version records in `plain_versions` which earlier ones have its values in `env`, and
replaces none of their containers for that.
"""

from msgspec.structs import replace

from daemon.model.job import COMPOSE_META, Job, MigrationBasis, Task
from daemon.model.releases.recipes import compared

#: the values of `COMPOSE_META`.
ENCRYPTED = "3"
PLAIN = "2"
#: the feature level of `Job.plain_versions`.
ENCRYPTS_IN_PLACE_SINCE = 7
#: begins the source of a project's job.
CONVERTED = "# Converted from "
#: in place of a value in `env` that the caller may not read.
HIDDEN = "(hidden from this token)"


def encrypts_values(job: Job) -> bool:
    """Whether the job is a project whose `env` has no private value."""
    return job.meta.get(COMPOSE_META) == ENCRYPTED


def has_plain_values(job: Job) -> bool:
    """Whether the job is a project whose `env` may have private values."""
    return job.is_project and not encrypts_values(job)


def is_encrypted_in(plain: Job, other: Job) -> bool:
    """Whether `other` has recorded how its values relate to those of `plain`."""
    return other.plain_versions is not None and has_plain_values(plain)


def place_of(group_name: str, task_name: str, value_id: str) -> str:
    """A key of `plain_versions`."""
    return f"{group_name}/{task_name}/{value_id}"


def as_if_encrypted(plain: Job, group_name: str, task: Task, other: Job) -> Task:
    """A task of `plain`, in the form that `other` would give it if nothing in the project had changed."""
    twin = other.task(group_name, task.name)
    if twin is None or other.plain_versions is None:
        return task
    # a revert has the values of the version that it repeats
    versions = {plain.version, plain.reverts_to}
    same = {
        name: value_id
        for name, value_id in compared(twin).encrypted_ids.items()
        if name in task.env
        if not versions.isdisjoint(other.plain_versions.get(place_of(group_name, task.name, value_id), ()))
    }
    overridden = task.encrypted_ids.keys() - twin.env.keys()
    ids = same | task.encrypted_ids
    return replace(
        task,
        env={name: value for name, value in task.env.items() if name not in same and name not in overridden},
        encrypted_env=tuple(sorted(ids)),
        encrypted_ids=ids,
        migration_basis=_with_directories(task.migration_basis, twin.migration_basis),
    )


def _with_directories(own: MigrationBasis | None, other: MigrationBasis | None) -> MigrationBasis | None:
    """A version with plain values has not recorded on which data its migrations ran."""
    if other is None or not other.directories:
        return own
    basis = own or MigrationBasis()
    return replace(basis, directories=basis.directories or other.directories)
