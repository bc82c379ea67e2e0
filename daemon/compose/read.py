"""The entry point: turns a Compose file into a job, and reports every error and warning at its place in that file."""

import dataclasses
import os
import re
import shlex
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from msgspec import field
from msgspec.structs import replace

from daemon.compose.abandoned import abandoned, covered, must_stop_first
from daemon.compose.convert import convert
from daemon.compose.edition import Edition, LookUp, choose
from daemon.compose.kept_files import STDIN, files_of, option_words
from daemon.compose.project import Options, Project, load
from daemon.compose.storage import Needs
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, error, ordered, warning
from daemon.jobspec.hcl.layout import laid_out
from daemon.jobspec.parse import ParseResult, parse_job
from daemon.jobspec.read import decode_text
from daemon.jobspec.source import Source
from daemon.jobspec.updates import is_destructive
from daemon.model.defaults import canonicalize
from daemon.model.editions import RELEASES_EDITION
from daemon.model.enclosure import Enclosure
from daemon.model.job import Job, JobSource
from daemon.model.project_files import TOO_LARGE, ProjectFiles
from daemon.model.wording import many

_ABOUT_DATA = re.compile(r'the volume "|are lost|not backed up|relative paths')


class ComposeResult(ParseResult, frozen=True):
    """`source` is the text of the converted job file."""

    needs: Needs = field(default_factory=Needs)
    #: the real paths of the files that it includes.
    included: frozenset[str] = frozenset()


def read_compose(data: bytes, name: str, options: Options, look_up: LookUp | None = None) -> ComposeResult:
    """Read a Compose file, and the files that it names. `look_up` asks the cluster, and raises its errors."""
    source, found = decode_text(data, name)
    try:
        if not found:
            if (at := source.text.find("\u00a0")) >= 0:
                advice = "if the text was copied from a web page, replace all of them with spaces"
                found.append(
                    warning(
                        "a no-break space does not separate words",
                        source.range(at, at + 1),
                        suggestion=advice,
                    )
                )
            project, edition = _load(source, options, look_up, found)
            files = files_of(project, name, data)
            if files.is_too_large:
                found.append(warning(TOO_LARGE, None))
                files = ProjectFiles()
            return _counted(_with_files(_update(project, edition, options, name, found), files))
    except DiagnosticError as failure:
        found += failure.diagnostics
    return _counted(ComposeResult(None, ordered(found), JobSource()))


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
            project, _ = _load(source, dataclasses.replace(options, profiles=profiles), None, [])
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


def _update(
    project: Project, edition: Edition, options: Options, name: str, found: list[Diagnostic]
) -> ComposeResult:
    """The job that follows the deployed one."""
    found = [*found, *_stopped_by_profiles(project, edition.job)]
    result = _converted(project, edition, options, name, list(found))
    before = edition.job
    if (
        before
        and not before.stop
        and edition.is_current
        and edition.number < RELEASES_EDITION
        and (result.job is None or _replaces(before, result.job))
    ):
        # an earlier version may have deployed this very file
        project.files.forget_reads()
        former = _converted(project, edition._replace(is_current=False), options, name, list(found))
        if former.job is not None and former.needs.backup is None and not _replaces(before, former.job):
            if result.job is not None:
                former.needs.successor = result.job, result.source, result.needs
            return former
    if result.job is not None and (late := next(must_stop_first(result.job, edition), "")):
        message = (
            f'this update moves the files that "{late}" has written into a volume, which others use first'
        )
        advice = f"this once, run `encamp job stop {shlex.quote(project.name)}` first; the files are kept"
        return ComposeResult(None, (error(message, None, suggestion=advice),), JobSource())
    if result.job is not None and (collisions := list(_collisions(project.name, result.needs, edition))):
        return ComposeResult(None, ordered(collisions), JobSource())
    if result.job is None or options.discards:
        return result
    result.needs.covered = covered(result.job, edition)
    advice = "undo that change; or copy the data yourself, and add -discard"
    refusals = [error(text, None, suggestion=advice) for text in abandoned(result.job, result.needs, edition)]
    return ComposeResult(None, ordered(refusals), JobSource()) if refusals else result


