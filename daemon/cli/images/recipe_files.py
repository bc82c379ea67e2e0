"""The Dockerfile of a build, and its list of ignored files."""

import os
from contextlib import suppress
from pathlib import Path

from daemon.compose.build import Build
from daemon.compose.forms import is_remote


def dockerfile_of(build: Build) -> str:
    """Its text; "" if it is not on this machine."""
    return build.inline or _text(_dockerfile_path(build))


def ignore_file_of(build: Build) -> str:
    """The path of the list that BuildKit obeys. It may not exist."""
    own = f"{_dockerfile_path(build)}.dockerignore"
    is_used = not build.inline and os.path.isfile(own)
    return os.path.relpath(own if is_used else os.path.join(build.context, ".dockerignore"))


def _dockerfile_path(build: Build) -> str:
    if is_remote(build.context):
        return ""
    usual = [os.path.join(build.context, name) for name in ("Dockerfile", "dockerfile")]
    return build.dockerfile or next(filter(os.path.isfile, usual), usual[0])


def _text(path: str) -> str:
    with suppress(OSError):
        return Path(path).read_text("utf-8-sig", "surrogateescape")
    return ""
