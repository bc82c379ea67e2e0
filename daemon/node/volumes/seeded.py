"""Merges the files of a job into a seeded volume (daemon/model/storage/seeds.py). Blocking.

Theory: nothing is deleted. A file that is replaced or removed moves to `previous/` in the volume. The manifest is
written last, and each step can be repeated, so a crash only delays a merge. No link of a task is followed.
"""

import fcntl
import hashlib
import os
import shutil
import stat
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress

import msgspec

from daemon.model.storage.seeds import ABSENT, DATA, Outcome, merge
from plugins import mounts
from plugins.folder import Folder

PREVIOUS = "previous"
_MANIFEST = "seed.json"
_INCOMPLETE = "incomplete"
_MERGES_KEPT = 1000
_DEPTH_MAX = 64
_MANIFEST_BYTES_MAX = 4 << 20
_COPY_S = 3600.0
#: in place of a digest, for a folder, a link or a special file.
_NO_FILE = "-"
_EMPTY = hashlib.sha256().hexdigest()


class Manifest(msgspec.Struct):
    """What a seeded volume remembers. Paths begin with `data`."""

    #: the digests of the last seed.
    base: dict[str, str] = {}
    #: the permissions of its files.
    modes: dict[str, int] = {}
    #: the digests of seeds that an operator prefers to what the service has written.
    preferred: dict[str, str] = {}
    #: the latest seeds and copies that were merged. The restart of an older version must not bring its files back.
    merged: list[str] = []


