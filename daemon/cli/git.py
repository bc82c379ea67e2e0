"""Runs git: what a folder is a checkout of, and a checkout that follows a branch."""

import os
import re
import socket
import subprocess
from pathlib import Path

from msgspec.structs import replace

from daemon.model.errors import Unavailable
from daemon.model.releases.history import Origin

#: follows the commit of a folder that differs from it.
DIRTY = "-dirty"
_COMMIT = "[0-9a-f]{40,64}"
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
            DIRTY if _git(folder, "status", "--porcelain", ".") else ""
        )
    except Unavailable:
        return ""


def _fact(folder: Path, *arguments: str) -> str:
    """What git says; "" if it does not know."""
    try:
        return _git(folder, *arguments)
    except Unavailable:
        return ""


def subject_of(folder: Path) -> str:
    """The first line of the message of a folder's commit, or ""."""
    return _fact(folder, "log", "-1", "--no-show-signature", "--format=%s")


def time_of(folder: Path, commit: str = "HEAD") -> int:
    """When a commit was made, in seconds since 1970; 0 if the folder lacks it."""
    return int(_fact(folder, "log", "-1", "--no-show-signature", "--format=%ct", commit, "--") or 0)


def is_tracked(folder: Path, path: str) -> bool:
    return bool(_fact(folder, "--literal-pathspecs", "ls-files", "--", path))


def changed_since(folder: Path, commit: str) -> set[str]:
    """The paths of the repository's files that differ from a commit; none if it lacks that commit."""
    names = _fact(folder, "diff", "--name-only", "-z", commit, "--") if re.fullmatch(_COMMIT, commit) else ""
    top = _fact(folder, "rev-parse", "--show-toplevel")
    return {f"{top}/{name}" for name in names.split("\0") if name}


def origin_of(folder: Path) -> Origin:
    origin = Origin(machine=socket.gethostname(), folder=str(folder.resolve()))
    is_shallow, _, prefix = _fact(folder, "rev-parse", "--is-shallow-repository", "--show-prefix").partition(
        "\n"
    )
    if not is_shallow:
        return origin
    root = (
        "" if is_shallow == "true" else _fact(folder, "rev-list", "--first-parent", "--max-parents=0", "HEAD")
    )
    url = _fact(folder, "remote", "get-url", "origin")
    # `git@host:team/app.git` and `https://host/team/app` are one repository
    remote = re.sub(r"^\w+://|[^/]*@|(\.git)?/*$", "", url).replace(":", "/").lower()
    return replace(origin, root_commit=root, remote=remote, path=prefix.rstrip("/"))


def has_commit(folder: Path, commit: str, tip: str = "HEAD") -> bool:
    """Whether a folder's repository knows that the commit is in the history of `tip`."""
    return bool(re.fullmatch(_COMMIT, commit)) and _fact(folder, "merge-base", commit, tip) == commit


def lacks_commit(folder: Path, commit: str, tip: str = "HEAD", time_s: int = 0) -> bool:
    """Whether the commit is known to be missing from the history of `tip`. A shallow clone knows that only if the
    commit was made later, at `time_s`."""
    if (
        not re.fullmatch(_COMMIT, commit)
        or not re.fullmatch(f"HEAD|{_COMMIT}", tip)
        or has_commit(folder, commit, tip)
    ):
        return False
    is_whole = _fact(folder, "rev-parse", "--is-shallow-repository") == "false"
    tip_time_s = time_of(folder, tip)
    return tip_time_s > 0 and (is_whole or tip_time_s < time_s)


def is_tip_of(folder: Path, branch: str) -> bool:
    """Whether the folder's commit is the newest of a branch, here or in a remote. CI often checks out no branch."""
    return bool(
        _fact(folder, "for-each-ref", "--points-at=HEAD", f"refs/heads/{branch}", f"refs/remotes/*/{branch}")
    )


def check_out(folder: Path, url: str, branch: str) -> str:
    """Make a folder equal to the newest commit of a branch. Returns the commit. Raises: Unavailable."""
    if not (folder / ".git").exists():
        folder.mkdir(exist_ok=True)
        _git(folder, "init", "--quiet")
    _git(folder, "fetch", "--quiet", "--depth=1", "--no-tags", "--", url, branch)
    _git(folder, "reset", "--quiet", "--hard", "FETCH_HEAD")
    return _git(folder, "rev-parse", "HEAD")
