"""Finds how a file with private values would reach the cluster unencrypted: in an image, or in a mount."""

import os
import re
from contextlib import suppress
from pathlib import PurePath

lazy from docker.utils.build import Pattern
lazy from docker.utils.fnmatch import fnmatchcase

from daemon.compose.forms import is_remote
from daemon.compose.project import Files
from daemon.compose.service import Service
from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import DiagnosticError

_COPIES_ALL = re.compile(r"(?im)^[ \t]*(?:COPY|ADD)[ \t]+(?:--(?!from=)\S+[ \t]+)*\./?[ \t]")


def check_mounted(service: Service, mount: Value, path: str) -> None:
    """`path`: of a file that the mount sends with the job."""
    if os.path.realpath(path) in service.project.files.env_files:
        service.error(
            mount,
            f"this would store {os.path.basename(path)} in the job, unencrypted",
            "remove a mount that is meant for development; a service that reads the file can get it with `secrets`",
        )


def check_build(service: Service) -> None:
    given, files = service.get("build"), service.project.files
    context = given.get("context", service.project.folder)
    if is_remote(context):
        return
    names = (os.path.relpath(path, os.path.realpath(context)) for path in sorted(files.env_files))
    inside = [name for name in names if not name.startswith("../")]
    if not inside:
        return
    path = os.path.join(context, given.get("dockerfile", "Dockerfile"))
    if not _COPIES_ALL.search(given.get("dockerfile_inline") or _text(files, path)):
        return
    ignored = _text(files, f"{path}.dockerignore") or _text(files, f"{context}/.dockerignore")
    for name in inside:
        if not _is_ignored(name, ignored):
            message = f"the Dockerfile copies {name} into the image, where it is not encrypted"
            service.warn("build", message, f"add the line {name} to .dockerignore")


def _text(files: Files, path: str) -> str:
    with suppress(DiagnosticError):
        return files.text(path, None, is_kept=False).text
    return ""


def _is_ignored(name: str, dockerignore: str) -> bool:
    """The last pattern that matches the file, or a folder above it, decides.

    The library's `PatternMatcher` would ignore case, which the engine does not.
    """
    paths = [name, *map(str, PurePath(name).parents[:-1])]
    patterns = [Pattern(line.strip()) for line in dockerignore.splitlines() if not line.startswith("#")]
    for pattern in reversed(patterns):
        # the build reports a malformed pattern
        with suppress(re.error):
            if any(fnmatchcase(path, pattern.cleaned_pattern) for path in paths):
                return not pattern.exclusion
    return False
