"""Runs git: the commit of a folder, and a checkout that follows a branch."""

import os
import re
import subprocess
from pathlib import Path

from daemon.model.errors import Unavailable

_LIMIT_S = 300.0
#: a URL of the scheme `ext` names a command.
_PROTOCOLS = "file:git:http:https:ssh"


def without_password(text: str) -> str:
    """A text without the credentials in its URLs."""
    return re.sub(r"(?<=://)[^/\s]*@", "", text)


def _git(folder: Path, *arguments: str) -> str:
    """Raises: Unavailable."""
    environment = {
        name: value
        for name, value in os.environ.items()
        if name not in ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE")
    }
    environment |= {"GIT_TERMINAL_PROMPT": "0", "GIT_ALLOW_PROTOCOL": _PROTOCOLS}
    line = ["git", "-C", str(folder), *arguments]
    try:
        done = subprocess.run(
            line,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_LIMIT_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise Unavailable(f"git {arguments[0]} did not finish within {_LIMIT_S:g} s") from None
    except OSError as error:
        raise Unavailable(f"git cannot be run: {error.strerror}; install it") from None
    if done.returncode:
        said = without_password(done.stderr.decode(errors="replace").strip())
        raise Unavailable(f"git {arguments[0]} has failed: {said}")
    return done.stdout.decode(errors="replace").strip()


def commit_of(folder: Path) -> str:
    """The commit of a folder, with `-dirty` if it differs from that; "" outside of a repository."""
    try:
        return _git(folder, "rev-parse", "HEAD") + (
            "-dirty" if _git(folder, "status", "--porcelain", ".") else ""
        )
    except Unavailable:
        return ""


def check_out(folder: Path, url: str, branch: str) -> str:
    """Make a folder equal to the newest commit of a branch. Returns the commit. Raises: Unavailable."""
    if not (folder / ".git").exists():
        folder.mkdir(exist_ok=True)
        _git(folder, "init", "--quiet")
    _git(folder, "fetch", "--quiet", "--depth=1", "--no-tags", "--", url, branch)
    _git(folder, "reset", "--quiet", "--hard", "FETCH_HEAD")
    return _git(folder, "rev-parse", "HEAD")
