"""The files of a project that a batch job gets, and its inputs."""

from __future__ import annotations

import glob
import os
import stat
import subprocess
import tempfile
from collections.abc import Collection, Iterable, Iterator
from pathlib import PurePath

from . import FolderError
from .env_files import has_env_name, is_private
from .links import DEPTH_MAX
from .parts import File
from .python_locks import require_usable_lock
from .text import NotText, read_text

Names = tuple[str, ...]
#: the files that declare a Python environment. Like inputs, they travel although git ignores them.
DECLARING = ("pyproject.toml", "uv.lock", "pylock.toml", "requirements.txt", "uv.toml", ".python-version")
_GIT_S = 120
#: what every git-ignored path below the current folder is, with a folder standing for all that it has.
_LIST_IGNORED = ("ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory")


def matching_files(folder: str, pattern: str, output: str = "") -> list[str]:
    """The inputs of a pattern, sorted. `**` matches any number of folders. Raises: FolderError."""
    pattern = pattern.removeprefix(os.path.join(os.path.abspath(folder), ""))
    if os.path.isabs(pattern) or ".." in PurePath(pattern).parts:
        raise FolderError(f"the pattern {pattern!r} leaves the folder, and only the folder is uploaded")
    matches = {PurePath(match).parts for match in glob.glob(pattern, root_dir=folder, recursive=True)}
    skipped = PurePath(output).parts
    paths = sorted("/".join(names) for names in matches if names and not _is_below(names, skipped))
    if matches and skipped and not paths:
        raise FolderError(
            f"the pattern {pattern!r} matches only files of the output folder; choose another for the output"
        )
    if not paths:
        raise FolderError(f"the pattern {pattern!r} matches no file in {os.path.abspath(folder)}")
    for path in paths:
        if not _is_text(path):
            raise FolderError(f"the name of {os.fsencode(path)!r} is not UTF-8; rename it")
    # a program would take a leading dash for an option
    return [f"./{path}" if path.startswith("-") else path for path in paths]


def lines_of(content: bytes, name: str) -> list[str]:
    """The inputs of a list: its lines, without the empty ones and the spaces at their ends. Raises: FolderError."""
    try:
        text = read_text(content)
    except NotText as error:
        line = error.before.count("\n") + 1
        raise FolderError(f"line {line} of {name}: {error}") from None
    lines = [line.strip() for line in text.split("\n") if line.strip()]
    if not lines:
        raise FolderError(f"{name} has no line with an input")
    return lines


def ignored_files(folder: str, inputs: Collection[str], output: str, include: Iterable[str]) -> list[str]:
    """What `project_files` leaves out only because git ignores it. Raises: FolderError."""
    return _Selection(folder, inputs, output, include).ignored()


def _is_text(path: str) -> bool:
    return not any("\ud800" <= char <= "\udfff" for char in path)


def _is_below(names: Names, top: Names) -> bool:
    return bool(top) and names[: len(top)] == top


def project_files(
    folder: str,
    inputs: Collection[str],
    output: str,
    include: Iterable[str] = (),
    job_file: str = "",
    *,
    virtualenv: bool = False,
) -> Iterator[File]:
    """All but secrets, local environments, the output and what git ignores; but always the inputs that are files.

    `include`: patterns of files that count as inputs here. `virtualenv`: the nodes build its Python environment.
    With its job file, every change of the job would be one of the work. Raises: FolderError, OSError.
    """
    if virtualenv:
        require_usable_lock(folder)
    job_path = os.path.realpath(job_file)
    for file in _Selection(folder, inputs, output, include).walk((), set(), is_wanted=True):
        if not job_file or file.path != job_path:
            yield file


