"""What this machine lacks for a release, judged by what the cluster has.

Theory: an environment never reads the `.env` of development, so a project that works on a laptop can arrive without its
values, and still become healthy. What Compose only warns of is therefore an error in a release to an environment.
"""

import os
import shlex
from collections.abc import Iterator

from msgspec.structs import replace

from daemon.compose.facts import ClusterFacts
from daemon.compose.plan import ProjectPlan
from daemon.compose.project import Project
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticKind, Severity, error, warning


def missing_env_files(project: Project, cluster: ClusterFacts) -> Iterator[Diagnostic]:
    """The env files that an environment goes without, although the cluster has no values in their place."""
    target = project.target
    if target is None or cluster.is_offline:
        return
    missing = [path for path in target.env_files if cluster.is_first and not os.path.exists(path)]
    if not (missing or project.unread_env_files) or cluster.has_values():
        return
    by_command = f"store the values with `encamp env set -new {shlex.quote(target.job)}`"
    detail = ""
    if project.is_named_by_folder:
        detail = "The job's name comes from this folder. If you mean another job, give the project a `name:`."
    for path in missing:
        message = f'there is no file {path}, and the job "{target.job}" is deployed for the first time'
        yield error(message, None, detail=detail, suggestion=f"create it, or {by_command}")
    report = warning if target.env_files or target.variables else error
    for entry in project.unread_env_files:
        path = os.path.relpath(entry.plain()["path"], project.folder)
        message = (
            f'{path} is not read for environments, and the cluster has no values for the job "{target.job}"'
        )
        advice = f"name a file as `env_file:` of the environment {target.label}, or {by_command}"
        yield report(message, entry.range, detail=detail, suggestion=advice)


def with_stored_values(found: Diagnostic, plan: ProjectPlan) -> Diagnostic | None:
    """None: it says that this machine lacks something that the cluster has, or that the job does not need."""
    if not found.subject:
        return found
    cluster = plan.cluster
    stored = cluster.stored_values()
    if found.kind is DiagnosticKind.MISSING_ENV_FILE:
        return None if stored is not None and found.subject in stored.env_files else found
    if found.kind is DiagnosticKind.UNSET_VARIABLE:
        # the servers check what the caller may not know
        if stored is None or found.subject in stored.variables:
            return None
        if found.subject not in plan.variables_in_use:
            return None if cluster.job is not None or stored.has_any else found
    elif stored is not None and found.subject in stored.variables:
        summary = f"the variable {found.subject} is not set on this machine"
        return replace(found, severity=Severity.ERROR, summary=summary)
    if plan.environment is None or cluster.is_offline or found.is_error:
        return found
    return replace(found, severity=Severity.ERROR, summary=f"the variable {found.subject} has no value")


def with_environment_advice(found: Diagnostic, job: str) -> Diagnostic:
    """The usual advice for an unset variable, to put it into `.env`, does not help an environment."""
    if found.kind is DiagnosticKind.UNSET_VARIABLE:
        otherwise = f"or store it with `encamp env set -new {shlex.quote(job)} {found.subject}`"
    elif found.kind is DiagnosticKind.UNSET_IN_SHAPE:
        otherwise = "or add -var; here it shapes the job, so it never comes from the cluster"
    else:
        return found
    advice = (
        ".env is not read for environments: give it in the environment's `env_file:` or `variables:`, "
        f"{otherwise}. Write ${{{found.subject}:-}} for an empty value"
    )
    return replace(found, suggestion=advice)
