"""Refuses a folder whose Python environment would be built without its lock file."""

from __future__ import annotations

import os
import re
from pathlib import Path

from . import FolderError

#: lock files that uv cannot read, each with the command that exports it.
_EXPORTS = {
    "poetry.lock": "poetry export -o requirements.txt",
    "pdm.lock": "pdm export --prod -o requirements.txt",
    "Pipfile.lock": "pipenv requirements > requirements.txt",
    "requirements.lock": "cp requirements.lock requirements.txt",
}
_CONDA_LOCKS = ("pixi.lock", "conda-lock.yml")
_LOCAL_PACKAGE = re.compile(r'(?m)^source = \{ (?:editable|virtual) = "(.*)" \}')


def require_usable_lock(folder: str) -> None:
    """Raises: FolderError, OSError."""
    top = Path(folder).resolve()
    names = set(os.listdir(top))
    if names & {"uv.lock", "pylock.toml"}:
        return
    if "pyproject.toml" in names and (root := _workspace_root(top)) is not None:
        raise FolderError(
            f"it is a member of a uv workspace, whose uv.lock would stay behind in {root}; run the job from "
            "there, or give this folder a lock of its own with `uv export --no-dev --no-emit-project -o pylock.toml`"
        )
    if "requirements.txt" in names:
        return
    for name, command in _EXPORTS.items():
        if name in names:
            raise FolderError(
                f"the nodes cannot obey its {name}; export that with `{command}`, or use an image"
            )
    if locks := sorted(names.intersection(_CONDA_LOCKS)):
        raise FolderError(
            f"the nodes cannot obey its {locks[0]}; use an image, or list packages in requirements.txt"
        )


def _workspace_root(member: Path) -> Path | None:
    for parent in member.parents:
        lock = parent / "uv.lock"
        if os.path.isfile(lock):
            members = _LOCAL_PACKAGE.findall(lock.read_text("utf-8", "replace"))
            return parent if member.relative_to(parent).as_posix() in members else None
    return None
