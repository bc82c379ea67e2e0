"""Warnings about the variables that a job names and may not read. Pure."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterator
from functools import lru_cache

from daemon.api.rights import Rights
from daemon.model.acl import Workload
from daemon.model.job import Job, Task
from daemon.model.variable import SealedVariable, item_of_key, path_of_secret
from daemon.state.variables import Variables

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


def access_warnings(
    job: Job, variables: Variables, rights_of: Callable[[Workload], Rights], *, reads_all: bool
) -> tuple[str, ...]:
    """One line for each variable that the job names literally and has no right to. `reads_all`: it gets them anyway."""
    found: dict[tuple[str, str], str] = {}
    for group in job.task_groups:
        for task in group.tasks:
            for named, path, waits in _paths(task):
                namespace = named or job.namespace
                own = Workload(namespace=job.namespace, job_id=job.id, group=group.name, task=task.name)
                # without what `reads_all` adds, so that development shows what production will refuse
                rights = Rights(policies=rights_of(own).policies, workload=own)
                # the warning must not reveal what exists in another namespace
                variable = variables.get(namespace, path) if namespace == job.namespace else None
                shared_with = variable.jobs if variable is not None else ()
                if (namespace, path) in found or rights.has_variable(
                    "read-variables", namespace, path, shared_with
                ):
                    continue
                if namespace != job.namespace:
                    found[namespace, path] = (
                        f'task "{task.name}" reads the variable "{path}" of namespace "{namespace}", and no policy of '
                        f"its job allows that: {_result(waits=waits, reads_all=False)}. To allow it, enable ACLs and "
                        f"attach such a policy: encamp acl policy apply -namespace {job.namespace} "
                        f"-job {shlex.quote(job.id)} NAME FILE"
                    )
                elif waits or variable is not None:
                    result = _result(waits=waits, reads_all=reads_all)
                    found[namespace, path] = (
                        f'task "{task.name}" reads the variable "{path}", which is not shared with it: {result}. '
                        f"To allow it: {_command(job.id, path, variable)}"
                    )
                if len(found) == _WARNINGS_MAX:
                    return tuple(found.values())
    return tuple(found.values())


def _result(*, waits: bool, reads_all: bool) -> str:
    if reads_all:
        return "that works only with -dev or `jobs_read_all_variables`"
    return "the task will wait until it may read it" if waits else "the task will not see it"


def _command(job_id: str, path: str, variable: SealedVariable | None) -> str:
    # -job replaces the list
    jobs = " ".join(f"-job {shlex.quote(each)}" for each in (*(variable.jobs if variable else ()), job_id))
    if variable is None or not variable.data:
        return f"encamp var put {'-force ' if variable else ''}{jobs} {shlex.quote(path)} KEY=VALUE"
    return f"encamp var get {path} | encamp var put {jobs} -"


def _paths(task: Task) -> Iterator[tuple[str, str, bool]]:
    """The variables that a task names literally: namespace ("": its own), path, and whether the task waits for it."""
    yield from (
        (each.namespace(""), each.path.strip("/"), True) for each in task.secrets if "${" not in each.path
    )
    for each in task.templates:
        if _MAY_READ_ONE.search(each.data):
            yield from _paths_in(each.data, each.left_delimiter, each.right_delimiter)


@lru_cache(maxsize=8)
def _paths_in(text: str, left: str, right: str) -> tuple[tuple[str, str, bool], ...]:
    """The variable paths that a validated template names. Cached, as the groups of a job often share a template."""
    # most jobs have no template, and this is much code to load
    from daemon.template.nodes import literal_calls
    from daemon.template.render import Options, read

    found = []
    for function, argument in literal_calls(read(text, Options(left=left, right=right))):
        name, _, place = argument.partition("@")
        name, namespace = name.strip("/"), place.partition(".")[0] if function.startswith("nomadVar") else ""
        if function in _READERS and name:
            path = item_of_key(name)[0] if function.startswith("key") else name
            found.append(
                (namespace, path_of_secret(name) if function == "secret" else path, _READERS[function])
            )
    return tuple(sorted(found))
