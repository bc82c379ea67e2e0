"""What a `vault` block lets a task read, and warnings about the variables that a job names and cannot read. Pure."""

import re
import shlex
from collections.abc import Callable, Iterator
from functools import lru_cache

from daemon.api.rights import Rights
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.security.acl import Workload
from daemon.model.security.variable import (
    JOBS,
    former_path_of_secret,
    item_of_key,
    path_of_secret,
    put_command,
)
from daemon.model.security.vault import grants_for, may_read, placement
from daemon.server.submission import Submission
from daemon.state.state import State
lazy from daemon.template.nodes import calls
lazy from daemon.template.render import Options, read

#: functions that read one variable -> whether a task waits for it.
_READERS = {
    "nomadVar": True,
    "key": True,
    "secret": True,
    "nomadVarExists": False,
    "keyExists": False,
    "keyOrDefault": False,
}
_MAY_READ_ONE = re.compile("nomadVar|key|secret")
_WARNINGS_MAX = 20


def shared_by_vault(state: State, task: Workload, group: TaskGroup, path: str) -> tuple[str, ...]:
    """The task's job, if its `vault` block lets it read this path of its own namespace; else nothing."""
    found = group.task(task.task)
    if found is None or found.vault is None or placement(found.vault) in group.constraints:
        return ()
    grants = grants_for(state.table("vault_grants").values(), found.vault, task.namespace, task.job_id)
    return (task.job_id,) if may_read(grants, path, task.namespace, task.job_id) else ()


def access_warnings(
    job: Job, state: State, rights_of: Callable[[Workload], Rights], *, reads_all: bool
) -> tuple[str, ...]:
    """One line for each variable that the job names literally and has no right to, and for each missing secret.

    `reads_all`: it gets all variables anyway.
    """
    found: dict[tuple[str, str], str] = {}
    for group, task in ((each, one) for each in job.task_groups for one in each.tasks):
        for named, path, function in _paths(job, group, task, state):
            namespace, waits = named or job.namespace, _READERS[function]
            if (namespace, path) in found:
                continue
            own = Workload(namespace=job.namespace, job_id=job.id, group=group.name, task=task.name)
            # without what `reads_all` adds, so that development shows what production will refuse
            rights = Rights(policies=rights_of(own).policies, workload=own)
            # the warning must not reveal what exists in another namespace
            variable = state.variables.get(namespace, path) if namespace == job.namespace else None
            jobs, exists = (variable.jobs, bool(variable.data)) if variable is not None else ((), False)
            may = rights.has_variable(
                "read-variables", namespace, path, (*jobs, *shared_by_vault(state, own, group, path))
            )
            # -job replaces the list
            command = put_command(
                namespace, path, jobs if may else (*jobs, job.id), exists=exists, force=variable is not None
            )
            reads = f'task "{task.name}" reads the variable "{path}"'
            if function == "secret" and task.vault is not None and not exists:
                found[namespace, path] = (
                    f"{reads}, which does not exist: the task will wait. To create it: {command}"
                )
            elif not may and namespace != job.namespace:
                found[namespace, path] = (
                    f'{reads} of namespace "{namespace}", and no policy of its job allows that: '
                    f"{_result(waits=waits, reads_all=False)}. To allow it, enable ACLs and attach such a policy: "
                    f"encamp acl policy apply -namespace {job.namespace} -job {shlex.quote(job.id)} NAME FILE"
                )
            elif not may and (waits or variable is not None):
                result = _result(waits=waits, reads_all=reads_all)
                found[namespace, path] = (
                    f"{reads}, which is not shared with it: {result}. To allow it: {command}"
                )
            if len(found) == _WARNINGS_MAX:
                return tuple(found.values())
    return tuple(found.values())


def _result(*, waits: bool, reads_all: bool) -> str:
    if reads_all:
        return "that works only with -dev or `jobs_read_all_variables`"
    return "the task will wait until it may read it" if waits else "the task will not see it"


def _paths(job: Job, group: TaskGroup, task: Task, state: State) -> Iterator[tuple[str, str, str]]:
    """The variables that a task names literally: namespace ("": its own), path, and the function that reads it."""
    named = [
        (each.namespace(""), each.path.strip("/"), "secret" if each.provider == "vault" else "nomadVar")
        for each in task.secrets
        if "${" not in each.path
    ]
    for each in task.templates:
        if _MAY_READ_ONE.search(each.data):
            named += _paths_in(each.data, each.left_delimiter, each.right_delimiter)
    for namespace, path, function in named:
        if function != "secret":
            yield namespace, path, function
        elif task.vault is None:
            former = former_path_of_secret(path)
            is_former = former.startswith(JOBS) or state.variables.get(job.namespace, former) is not None
            yield "", former if is_former else path_of_secret(path), function
        elif placement(task.vault) not in group.constraints:
            yield "", path_of_secret(path), function


@lru_cache(maxsize=8)
def _paths_in(text: str, left: str, right: str) -> tuple[tuple[str, str, str], ...]:
    """The paths that a validated template names. Cached, as the groups of a job often share a template."""
    found = []
    for _, function, arguments in calls(read(text, Options(left=left, right=right))):
        name, _, place = (arguments[0] or "" if arguments else "").partition("@")
        name, namespace = name.strip("/"), place.partition(".")[0] if function.startswith("nomadVar") else ""
        is_write = function == "secret" and len(arguments) > 1
        if function in _READERS and name and not is_write:
            found.append((namespace, item_of_key(name)[0] if function.startswith("key") else name, function))
    return tuple(sorted(found))


def warn_of_unreadable_variables(submission: Submission) -> tuple[str, ...]:
    """A step of admission."""
    reads_all = submission.context.jobs_read_all_variables
    return access_warnings(
        submission.job, submission.state, submission.parts.rights_of_task, reads_all=reads_all
    )