class SeededVolume:
    """An open volume with its manifest. All methods raise OSError."""

    def __init__(self, root: Folder) -> None:
        self._root = root
        self.manifest = Manifest()
        # without a manifest, no file of the service is replaced
        with suppress(FileNotFoundError, msgspec.MsgspecError), open(root.file(_MANIFEST), "rb") as file:
            self.manifest = msgspec.json.decode(file.read(_MANIFEST_BYTES_MAX), type=Manifest)

    def conflicts(self, seed: Mapping[str, str]) -> list[str]:
        """The files that both this seed and the service have changed, or whose removal or arrival might harm data."""
        return sorted(path for path, outcome in self._outcomes(seed) if outcome is Outcome.CONFLICT)

    def _outcomes(self, seed: Mapping[str, str]) -> Iterator[tuple[str, Outcome]]:
        """What a merge of this seed would do to each path.

        Removals come first, because a folder may take the place of a file. A new file does not join what the service
        has written: a database would take the journal of another copy for its own.
        """
        missing = sorted(self.manifest.base.keys() - seed.keys())
        removal = Outcome.CONFLICT if missing and self._may_hold_data(seed) else Outcome.REPLACE
        added = seed.keys() - self.manifest.base.keys()
        unwelcome = added if added and self._is_written() else set()
        for path in missing:
            if self._outcome(path, ABSENT) is Outcome.REPLACE:
                yield path, removal
        for path, digest in seed.items():
            outcome = self._outcome(path, digest)
            yield path, Outcome.CONFLICT if outcome is Outcome.REPLACE and path in unwelcome else outcome

    def _may_hold_data(self, seed: Mapping[str, str]) -> bool:
        """Whether it is unsafe to remove the files that the new seed lacks.

        It is unsafe if the seed has only dotfiles, or if the service has written to the volume. The seed may then come
        from a checkout without a database's files, and a database needs even the files that it has never changed.
        """
        return all(os.path.basename(path).startswith(".") for path in seed) or self._is_written()

    def _is_written(self) -> bool:
        """Whether the service has added, changed or removed a file since the last seed."""
        try:
            return DATA in self._root.names() and differs(self._root, DATA, self.manifest.base)
        except FileNotFoundError:
            return True  # the service has just removed a file

    def prefer(self, seed: Mapping[str, str]) -> None:
        """Let these files win when they are merged, in place of those that were preferred before."""
        if seed != self.manifest.preferred:
            self.manifest.preferred = dict(seed)
            self._save()

    def _outcome(self, path: str, digest: str) -> Outcome:
        """The three-way merge of one file: the last seed, this `digest` of the new seed, and the volume."""
        base = self.manifest.base.get(path, ABSENT)
        # checked first, so that the volume's file, which may be a large database, is not read needlessly
        if digest == base:
            return Outcome.KEEP
        current = _digest(self._root, path)
        # SQLite may have all its changes in a file beside the database
        if current == base and any(self._has_own(path + suffix) for suffix in ("-wal", "-journal")):
            current = _NO_FILE  # matches no digest, so the database counts as changed by the service
        # an empty file in the seed may be a mere placeholder, and must not replace data
        if digest == _EMPTY and current not in (ABSENT, _EMPTY):
            return Outcome.CONFLICT
        return merge(base, digest, current)

    def _has_own(self, path: str) -> bool:
        """Whether the volume has a file there that is not from the last seed."""
        return _digest(self._root, path) not in (ABSENT, self.manifest.base.get(path))

    def merge_seed(self, key: str, source: Folder, name: str) -> list[str]:
        """Merge the entry `name` of `source`, once for each `key`. Returns the conflicts, in which the service wins."""
        if key in self.manifest.merged:
            return []
        if DATA not in self._root.names():
            self._copy(source, name, self._root, DATA)
        entries = {DATA + inner: facts for inner, facts in _walk(source, name)}
        seed = {
            path: _digest(source, name + path.removeprefix(DATA))
            for path, facts in entries.items()
            if stat.S_ISREG(facts.st_mode)
        }
        added = seed.keys() - self.manifest.base.keys()
        if added and not self._is_written():
            # after a crash, the half-merged volume would count as written; this lets the other new files in
            absent = {path: seed[path] for path in added if _digest(self._root, path) == ABSENT}
            self.prefer(self.manifest.preferred | absent)
        conflicts = []
        for path, outcome in self._outcomes(seed):
            is_preferred = self.manifest.preferred.get(path) == seed.get(path, ABSENT)
            origin = name + path.removeprefix(DATA)
            if outcome is Outcome.KEEP:
                continue
            if outcome is Outcome.CONFLICT and not is_preferred:
                conflicts.append(path)
            elif path not in seed:
                self._set_aside(path, key, keep_original=False)
            elif _digest(self._root, path) in (ABSENT, _NO_FILE):
                self._set_aside(path, key, keep_original=False)
                self._put(source, origin, path, entries)
            else:
                self._set_aside(path, key, keep_original=True)
                # after a crash, the half-written file would be a conflict; this lets the seed win it
                self.prefer(self.manifest.preferred | {path: seed[path]})
                self._overwrite(source, origin, path)
        self._apply_modes({path: entries[path].st_mode & 0o777 for path in seed})
        self.manifest.base = seed
        # forget the preferences that this merge has fulfilled
        self.manifest.preferred = {
            path: digest
            for path, digest in self.manifest.preferred.items()
            if digest != seed.get(path, ABSENT)
        }
        self._note_merge(key)
        return conflicts

    def _apply_modes(self, modes: dict[str, int]) -> None:
        """Follow a `chmod +x` or `-x`. The other bits depend on a checkout's umask, and a service may set its own."""
        for path, mode in modes.items():
            changed_bits = self.manifest.modes.get(path, mode) ^ mode
            if changed_bits & stat.S_IXUSR:
                with suppress(OSError), open(_open(self._root, path), "rb") as file:
                    os.fchmod(file.fileno(), mode)
        self.manifest.modes = modes

    def merge_copy(
        self, key: str, source: Folder, name: str, base: Mapping[str, str], inside: str
    ) -> list[str]:
        """Take what a task has written to its own copy of the seed `base`, which belongs at `inside`.

        Returns the files that another task has changed too. They stay in `previous/KEY`.
        """
        if key in self.manifest.merged:
            return []
        conflicts = []
        if inside == DATA and DATA not in self._root.names():
            self.manifest.base = dict(base)
            self._save()
            self._link_or_copy(source, name, self._root)
        else:
            with self._root.reach((PREVIOUS, key), make=0o700) as kept:
                if DATA not in kept.names():
                    self._link_or_copy(source, name, kept)
                conflicts = self._take_changes(kept, base, inside)
        self._note_merge(key)
        return conflicts

    def _take_changes(self, copy: Folder, base: Mapping[str, str], inside: str) -> list[str]:
        """Merge the regular files of a task's copy into the volume. Returns the conflicts."""
        conflicts = []
        entries = {inside + inner: facts for inner, facts in _walk(copy, DATA)}
        for path, facts in entries.items():
            if not stat.S_ISREG(facts.st_mode):
                continue
            origin = DATA + path.removeprefix(inside)
            current = _digest(self._root, path)
            outcome = merge(base.get(origin, ABSENT), _digest(copy, origin), current)
            if outcome is Outcome.CONFLICT:
                conflicts.append(path)
            elif outcome is Outcome.REPLACE and current == ABSENT:
                self._put(copy, origin, path, entries)
            elif outcome is Outcome.REPLACE:
                self._overwrite(copy, origin, path)
        return conflicts

    def _overwrite(self, source: Folder, origin: str, path: str) -> None:
        """Overwrite a file in place, because another container may have mounted this very file."""
        with (
            open(_open(source, origin), "rb") as new,
            open(_open(self._root, path, os.O_WRONLY), "wb") as old,
        ):
            shutil.copyfileobj(new, old)
            old.truncate()

    def _set_aside(self, path: str, key: str, *, keep_original: bool) -> None:
        """Move the entry at `path`, if there is one, to `previous/KEY`; with `keep_original`, copy it there."""
        *folders, name = path.split("/")
        with suppress(FileNotFoundError), self._root.reach(folders) as parent:
            parent.look(name)
            with self._root.reach((PREVIOUS, key, *folders), make=0o700) as kept:
                if not keep_original:
                    os.rename(name, name, src_dir_fd=parent.fd, dst_dir_fd=kept.fd)
                elif name not in kept.names():
                    self._copy(parent, name, kept, name)

    def _put(self, source: Folder, origin: str, path: str, entries: Mapping[str, os.stat_result]) -> None:
        """Copy `origin` to `path`. Missing folders get the mode and owner that `entries` has for them."""
        *folders, name = path.split("/")
        for depth, folder in enumerate(folders):
            with self._root.reach(folders[:depth]) as above:
                if folder not in above.names():
                    facts = entries.get("/".join(folders[: depth + 1]))
                    with above.make(folder, stat.S_IMODE(facts.st_mode) if facts else 0o755) as made:
                        if facts:
                            os.fchown(made.fd, facts.st_uid, facts.st_gid)
        *outer, last = origin.split("/")
        with source.reach(outer) as there, self._root.reach(folders) as here:
            self._copy(there, last, here, name)

    def _link_or_copy(self, source: Folder, name: str, target: Folder) -> None:
        """Copy a source that is removed afterwards. On the same disk, hard links need no room and no time."""
        try:
            self._copy(source, name, target, DATA, options="-al")
        except OSError:
            self._copy(source, name, target, DATA)

    def _copy(self, source: Folder, name: str, target: Folder, new_name: str, options: str = "-a") -> None:
        """Copy an entry with `cp`. The copy appears whole, or not at all."""
        root = self._root
        if _INCOMPLETE in root.names():
            root.remove(_INCOMPLETE)
        words = ["cp", options, source.path_of(name), root.path_of(_INCOMPLETE)]
        try:
            subprocess.run(
                words, pass_fds=(source.fd, root.fd), capture_output=True, timeout=_COPY_S, check=True
            )
        except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
            with suppress(OSError):
                root.remove(_INCOMPLETE)
            raise OSError(
                f"cannot copy {name}: {(error.stderr or b'').decode(errors='replace')[-300:]}"
            ) from None
        mounts.sync(root)
        os.rename(_INCOMPLETE, new_name, src_dir_fd=root.fd, dst_dir_fd=target.fd)

    def _note_merge(self, key: str) -> None:
        mounts.sync(self._root)
        self.manifest.merged = [*self.manifest.merged[-_MERGES_KEPT:], key]
        self._save()

    def _save(self) -> None:
        self._root.write(_MANIFEST, msgspec.json.encode(self.manifest), 0o600, sync=True)


