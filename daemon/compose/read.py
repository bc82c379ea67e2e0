"""The entry point: turns a Compose file into a job, and reports every error and warning at its place in that file."""

import dataclasses
import os
import re
import shlex
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from daemon.compose import forms
from daemon.compose.abandoned import abandoned, covered, must_stop_first
from daemon.compose.convert import convert
from daemon.compose.facts import ClusterFacts, LookUp, offline
from daemon.compose.kept_files import STDIN, files_of, option_words
from daemon.compose.missing_values import missing_env_files, with_environment_advice, with_stored_values
from daemon.compose.plan import ProjectPlan
from daemon.compose.project import Options, Project, load
from daemon.jobspec.diagnostics import (
    Diagnostic,
    DiagnosticError,
    error,
    ordered,
    warning,
)
from daemon.jobspec.hcl.layout import laid_out
from daemon.jobspec.parse import ParseResult, parse_job
from daemon.jobspec.read import decode_text
from daemon.jobspec.source import Source
from daemon.model.job import Job, JobSource
from daemon.model.releases.enclosure import Enclosure
from daemon.model.releases.project_files import TOO_LARGE, ProjectFiles
from daemon.model.wording import many

_ABOUT_DATA = re.compile(r'the volume "|are lost|not backed up|relative paths')
_SINCE_FIRST_RULES = (
    "From then on, as in Compose: anonymous volumes are kept; host paths keep a service on its node; networks isolate "
    "services; a port is open for one protocol; Traefik labels publish no port; the exit code 0 may end a service; "
    "`latest` is not pulled again; `cpus` is a limit."
)


class ComposeResult(ParseResult, frozen=True):
    """`source` is the text of the converted job file."""

    #: None if the file has errors.
    plan: ProjectPlan | None = None
    #: the real paths of the files that it includes.
    included: frozenset[str] = frozenset()


def read_compose(data: bytes, name: str, options: Options, look_up: LookUp = offline) -> ComposeResult:
    """Read a Compose file, and the files that it names. `look_up` asks the cluster, and raises its errors."""
    source, found = decode_text(data, name)
    job_name = "JOB"
    try:
        if not found:
            project, cluster = _load(source, options, look_up, found)
            job_name = project.name
            _require_settled(project)
            found += missing_env_files(project, cluster)
            found += _obsolete_settings(project)
            files = files_of(project, name, data)
            if files.is_too_large:
                found.append(warning(TOO_LARGE, None))
                files = ProjectFiles()
            result = _with_files(_update(project, cluster, name, found), files)
            return _counted(_advised(result, options, job_name))
    except DiagnosticError as failure:
        found += failure.diagnostics
    return _counted(_advised(_refused(found), options, job_name))


def _advised(result: ComposeResult, options: Options, job_name: str) -> ComposeResult:
    if not options.to:
        return result
    advised = (with_environment_advice(each, job_name) for each in result.diagnostics)
    return replace(result, diagnostics=tuple(advised))


def _with_files(result: ComposeResult, files: ProjectFiles) -> ComposeResult:
    if result.job is None or result.job.enclosure is None:
        return result
    return replace(result, job=replace(result.job, enclosure=replace(result.job.enclosure, files=files)))


def mounted_paths(data: bytes, name: str, options: Options) -> dict[Path, bool]:
    """The real paths on this machine that services of any profile mount, and whether one may write there."""
    found: dict[Path, bool] = {}
    # a profile that is off may lack its files
    for profiles in (options.profiles, ["*"]):
        with suppress(DiagnosticError):
            source = decode_text(data, name)[0]
            project, _ = _load(source, dataclasses.replace(options, profiles=profiles), offline, [])
            for path, is_writable in _binds(project):
                if path and "\0" not in path:
                    real = Path(os.path.realpath(path))
                    found[real] = found.get(real, False) or is_writable
    return found


def _binds(project: Project) -> Iterator[tuple[str, bool]]:
    for service in project.section("services").values():
        for mount in service.plain().get("volumes", ()):
            # a relative folder may have been writable before
            if "local" in mount or (mount["type"] == "bind" and not mount.get("read_only")):
                yield mount.get("local") or mount.get("source", ""), not mount.get("read_only")
    for volume in project.section("volumes").values():
        options = volume.plain().get("driver_opts")
        if isinstance(options, dict) and str(options.get("device")).startswith("/"):
            yield options["device"], True


def _require_settled(project: Project) -> None:
    """An override file is usually for development, so leaving it out is right if the user could have named it.

    Raises: DiagnosticError.
    """
    beside = project.unsettled
    if beside is None or not (beside.is_listed or project.options.must_settle_override):
        return
    names = ", ".join(beside.paths)
    reason = "COMPOSE_FILE lists it" if beside.is_listed else "it is beside it"
    message = (
        f"Compose would merge {names} into {project.paths[0]}, because {reason}; say whether it counts here"
    )
    advice = (
        f"in {project.paths[0]}, set `x-encamp: {{override: false}}` to leave it out, or `true` to read it"
    )
    raise DiagnosticError(error(message, None, suggestion=advice))


def _obsolete_settings(project: Project) -> Iterator[Diagnostic]:
    """Raises: DiagnosticError, for a file that asks for other rules than there are."""
    setting = project.section("x-encamp").get("edition")
    if setting is None or setting.data == 3:
        return
    if setting.data != 2:
        advice = (
            "remove the key; `encamp help changelog` has the upgrade step for a project that 0.3 has deployed"
        )
        forms.refuse(setting, f"`edition: {setting.data}` is not supported", advice)
    yield warning("`edition: 2` has no effect", setting.range, suggestion="remove it")


