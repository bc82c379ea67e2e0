"""Guesses what the files that `apply` has not read may declare.

Theory: an object is missing from a folder also when its file was renamed, damaged or not checked out. So before
anything is removed, the other files are searched for its name. A wrong guess only keeps an object, with a warning.
"""

import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from daemon.cli.apply.resources import Key
from daemon.folders.text import legible_part
from daemon.jobspec.diagnostics import DiagnosticError
from daemon.jobspec.jsontext import read_json
from daemon.jobspec.read import SIZE_MAX_BYTES, Document, decode_text, is_json, read_hcl
from daemon.jobspec.source import Source

FILES_MAX = 20_000
_PROSE = (".md", ".rst", ".adoc")
_HCL = re.compile(r"\.(hcl|nomad)\b", re.IGNORECASE)
_JOB = re.compile(r"""\bjob["“”']?[\s:{]*["“”']([^"“”'\n]+)|^\s*job\s+([\w.-]+)\s*\{""", re.I | re.M)
_GROUP = re.compile(r'^\s*(group|task)\s+\S+\s*\{|"(TaskGroups|group)"\s*:', re.MULTILINE)
_SERVICES = re.compile(r"""^["']?(services|include)["']?\s*:""", re.MULTILINE)
_QUOTED = re.compile(r'"([^"\n]+)"')
_NAME = re.compile(r"""^\s*["']?(?:name|node_pool)["']?[\s=:]+["']?([\w.-]+)""", re.I | re.M)


class Unread(NamedTuple):
    """A file or folder, with the names that it may declare. None: any."""

    reason: str
    jobs: frozenset[str] | None = None
    others: frozenset[str] = frozenset()

    def may_declare(self, key: Key) -> bool:
        """The variables of a Compose project are below `nomad/jobs/JOB`, and count as their job does."""
        if self.jobs is None:
            return True
        if key.kind == "variable":
            return not self.jobs.isdisjoint(key.name.split("/")[2:3])
        return key.name in (self.jobs if key.kind == "job" else self.others)


def is_inside(path: Path, root: str) -> bool:
    """Whether a path is in a folder after links are resolved. All are in ""."""
    return not root or Path(os.path.realpath(path)).is_relative_to(os.path.realpath(root))


def search(paths: Iterable[Path], root: str) -> Iterator[Unread]:
    """Look into files, and below folders. Nothing outside of `root` is opened."""
    waiting, seen = list(paths), set[str]()
    while waiting:
        path = waiting.pop()
        try:
            if not is_inside(path, root):
                yield Unread(f"{path} points outside the repository")
            elif not path.is_dir():
                yield _file(path)
            elif (real := os.path.realpath(path)) not in seen:
                seen.add(real)
                below = [each for each in path.iterdir() if not each.name.startswith(".")]
                if len(waiting) + len(seen) + len(below) > FILES_MAX:
                    yield Unread(f"{path} has too many files to search")
                    return
                waiting += below
                if not below and _is_submodule(path, root):
                    yield Unread(f"{path} is a git submodule that is not checked out")
        except OSError as error:
            if path.is_symlink() or os.path.isdir(path) or _HCL.search(path.name) or "compose" in path.name:
                yield Unread(f"{path} cannot be read: {error.strerror}")


def _is_submodule(folder: Path, root: str) -> bool:
    folder = folder.resolve()
    for parent in folder.parents:
        if is_inside(listing := parent / ".gitmodules", root) and listing.is_file():
            paths = re.findall(r'^\s*path\s*=\s*"?(.*?)/?"?\s*$', listing.read_text(errors="replace"), re.M)
            if str(folder.relative_to(parent)) in paths:
                return True
    return False


def _file(path: Path) -> Unread:
    reason = f"{path} may declare it, but is not read as such a file"
    # unlike `is_file`, this raises for a link without a target
    path.stat()
    if path.suffix in _PROSE or not path.is_file():
        return Unread(reason, frozenset())
    with path.open("rb") as file:
        data = file.read(SIZE_MAX_BYTES)
    text = legible_part(data)
    if path.name.endswith(".vars.hcl") and not _GROUP.search(text):
        return Unread(reason, frozenset())
    stems = {path.name[:at] for at, char in enumerate(path.name + ".") if char == "."}
    # only the name of its file says what a policy is called
    stems |= {re.sub(r"^policy[-_.]|[-_]policy$", "", each) for each in stems}
    jobs = {quoted or bare for quoted, bare in _JOB.findall(text)}
    names, is_hcl = set(_NAME.findall(text)), bool(_HCL.search(path.name))
    if _GROUP.search(text):
        jobs.update(_QUOTED.findall(text))
    elif _SERVICES.search(text) or "compose" in path.name.lower():
        # as in the name of a Compose project
        jobs |= {re.sub(r"[^\w-]", "", each.lower()) for each in (*stems, path.resolve().parent.name)} | names
    elif path.suffix == ".hcl" and not jobs and _is_damaged(data):
        return Unread(f"{path} is empty, or is not valid HCL")
    is_spec = is_hcl or path.suffix == ".json"
    return Unread(
        reason, frozenset(jobs | stems if is_hcl else jobs), frozenset((stems | names) if is_spec else ())
    )


def _is_damaged(data: bytes) -> bool:
    source, found = decode_text(data, "")
    return bool(found) or not source.text.strip() or top_level(source) is None


def top_level(source: Source) -> set[str] | None:
    """The types of the blocks at the top of a text, in any dialect; None: it has a syntax error."""
    document = Document(source)
    try:
        if is_json(source.text):
            return set(read_json(source).data)
        body = read_hcl(source, document) or document.body
    except DiagnosticError:
        return None
    return {block.type for block in body.blocks} if body is not None else None