@contextmanager
def opened(path: str) -> Iterator[SeededVolume]:
    """Open a volume, and lock it against other threads. Raises: OSError."""
    with Folder.at(path) as root:
        fcntl.flock(root.fd, fcntl.LOCK_EX)
        yield SeededVolume(root)


def differs(parent: Folder, name: str, base: Mapping[str, str]) -> bool:
    """Whether the entry has other files than that seed. Raises: OSError."""
    inners = [inner for inner, facts in _walk(parent, name) if not stat.S_ISDIR(facts.st_mode)]
    return len(inners) != len(base) or any(
        base.get(DATA + inner) != _digest(parent, name + inner) for inner in inners
    )


def filled(path: str, folders: Iterable[str]) -> list[str]:
    """The folders of a volume that exist and have entries. Raises: OSError."""
    non_empty = []
    with Folder.at(path) as root:
        for inner in folders:
            with suppress(FileNotFoundError, NotADirectoryError), root.reach(inner.split("/")) as folder:
                if folder.names():
                    non_empty.append(inner)
    return non_empty


def _open(root: Folder, path: str, flags: int = os.O_RDONLY) -> int:
    *folders, name = path.split("/")
    with root.reach(folders) as parent:
        return parent.file(name, flags)


def _digest(root: Folder, path: str) -> str:
    try:
        with open(_open(root, path), "rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()
    except FileNotFoundError:
        return ABSENT
    except OSError:
        return _NO_FILE


def _walk(parent: Folder, name: str, depth: int = 0) -> Iterator[tuple[str, os.stat_result]]:
    """The entry and all below it, by their paths after `name`."""
    facts = parent.look(name)
    yield "", facts
    if stat.S_ISDIR(facts.st_mode) and depth < _DEPTH_MAX:
        with parent.folder(name) as folder:
            for child in sorted(folder.names()):
                for inner, inner_facts in _walk(folder, child, depth + 1):
                    yield f"/{child}{inner}", inner_facts