def _update(project: Project, cluster: ClusterFacts, name: str, found: list[Diagnostic]) -> ComposeResult:
    """The job that follows the deployed one."""
    result = _converted(project, cluster, name, [*found, *_stopped_by_profiles(project, cluster.running_job)])
    job, plan = result.job, result.plan
    if job is None or plan is None:
        return result
    if late := next(must_stop_first(job, cluster.running_job), ""):
        message = (
            f'this update moves the files that "{late}" has written into a volume, which others use first'
        )
        advice = f"this once, run `encamp job stop {shlex.quote(project.name)}` first; the files are kept"
        return _refused([error(message, None, suggestion=advice)])
    if collisions := list(_collisions(project.name, plan)):
        return _refused(collisions)
    if project.options.discards:
        return result
    advice = "undo that change; or copy the data yourself, and add -discard"
    refusals = [error(text, None, suggestion=advice) for text in abandoned(job, plan)]
    if refusals := [*_of_other_rules(cluster.running_job), *refusals]:
        return _refused(refusals)
    return replace(result, plan=dataclasses.replace(plan, covered=covered(job, cluster)))


def _refused(found: list[Diagnostic]) -> ComposeResult:
    return ComposeResult(None, ordered(found), JobSource())


def _of_other_rules(running: Job | None) -> Iterator[Diagnostic]:
    """A job without the mark of a project has no volumes for the anonymous data of its containers."""
    if running is not None and not running.is_project:
        yield error(
            f'"{running.id}" was deployed from a job file, or by the rules of encamp 0.3, so all its containers are '
            "replaced once. That empties their anonymous volumes, and each VOLUME of their images",
            None,
            detail=_SINCE_FIRST_RULES,
            suggestion="copy such data out if you need it, and add -discard; named volumes keep theirs",
        )


def _kept_services(project: Project, options: Options, before: Job | None) -> frozenset[str]:
    """As in Compose, a forgotten profile stops nothing."""
    if before is None or options.profiles or "COMPOSE_PROFILES" in project.environment:
        return frozenset()
    needed = {dependency.group for group in before.task_groups for dependency in group.depends_on}
    groups = [group for group in before.task_groups if not group.once or group.name in needed]
    return frozenset(task.name for group in groups for task in group.tasks if task.name in project.disabled)


def _stopped_by_profiles(project: Project, before: Job | None) -> Iterator[Diagnostic]:
    groups = before.task_groups if before is not None else ()
    lasting = "list it in the environment's `profiles`" if project.target else "set COMPOSE_PROFILES in .env"
    for name, profile in project.disabled.items():
        if any(group.is_wanted and not group.once and group.task(name) for group in groups):
            message = f'this stops the service "{name}", because its profile is not enabled'
            advice = f"to keep it, add -profile {shlex.quote(profile)}, or {lasting}"
            yield warning(message, None, suggestion=advice)


def _collisions(project: str, plan: ProjectPlan) -> Iterator[Diagnostic]:
    for volume in plan.generated_names:
        if owner := plan.cluster.other_owner(project, volume):
            advice = (
                f"give yours another `name`; to share the data, set `name: {volume}` and `external: true`"
            )
            yield error(f'the volume "{volume}" belongs to the project "{owner}"', None, suggestion=advice)


def _counted(result: ComposeResult) -> ComposeResult:
    """Equal messages become one, and those about data come first."""
    equal: dict[tuple[str, str], list[Diagnostic]] = {}
    for each in result.diagnostics:
        equal.setdefault((each.summary, each.suggestion), []).append(each)
    found = []
    for first, *others in equal.values():
        more = f"and at {many(len(others), 'other place')}"
        found.append(replace(first, detail=f"{first.detail}\n{more}".strip()) if others else first)
    found.sort(key=lambda each: not _ABOUT_DATA.search(each.summary))
    return replace(result, diagnostics=tuple(found))


def _converted(project: Project, cluster: ClusterFacts, name: str, found: list[Diagnostic]) -> ComposeResult:
    arguments = (*option_words(project.options), "-" if name == STDIN else name)
    try:
        out, plan = convert(project, cluster, arguments, found)
    except DiagnosticError as failure:
        return _refused([*found, *failure.diagnostics])
    found = [kept for each in found if (kept := with_stored_values(each, plan)) is not None]
    if any(each.is_error for each in found):
        return _refused(found)
    result = parse_job(laid_out("\n".join(out.lines) + "\n"), filename=name, allow_files=False)

    def moved(each: Diagnostic) -> Diagnostic:
        line = min(each.range.line, len(out.places)) if each.range else 1
        return replace(each, range=out.places[line - 1])

    diagnostics = ordered([*found, *map(moved, result.diagnostics)])
    enclosure = Enclosure(
        tasks=tuple(plan.encrypted),
        env_file_tasks=tuple(sorted(service for service, files in project.env_files.items() if files)),
        sent=tuple(plan.sent),
        secrets=plan.secrets,
        unset=(),
    )
    job = result.job and replace(result.job, enclosure=enclosure, mounts=tuple(plan.mounts))
    included = frozenset(project.files.included)
    return ComposeResult(job, diagnostics, result.source, result.fields, plan, included)


def _load(
    source: Source, options: Options, look_up: LookUp, found: list[Diagnostic]
) -> tuple[Project, ClusterFacts]:
    before = len(found)
    project = load(source, options, found)
    cluster = look_up(project.settings.get("namespace", ""), project.name)
    if kept := _kept_services(project, options, cluster.running_job):
        del found[before:]
        message = f"no profile is named, so the services of the deployed ones stay: {', '.join(sorted(kept))}"
        advice = "to stop them, name other profiles, or set COMPOSE_PROFILES to an empty value"
        found.append(warning(message, None, suggestion=advice))
        return _load(source, dataclasses.replace(options, kept_services=kept), look_up, found)
    return project, cluster