class _Selection:
    def __init__(self, folder: str, inputs: Collection[str], output: str, include: Iterable[str]) -> None:
        included = [path for pattern in include for path in matching_files(folder, pattern)]
        self._folder = folder
        self._output = PurePath(output).parts
        paths = (PurePath(text) for text in (*inputs, *included, *DECLARING) if "\0" not in text)
        named = (path.parts for path in paths if path.parts and not path.anchor and ".." not in path.parts)
        self._inputs = {names for names in named if os.path.lexists(self._path(names))}
        self._ways = {names[:length] for names in self._inputs for length in range(1, len(names) + 1)}

    def _path(self, names: Names) -> str:
        return os.path.join(self._folder, *names)

    def ignored(self) -> list[str]:
        paths = []
        for names in sorted(_ignored_by_git(self._folder)):
            outer = [names[:length] for length in range(1, len(names) + 1)]
            is_meant = (
                names in self._ways or _is_below(names, self._output) or not self._inputs.isdisjoint(outer)
            )
            if not is_meant and not any(_is_local(self._path(each), each[-1]) for each in outer):
                paths.append("/".join(names))
        return paths

    def walk(
        self, above: Names, ignored: set[Names], *, is_wanted: bool, is_input: bool = False
    ) -> Iterator[File]:
        """`is_wanted`: not only the way to inputs is. `is_input`: the folder is an input, or inside of one."""
        if len(above) == DEPTH_MAX:
            raise FolderError(f"it has more than {DEPTH_MAX} levels of directories")
        folder = os.path.join(os.path.realpath(self._path(above)), "")
        listed = sorted(os.listdir(folder), key=os.fsencode)
        if is_wanted and not is_input and (not above or ".git" in listed):
            ignored = ignored | {(*above, *names) for names in _ignored_by_git(self._path(above))}
        for name in listed:
            names, path = (*above, name), folder + name
            is_inner_input = is_input or names in self._inputs
            is_way = names in self._ways
            wanted = is_inner_input or (is_wanted and names not in ignored)
            if names == self._output or name == ".git" or not (is_way or wanted):
                continue
            facts = os.lstat(path)
            if not is_way and _is_local(path, name, may_be_folder=not stat.S_ISREG(facts.st_mode)):
                continue
            if stat.S_ISLNK(facts.st_mode) and (is_input or is_way):
                facts, path = self._target_facts(names), os.path.realpath(path)
            is_folder = stat.S_ISDIR(facts.st_mode)
            # the task runs as another user than the files' owner
            mode = 0o755 if is_folder or facts.st_mode & 0o100 else 0o644
            yield File(names, path, facts, mode)
            if is_folder:
                yield from self.walk(names, ignored, is_wanted=wanted, is_input=is_inner_input)

    def _target_facts(self, names: Names) -> os.stat_result:
        try:
            return os.stat(self._path(names))
        except FileNotFoundError:
            raise FolderError(f"the input {'/'.join(names)!r} is a link to nothing") from None


def _is_local(path: str, name: str, *, may_be_folder: bool = True) -> bool:
    """Whether it has secrets, or works only on this machine."""
    if (
        name in (".env", "__pycache__")
        or name.startswith(".env.")
        or (has_env_name(name) and is_private(path))
    ):
        return True
    return may_be_folder and os.path.exists(os.path.join(path, "pyvenv.cfg"))


def _ignored_by_git(folder: str) -> set[Names]:
    """A folder that is in no repository, or that its repository ignores as a whole, follows its own .gitignore."""
    try:
        is_tracked = _git(folder, "check-ignore", "-q", ".").returncode == 1
        if is_tracked:
            listing = _git(folder, *_LIST_IGNORED)
        else:
            with tempfile.TemporaryDirectory() as empty:
                _git(folder, "init", "-q", "--bare", "--template=", empty)
                listing = _git(folder, f"--git-dir={empty}", "--work-tree=.", *_LIST_IGNORED)
    except FileNotFoundError:
        if os.path.exists(os.path.join(folder, ".gitignore")):
            raise FolderError("it has a .gitignore, which only git can read; install git") from None
        return set()
    except subprocess.TimeoutExpired:
        raise FolderError(f"git has not listed the ignored files within {_GIT_S} s") from None
    if listing.returncode:
        raise FolderError(
            f"git cannot list the ignored files: {listing.stderr.decode(errors='replace').strip()}"
        )
    return {PurePath(os.fsdecode(path)).parts for path in listing.stdout.split(b"\0") if path}


def _git(folder: str, *words: str) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(
        ["git", *words],
        cwd=folder,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        timeout=_GIT_S,
        check=False,
    )