def _kept_services(project: Project, options: Options, before: Job | None) -> frozenset[str]:
    """As in Compose, a forgotten profile stops nothing."""
    if before is None or before.stop or options.profiles or "COMPOSE_PROFILES" in project.environment:
        return frozenset()
    needed = {dependency.group for group in before.task_groups for dependency in group.depends_on}
    groups = [group for group in before.task_groups if not group.once or group.name in needed]
    return frozenset(task.name for group in groups for task in group.tasks if task.name in project.disabled)


def _stopped_by_profiles(project: Project, before: Job | None) -> Iterator[Diagnostic]:
    groups = before.task_groups if before is not None and not before.stop else ()
    for name, profile in project.disabled.items():
        if any(group.is_wanted and not group.once and group.task(name) for group in groups):
            message = f'this stops the service "{name}", because its profile is not enabled'
            advice = f"to keep it, add -profile {shlex.quote(profile)}, or set COMPOSE_PROFILES in .env"
            yield warning(message, None, suggestion=advice)


def _collisions(project: str, needs: Needs, edition: Edition) -> Iterator[Diagnostic]:
    for volume in needs.generated_names:
        if owner := edition.other_owner(project, volume):
            advice = f"give this project's volume another `name`; to share the data, set `name: {volume}`"
            yield error(f'the volume "{volume}" belongs to the project "{owner}"', None, suggestion=advice)


def _replaces(before: Job, after: Job) -> bool:
    """Whether a container of `before` would end."""
    whole = canonicalize(after)
    counts = {group.name: group.count for group in whole.task_groups}
    if counts.keys() != {group.name for group in before.task_groups}:
        return True
    return any(
        counts[old.name] < old.count or is_destructive(before, whole, old.name) for old in before.task_groups
    )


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


def _converted(
    project: Project, edition: Edition, options: Options, name: str, found: list[Diagnostic]
) -> ComposeResult:
    try:
        out, needs = convert(project, edition, options, found)
        needs.arguments = (*option_words(project.options), "-" if name == STDIN else name)
    except DiagnosticError as failure:
        found += failure.diagnostics
    if any(each.is_error for each in found):
        return ComposeResult(None, ordered(found), JobSource())
    result = parse_job(laid_out("\n".join(out.lines) + "\n"), filename=name, allow_files=False)

    def moved(each: Diagnostic) -> Diagnostic:
        line = min(each.range.line, len(out.places)) if each.range else 1
        return replace(each, range=out.places[line - 1])

    # warnings would be about keys that a Compose file cannot set
    diagnostics = ordered([*found, *map(moved, result.errors)])
    job = result.job and _with_enclosure(result.job, project, edition, needs)
    return ComposeResult(
        job, diagnostics, result.source, result.fields, needs, frozenset(project.files.included)
    )


def _with_enclosure(job: Job, project: Project, edition: Edition, needs: Needs) -> Job:
    enclosure = Enclosure(
        lowers_edition=edition.is_lowered, tasks=tuple(needs.encrypted), env_file_tasks=project.with_env_file
    )
    return replace(job, enclosure=enclosure, mounts=tuple(needs.mounts))


def _load(
    source: Source, options: Options, look_up: LookUp | None, found: list[Diagnostic]
) -> tuple[Project, Edition]:
    before = len(found)
    project = load(source, options, found)
    edition = choose(project, look_up, found, options.default_edition)
    if project.unread and options.finds_overrides and edition.number > 1:
        del found[before:]
        whole = dataclasses.replace(
            options, overrides=[*options.overrides, *project.unread], finds_overrides=False
        )
        return _load(source, whole, look_up, found)
    if kept := _kept_services(project, options, edition.job):
        del found[before:]
        message = f"no profile is named, so the services of the deployed ones stay: {', '.join(sorted(kept))}"
        advice = "to stop them, name other profiles, or set COMPOSE_PROFILES to an empty value"
        found.append(warning(message, None, suggestion=advice))
        return _load(source, dataclasses.replace(options, kept_services=kept), look_up, found)
    advice = "opt in to edition 2" if options.finds_overrides else "add it with -f"
    found += [
        warning(f"{each} is not read, although Compose would read it", None, suggestion=advice)
        for each in project.unread
    ]
    return project, edition
