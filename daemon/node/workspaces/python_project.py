"""How uv builds the Python environment that a folder declares. Pure."""

import shlex
import tomllib
from collections.abc import Mapping
from typing import Any

from daemon.folders.text import read_text

#: where a task sees its environment, and a Python that uv has downloaded for it.
PYTHON_DIR = "/python"
BIN_DIR = f"{PYTHON_DIR}/venv/bin"
UV = "/uv"
BUILD_ENV = {
    "UV_PROJECT_ENVIRONMENT": f"{PYTHON_DIR}/venv",
    "VIRTUAL_ENV": f"{PYTHON_DIR}/venv",
    "UV_PYTHON_INSTALL_DIR": f"{PYTHON_DIR}/installs",
    # the environment is read-only later, so each input would compile its libraries again
    "UV_COMPILE_BYTECODE": "1",
    "UV_NO_CACHE": "1",
    "UV_LINK_MODE": "copy",
    "UV_NO_PROGRESS": "1",
    "HOME": "/tmp",
}
# the project's own code comes from the workspace, so that a change of it needs no new environment
_SYNC = f"exec {UV} sync --no-dev --no-install-project --no-editable"
#: what uv.lock records of how it was made, and the options that say the same. uv takes any other for a change.
_LOCK_OPTIONS = {
    "resolution-mode": "--resolution",
    "prerelease-mode": "--prerelease",
    "fork-strategy": "--fork-strategy",
}


def build_script(files: Mapping[str, bytes]) -> str:
    """A script for sh; "" if the files declare no environment. `files`: those of DECLARING that the folder has."""
    sync = f"{_SYNC} --all-packages" if is_uv_workspace(files) else _SYNC
    has_dependencies = "dependencies" in _project(files)
    venv = f'{UV} venv {"" if has_dependencies else "--no-project "}"$VIRTUAL_ENV"'
    match source_of(files):
        case "uv.lock":
            recorded = _table(files["uv.lock"], "options")
            options = [
                f"{option}={recorded[key]}" for key, option in _LOCK_OPTIONS.items() if key in recorded
            ]
            return f"{sync} {shlex.join(['--locked', *options])}"
        case "pylock.toml":
            return f"{venv} && exec {UV} pip sync pylock.toml"
        case "pyproject.toml":
            return sync
        case "requirements.txt":
            # the pins must satisfy the project, and may leave some of its dependencies open
            also = " -r pyproject.toml" if has_dependencies else ""
            return f"{venv} && exec {UV} pip install -r requirements.txt{also}"
    return ""


def source_of(files: Mapping[str, bytes]) -> str:
    """The file that decides the versions; "" if there is none. `files`: as for `build_script`."""
    if "uv.lock" in files and "pyproject.toml" in files:
        return "uv.lock"
    if "pylock.toml" in files:
        return "pylock.toml"
    requirements = files.get("requirements.txt")
    project = _project(files)
    if requirements is not None and (_has_pins(requirements) or "dependencies" not in project):
        return "requirements.txt"
    return "pyproject.toml" if project or is_uv_workspace(files) else ""


def is_uv_workspace(files: Mapping[str, bytes]) -> bool:
    """Whether subfolders declare a part of the environment."""
    return bool(_table(files.get("pyproject.toml", b""), "tool", "uv", "workspace").get("members"))


def _has_pins(requirements: bytes) -> bool:
    # in UTF-16, a NUL stands between the two
    return b"==" in requirements.replace(b"\0", b"")


def _project(files: Mapping[str, bytes]) -> Mapping[str, object]:
    """Many projects have pyproject.toml only for the settings of their tools."""
    return _table(files.get("pyproject.toml", b""), "project")


def _table(content: bytes, *path: str) -> Mapping[str, Any]:
    """A malformed file seems to have dependencies, so that uv says what is wrong with it."""
    try:
        table = tomllib.loads(read_text(content))
        for key in path:
            table = table.get(key, {})
        return dict(table)
    except ValueError, TypeError, AttributeError, RecursionError:
        return {"dependencies": None}
