"""Rules for the artifacts of a task. Pure."""

import re
from collections.abc import Sequence

from daemon.jobspec.artifact_source import PACKED_FILES, Source, SourceError, read_source
from daemon.jobspec.rules.destinations import place_in_allocation, warn_if_hidden
from daemon.jobspec.rules.policies import one_of
from daemon.jobspec.rules.problem import Report
from daemon.model.artifact import Artifact
from daemon.model.job import Task

_MODES = ("any", "file", "dir")
_VARIABLE = re.compile(r"\$\{[^{}]*\}")
_HEADER = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")


def check_artifacts(task: Task, report: Report) -> None:
    for at, artifact in enumerate(task.artifacts):
        _check(task, artifact, report.below(f"artifact[{at}]"))


def _check(task: Task, artifact: Artifact, report: Report) -> None:
    one_of(report, "mode", artifact.mode, _MODES)
    _check_destination(task, artifact, report)
    warn_if_hidden(task, artifact.destination or "local", "destination", report)
    for name, value in artifact.headers.items():
        report.need(_HEADER.fullmatch(name) is not None, "headers", f'"{name}" is not a valid header name')
        report.need(not set(value) & set("\r\n\0"), "headers", f'the header "{name}" has more than one line')
    if artifact.chown and not task.user:
        report.warn("chown", "chown has no effect, because the task has no user", 'user = "NAME" in the task')
    if not artifact.source:
        report.error("source", "an artifact needs a source", 'source = "https://HOST/PATH"')
        return
    if artifact.is_folder:
        _check_folder(artifact, report)
        return
    if artifact.source.startswith("${"):
        return  # only the node knows what it is
    # whatever a variable stands for, the rest can be checked
    known = {key: value for key, value in artifact.options.items() if "${" not in value}
    url, mark, query = artifact.source.partition("?")
    text = _VARIABLE.sub("x", url) + (mark + query if "${" not in query else "")
    try:
        source = read_source(text, known)
    except SourceError as error:
        if "${" not in artifact.source or error.key == "options":
            report.error(error.key, error.message, error.advice)
        return
    _check_mode(artifact, source, report)
    if artifact.destination and "${" not in artifact.destination:
        parts = place_in_allocation(task, artifact.destination).split("/")
        if problem := links_problem(source, parts):
            report.error("destination", *problem)
    for doubt in source.warnings:
        report.warn("options", doubt)
    if source.is_git:
        if artifact.headers:
            report.warn("headers", "headers have no effect: they apply to HTTP downloads, not to git sources")
    elif source.url.partition("?")[0].endswith(".git"):
        advice = f'source = "git::{artifact.source}"'
        report.warn("source", "this looks like a git repository, but is downloaded as a single file", advice)


def _check_folder(artifact: Artifact, report: Report) -> None:
    report.need(artifact.source.isprintable(), "source", "the path of a folder must be printable")
    if artifact.mode == "file":
        report.error("mode", f"{artifact.source} is uploaded as a folder, not as a file", 'mode = "dir"')
    for key, value in (("options", artifact.options), ("headers", artifact.headers)):
        report.need(not value, key, f"a folder that is uploaded has no {key}")


def _check_mode(artifact: Artifact, source: Source, report: Report) -> None:
    problem = mode_problem(artifact.mode, source)
    if problem and "${" not in artifact.options.get("archive", ""):
        report.error("mode", *problem)


def mode_problem(mode: str, source: Source) -> tuple[str, str] | None:
    """Why a source cannot be fetched in this mode, and what to write instead; None when it can."""
    if mode == "file" and source.is_git and not source.inner:
        return "a repository is not a file", "select one file in the repository with URL//path/of/the/file"
    if mode != "file" and source.archive in PACKED_FILES:
        keep = 'or archive = "false" in options to keep it compressed'
        return f"{source.name} is a single compressed file", f'mode = "file" unpacks it, {keep}'
    if mode == "dir" and not source.is_git and not source.archive:
        return f"{source.name or source.url} is a single file, not a directory", 'mode = "any", or an archive'
    return None


def links_problem(source: Source, parts: Sequence[str]) -> tuple[str, str] | None:
    """Why a source cannot have external links at this place below the allocation, and what to write instead.

    They are allowed only where the task could create them itself. The rest of its directory is the root file system
    of some drivers.
    """
    if not source.external_links or parts[0] == "alloc" or tuple(parts[1:2]) in (("local",), ("secrets",)):
        return None
    return (
        "external_links needs a destination in local, secrets or the shared alloc directory",
        'destination = "local/"',
    )


def _check_destination(task: Task, artifact: Artifact, report: Report) -> None:
    path = artifact.destination
    report.need("\0" not in path, "destination", "destination contains a NUL character")
    is_literal_path = path and "\0" not in path and "${" not in path
    if not is_literal_path:
        return
    shown = place_in_allocation(task, path)
    if shown == "." or shown.startswith(".."):
        report.error("destination", f'"{path}" points outside the directory of the allocation')
    elif shown == task.name and artifact.mode == "file":
        message = f'"{path}" is the directory of the task, and mode = "file" needs the name of a file'
        report.error("destination", message, 'destination = "local/NAME"')
