"""Prepares and checks a submitted job for the way in which the cluster serves its secrets. Pure.

Theory: only the servers know whether there is a real Vault. If there is, they constrain each group with a `vault` block
to the nodes that have reached it. That constraint also tells a node that the task must never read variables instead. If
there is none, they refuse what variables cannot stand for, and warn about what will make a task wait.
"""

import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from itertools import islice

from msgspec.structs import replace

from daemon.model.errors import InvalidInput
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.security.variable import path_of_secret
from daemon.model.security.vault import (
    VaultSettings,
    grant_command,
    grants_for,
    mount_of_issue,
    names_of,
    not_granted,
    placement,
)
from daemon.server.submission import Submission
from daemon.server.vault.grants import check_arguments
from daemon.server.vault.identity import identity_of
from daemon.state.state import State
lazy from daemon.template.faults import TemplateFault
lazy from daemon.template.nodes import Called, calls
lazy from daemon.template.render import Options, read

_LINES_MAX = 20
_LEASED = re.compile(r"[^/]+(?!/data/)(?:/[^/]+)*/(?:static-)?creds/[^/]+")
_NEEDS_VAULT = "needs a real Vault, which the `vault` block of the agents names; see `encamp help vault`"


def prepared(job: Job, vaults: Mapping[str, VaultSettings]) -> Job:
    """The job with the constraints and identities that a real Vault needs; without one, without these constraints."""
    if not any(task.vault for group in job.task_groups for task in group.tasks):
        return job
    return replace(job, task_groups=tuple(_group(group, vaults) for group in job.task_groups))


def _group(group: TaskGroup, vaults: Mapping[str, VaultSettings]) -> TaskGroup:
    needed = dict.fromkeys(placement(task.vault) for task in group.tasks if task.vault)
    own = tuple(each for each in group.constraints if each not in needed)
    if not vaults:
        return replace(group, constraints=own)
    return replace(
        group, constraints=(*own, *needed), tasks=tuple(_task(each, vaults) for each in group.tasks)
    )


def _task(task: Task, vaults: Mapping[str, VaultSettings]) -> Task:
    """An identity that the task itself gets must be in the job; the one for the login alone need not."""
    identity = identity_of(task, task.vault, vaults) if task.vault else None
    if identity is None or identity in task.identities or not (identity.env or identity.file):
        return task
    return replace(task, identities=(*task.identities, identity))


def problems(job: Job, state: State, vaults: Mapping[str, VaultSettings]) -> list[str]:
    """Why the job's use of secrets cannot work in this cluster."""
    return list(islice(dict.fromkeys(_problems(job, state, vaults)), _LINES_MAX))


def _problems(job: Job, state: State, vaults: Mapping[str, VaultSettings]) -> Iterator[str]:
    for task in (task for group in job.task_groups for task in group.tasks):
        if task.vault and vaults:
            if task.vault.cluster not in vaults:
                known = ", ".join(map(repr, vaults))
                yield f'task "{task.name}": the servers know no Vault {task.vault.cluster!r}, only {known}'
            continue
        uses = [(f'secret "{each.name}"', _plain(each.path, job, task, state)) for each in task.secrets
                if each.provider == "vault"]  # fmt: skip
        for where, call in _calls(task):
            is_write = len(call.arguments) > 1 or call.function == "pkiCert"
            uses.append(
                (where, _write(call, task) if is_write else _plain(call.arguments[0], job, task, state))
            )
        yield from (f'task "{task.name}", {where}: {why}' for where, why in uses if why)


def _plain(path: str | None, job: Job, task: Task, state: State) -> str:
    """Why a secret cannot be read from a variable; "": it can."""
    if path is None or task.vault is None:
        return ""
    if "?" in path:
        return f"variables have no earlier versions, so {path!r} {_NEEDS_VAULT}"
    if _LEASED.fullmatch(path.strip("/")) and not state.variables.get(job.namespace, path_of_secret(path)):
        return f"{path!r} is a password with a lease, and {_NEEDS_VAULT}"
    return ""


def _write(call: Called, task: Task) -> str:
    """Like `_plain`, for a call with arguments."""
    path = call.arguments[0]
    if path is not None and not mount_of_issue(path.strip("/")):
        return f"with arguments, `{call.function}` writes to {path!r}; except for MOUNT/issue/ROLE, that {_NEEDS_VAULT}"
    if task.vault is None:
        return "a task that gets certificates needs a block `vault {}`"
    try:
        check_arguments(_literal_arguments(call))
    except InvalidInput as error:
        return error.message
    return ""


def warnings(job: Job, state: State) -> list[str]:
    """What will not work as the author expects, in a cluster without Vault. `access.py` warns about variables."""
    return list(islice(dict.fromkeys(_warnings(job, state)), _LINES_MAX))


def _warnings(job: Job, state: State) -> Iterator[str]:
    for task in (task for group in job.task_groups for task in group.tasks):
        if task.vault is None:
            continue
        texts = (*map(str, task.config.values()), *task.env.values(), *(each.data for each in task.templates))
        if any("VAULT_TOKEN" in text or "vault_token" in text for text in texts):
            yield f'task "{task.name}" names the Vault token, but gets none: that {_NEEDS_VAULT}'
        grants = grants_for(state.table("vault_grants").values(), task.vault, job.namespace, job.id)
        for _, call in _calls(task):
            path = (call.arguments[0] or "").strip("/")
            if not mount_of_issue(path) or len(call.arguments) == 1:
                continue
            lacking = not_granted(grants, path, names_of(_literal_arguments(call)))
            if None in call.arguments and all(each.path != path for each in grants):
                # names that only the node knows
                lacking.append("NAME")
            if lacking:
                yield (
                    f'task "{task.name}" asks "{path}" for a certificate with names that are not granted: the task '
                    f"will wait. To allow it: {grant_command(task.vault, job.namespace, job.id, path, lacking)}"
                )


def _literal_arguments(call: Called) -> dict[str, str]:
    pairs = (each.partition("=") for each in call.arguments[1:] if each)
    return {key.strip(): value.strip() for key, _, value in pairs}


def _calls(task: Task) -> Iterator[tuple[str, Called]]:
    """The calls of `secret` and `pkiCert` in a task's templates, each with its place in words."""
    for each in task.templates:
        if "secret" in each.data or "pkiCert" in each.data:
            for call in _calls_in(each.data, each.left_delimiter, each.right_delimiter):
                line = each.data.count("\n", 0, call.at) + 1
                yield f'line {line} of the template "{each.destination}"', call


@lru_cache(maxsize=8)
def _calls_in(text: str, left: str, right: str) -> tuple[Called, ...]:
    try:
        found = calls(read(text, Options(left=left, right=right)))
    except TemplateFault:
        # the job's validation reports it
        return ()
    return tuple(sorted(each for each in found if each.function in ("secret", "pkiCert") and each.arguments))


# ---- the steps of admission ----


def add_constraints(submission: Submission) -> Job:
    return prepared(submission.job, submission.parts.vaults)


def check_secrets(submission: Submission) -> list[str]:
    return problems(submission.job, submission.state, submission.parts.vaults)


def warn_without_vault(submission: Submission) -> list[str]:
    if submission.parts.vaults:
        return []
    return warnings(submission.job, submission.state)
