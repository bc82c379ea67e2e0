"""Functions for paths and files. Relative paths are searched in the job file's folder, then in the working
directory."""

import base64
import os
import re
from pathlib import Path

from daemon.jobspec.hcl.functions.registry import function
from daemon.jobspec.source import Folder

_SIZE_MAX = 4_000_000
_WAYS_MAX = 64


def _path(text: str, folder: Folder) -> Path:
    """The path relative to the job file's folder, or to the working directory if the file exists only there."""
    if folder.root:
        return _inside(Path(folder.path, text), folder)
    path = Path(folder.path, os.path.expanduser(text))
    return path if path.exists() or not Path(text).exists() else Path.cwd() / text


def _inside(path: Path, folder: Folder) -> Path:
    if folder.root and not Path(os.path.realpath(path)).is_relative_to(os.path.realpath(folder.root)):
        raise ValueError(f"{path} points outside the repository")
    return path


def _read(text: str, folder: Folder) -> bytes:
    path = _path(text, folder)
    if not path.is_file():
        also = "" if path.is_absolute() and text == str(path) else f", nor {Path.cwd() / text}"
        raise ValueError(
            f"there is no file {path}{also if Path(folder.path) != Path.cwd() and not folder.root else ''}"
        )
    with path.open("rb") as file:
        data = file.read(_SIZE_MAX + 1)
    if len(data) > _SIZE_MAX:
        raise ValueError(f"{path} is larger than {_SIZE_MAX} bytes")
    return data


@function("abspath", "string", reads_files=True)
def abspath(text: str, *, folder: Folder) -> str:
    """The absolute path."""
    return os.path.abspath(_path(text, folder))


@function("basename", "string", reads_files=True)
def basename(text: str, *, folder: Folder) -> str:
    """The last part of a path."""
    return os.path.basename(text.rstrip("/")) or ("/" if text.startswith("/") else ".")


@function("dirname", "string", reads_files=True)
def dirname(text: str, *, folder: Folder) -> str:
    """The path without its last part."""
    return os.path.dirname(text) or "."


@function("pathexpand", "string", reads_files=True)
def pathexpand(text: str, *, folder: Folder) -> str:
    """The path with a leading `~` replaced by the home directory."""
    return text if folder.root else os.path.expanduser(text)


@function("file", "string", reads_files=True)
def file(text: str, *, folder: Folder) -> str:
    """The text of a file."""
    try:
        return _read(text, folder).decode()
    except UnicodeDecodeError:
        raise ValueError(f"{text} is not UTF-8 text; use filebase64") from None


@function("filebase64", "string", reads_files=True)
def filebase64(text: str, *, folder: Folder) -> str:
    """The content of a file as base64."""
    return base64.b64encode(_read(text, folder)).decode()


@function("fileexists", "string", reads_files=True)
def fileexists(text: str, *, folder: Folder) -> bool:
    """Whether the file exists."""
    return _path(text, folder).is_file()


@function("fileset", "string", "string", reads_files=True)
def fileset(base: str, pattern: str, *, folder: Folder) -> list[str]:
    """The files below a folder that match a pattern."""
    if pattern.startswith("/") or ".." in pattern.split("/"):
        raise ValueError("the pattern must stay inside the directory")
    root = _path(base, folder)
    found = {
        path
        for each in _without_braces(pattern)
        for path in root.glob(each)
        if _inside(path, folder).is_file()
    }
    return sorted(str(path.relative_to(root)) for path in found)


def _without_braces(pattern: str) -> list[str]:
    """`*.{yml,yaml}` becomes `*.yml` and `*.yaml`."""
    found = re.search(r"\{([^{}]*)\}", pattern)
    if found is None:
        return [pattern]
    ways = [pattern[: found.start()] + word + pattern[found.end() :] for word in found.group(1).split(",")]
    if len(ways) * pattern.count("{") > _WAYS_MAX:
        raise ValueError("the pattern has too many alternatives")
    return [each for way in ways for each in _without_braces(way)]
