"""The commands of restic that encamp uses, from version 0.14 on.

Theory: secrets reach restic in its environment, never in its arguments. restic retries a storage for a long time, and
a large backup takes hours, so a command has no overall deadline: it fails when it has read and written nothing for a
while.
"""

import asyncio
import hashlib
import hmac
import json
import os
import re
import signal
import stat
import subprocess
from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import IO, Any
from urllib.parse import quote

import psutil
from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict
from daemon.model.storage.backup import SNAPSHOTS_LISTED, ExpectedStorage, RepositoryAccess
from daemon.model.storage.directories import INNER_COPY_GLOB
from daemon.model.storage.snapshots import UNNAMED, BackedUpFile, Snapshot, without_repeated_images
from plugins import syscalls
from plugins.python_command import find_program, python_command

#: the file in each snapshot of the servers' repository.
STATE_FILE = "state.snap"
#: how long restic may transfer nothing: when it only opens a repository, and otherwise.
OPEN_S = 45.0
STALL_S = 600.0
#: less than this in that time is nothing: retries and progress messages count as transfers, too.
_STALL_BYTES = 2 * 1024 * 1024
_LINE_MAX = 64 * 1024 * 1024
_INHERITED = ("PATH", "HOME", "TMPDIR", "SSL_CERT_FILE", "SSL_CERT_DIR", "SSH_AUTH_SOCK", "PYTHONPATH")
#: restic's exit codes. The first is that after a snapshot without some files.
_INCOMPLETE, _NO_REPOSITORY, _LOCKED, _WRONG_PASSWORD = 3, 10, 11, 12
#: earlier versions exit with 1 for some of those failures, and tell them apart only by these words.
_FIRST_WITH_CODES = (0, 17, 1)
_OLD_WORDS = {
    _WRONG_PASSWORD: "wrong password",
    _LOCKED: "already locked",
    _NO_REPOSITORY: r"no such file|(file|config/?>|specified \w+|object) does(n't| not) exist|not found"
    "|b2_download_file_by_name: 404",
}
#: the only tag of a snapshot that merely uploads data, and its time, so that restic's `latest` is never one of these.
_UPLOAD, _UPLOAD_TIME = "not-a-backup=", "2000-01-01 00:00:00"
#: followed by the id of the upload that stands for a backup as the parent of the next one.
FIRST_UPLOAD_TAG = "first-pass="
#: a storage that refuses deletions makes each attempt slow.
_FORGET_S = 15.0
_ANY_STORAGE = ExpectedStorage()
#: (bytes done, bytes in all).
Progress = Callable[[int, int], None]


class ResticError(Conflict):
    """A command has failed."""


class WrongPassword(ResticError):
    """No key of the repository has this password."""


class MissingRepository(ResticError):
    """The storage responds, and has no repository at this location."""


class Locked(ResticError):
    """Another restic uses the repository, or has left its lock behind."""


def state_password(wrapping_key: bytes) -> str:
    """The password of the servers' repository that follows from a cluster key."""
    return hmac.new(wrapping_key, b"encamp 1 state backups", "sha256").hexdigest()


@dataclass
class _Run:
    """The input and the output of one command."""

    #: the directory that it backs up.
    folder: str = ""
    #: a directory that it writes to, and tasks too.
    shared: str = ""
    stdin: IO[bytes] | None = None
    stdout: IO[bytes] | None = None
    stall_s: float = 0.0
    progress: Progress | None = None
    #: the last JSON value on stdout that is no progress message.
    result: Any = None
    errors: deque[str] = field(default_factory=lambda: deque(maxlen=4))
    #: why the first file that exists could not be read.
    unread: str = ""
    #: files that have not changed are passed without reading them.
    files_done: int = 0
    #: the path whose entry in a listing becomes the result, whatever follows it.
    sought: str = ""
    #: takes each entry of a comparison.
    on_change: Callable[[dict[str, Any]], None] | None = None

    def printed(self, line: bytes) -> None:
        value = _json(line)
        if isinstance(value, dict) and value.get("message_type") == "status":
            self.files_done = value.get("files_done", 0)
            if self.progress is not None:
                self.progress(
                    value.get("bytes_done") or value.get("bytes_restored", 0), value.get("total_bytes", 0)
                )
        elif self.on_change and isinstance(value, dict) and value.get("message_type") == "change":
            self.on_change(value)
        elif self.sought:
            if isinstance(value, dict) and value.get("path") == self.sought:
                self.result = value
        elif value is not None:
            self.result = value

    def complained(self, line: bytes) -> None:
        value, text = _json(line), line.decode(errors="replace")
        if isinstance(value, dict):
            detail = (value.get("error") or {}).get("message", "cannot be read")
            text = value.get("message") or f"{value.get('item')}: {detail}"
            if self.folder and value.get("during") == "archival" and "no such file" not in text:
                # a running task may remove a file after restic has listed it, and version 0.14 gives no reason
                path = Path(self.folder).parent / value.get("item", "")
                self.unread = self.unread or (text if os.path.lexists(path) else "")
        # not the frames of a Go stack trace
        if text.strip() and not re.match(
            r".*signal interrupt|Remove\(<lock|\t|github\.com/|golang\.org/|(main|runtime)\.", text
        ):
            self.errors.append(" ".join(text.removeprefix("Fatal: ").split())[:300])


def _json(line: bytes) -> Any:
    with suppress(ValueError):
        return json.loads(line)
    return None


class Restic:
    """One repository. All methods raise ResticError."""

    def __init__(self, access: RepositoryAccess, cache: Path | None = None) -> None:
        self._access = access
        self._options = ("--cache-dir", str(cache), "--cleanup-cache") if cache else ("--no-cache",)

    async def prepare(self, stall_s: float = 0.0, expected: ExpectedStorage = _ANY_STORAGE) -> bool:
        """Make sure that the repository can be locked and written. Returns whether it had to be created."""
        stall_s = stall_s or OPEN_S
        folder = self._access.location.removeprefix("local:")
        above = os.path.dirname(folder)
        if expected.marker and not await asyncio.to_thread(os.path.exists, expected.marker):
            raise ResticError(
                f"{above} is not the storage that the backup target was applied with, because it lacks the file "
                f"{os.path.basename(expected.marker)}. Mount the same share there on all servers and nodes, or use "
                "remote storage. If the storage was replaced, run `encamp backup-target apply` again"
            )
        # restic would create it, and fill the disk on which a share should be mounted
        if above.startswith("/") and not await asyncio.to_thread(os.path.isdir, above):
            raise ResticError(
                f"the directory {above} of the backup target does not exist; mount a network share, and "
                "create the directory on it"
            )
        try:
            await self._run(_Run(stall_s=stall_s), "unlock")
        except MissingRepository as error:
            # restic 0.14 would write a new configuration, which cannot read them
            if folder.startswith("/") and await asyncio.to_thread(_has_snapshots, folder):
                raise ResticError(
                    f"the repository {folder} has snapshots, but lacks other files; put its `config` back, or move "
                    "the directory away"
                ) from error
            if expected.has_repository:
                raise ResticError(
                    f"the repository {self._access.location} has had snapshots, and has vanished. Put it back or, "
                    "to start an empty one, run `encamp backup-target apply` again"
                ) from error
            await self._run(_Run(stall_s=stall_s), "init")
            return True
        await self._run(_Run(stall_s=stall_s), "key", "list")
        return False

    async def open(self, stall_s: float) -> None:
        """Check that the repository exists, and that the password opens it. Nothing is written."""
        await self._run(_Run(stall_s=stall_s), "cat", "config", "--no-lock")

    async def check(self, parts: Sequence[str] = (), *, with_cache: bool = False) -> None:
        """Verify that the repository has all files that its snapshots need, and read these parts of their contents.

        `with_cache` saves downloads, but hides damage to the indexes and the directory listings.
        """
        words = ["check", "--with-cache"] if with_cache else ["check"]
        for options in [[f"--read-data-subset={part}"] for part in parts] or [[]]:
            try:
                try:
                    await self._run(_Run(), *words, *options)
                except Locked:
                    await self._run(_Run(), *words, "--no-lock", *options)
            except ResticError as error:
                raise ResticError(
                    f"the check of the repository has failed: {error.message}. `encamp help backups` shows how to "
                    "repair it"
                ) from None

    async def _listed(self) -> list[dict[str, Any]]:
        return await self._run(_Run(stall_s=OPEN_S), "snapshots", "--no-lock") or []

    async def snapshots(self) -> list[Snapshot]:
        """The newest backups, the oldest of them first."""
        return without_repeated_images(_backups(await self._listed())[-SNAPSHOTS_LISTED:])

    async def newest_of(self, folder: str, cluster: str) -> Snapshot | None:
        """This cluster's last backup of a directory. One that was read from a copy has the id of its first pass."""
        listed = await self._listed()
        own = {FIRST_UPLOAD_TAG + each["id"][:8]: each for each in listed if each["paths"] == [folder]}
        copied = (
            each | {"id": own[tag]["id"]} for each in listed for tag in each.get("tags") or () if tag in own
        )
        found = _backups([*own.values(), *copied])
        return next((each for each in reversed(found) if each.cluster in (cluster, UNNAMED)), None)

    async def with_tags(self) -> list[tuple[int, str, dict[str, str]]]:
        """The time of day, the id and the tags of each snapshot, the oldest first."""
        found = []
        for each in await self._listed():
            time_ns = int(datetime.fromisoformat(each["time"]).timestamp() * NS_PER_S)
            tags = {name: value for name, _, value in (tag.partition("=") for tag in each.get("tags") or ())}
            found.append((time_ns, each["id"][:8], tags))
        return sorted(found, key=lambda snapshot: snapshot[0])

    async def tags_of(self, snapshot_id: str) -> list[str]:
        listed = (snapshot for snapshot in await self._listed() if snapshot["id"].startswith(snapshot_id))
        return [tag for snapshot in listed for tag in snapshot.get("tags") or ()]

    async def with_sizes(
        self, snapshots: Sequence[Snapshot], measured: Collection[str], stored: Snapshot | None
    ) -> list[Snapshot]:
        """restic before 0.17 lists no sizes, so measure the newest two, unless they are known."""
        found = []
        for snapshot in snapshots:
            size_bytes, files = snapshot.size_bytes, snapshot.files
            if stored is not None and snapshot.id == stored.id:
                size_bytes, files = stored.size_bytes, stored.files
            elif size_bytes is None and snapshot.id not in measured and snapshot in snapshots[-2:]:
                # a damaged snapshot must not hide the others. The count would include directories
                with suppress(ResticError):
                    size_bytes, _ = await self.restore_size(snapshot.id)
            found.append(replace(snapshot, size_bytes=size_bytes, files=files))
        return found

    async def restore_size(self, snapshot: str) -> tuple[int, int]:
        """The bytes and the inodes that a snapshot needs on a disk."""
        stats = await self._run(_Run(), "stats", "--no-lock", snapshot)
        return stats["total_size"], stats.get("total_file_count", 0)

    async def _back_up(self, run: _Run, parent: str, *options: str) -> Snapshot:
        # without either option, restic would choose a parent, which may be another cluster's
        base = f"--parent={parent}" if parent else "--force"
        options += (f"--exclude={INNER_COPY_GLOB}",)
        summary = await self._run(run, "backup", base, *options, "--", os.path.basename(run.folder))
        return _summarized(Snapshot(id=summary["snapshot_id"][:8], time_ns=0), summary)

    async def back_up(
        self, folder: str, parent: str, tags: Iterable[str], progress: Progress, stall_s: float = 0.0
    ) -> Snapshot:
        """Store a snapshot with this directory as its only entry. An incomplete snapshot is removed."""
        run = _Run(folder=folder, progress=progress, stall_s=stall_s)
        stored = await self._back_up(run, parent, *_tag_options(tags))
        if run.unread:
            await self.forget([stored.id])
            raise ResticError(f"restic could not read all files: {run.unread}")
        return stored

    async def upload(
        self, folder: str, parent: str, cluster: str, progress: Progress, *, is_copy: bool = False
    ) -> str:
        """Store the files in a snapshot that is no backup, but a parent for the next. Returns its id.

        `is_copy`: a file with the size and the mtime of the parent's is not read.
        """
        run = _Run(folder=folder, progress=progress)
        options = [f"--tag={_UPLOAD}{cluster}", f"--time={_UPLOAD_TIME}"]
        if is_copy:
            options.append("--ignore-inode")
        return (await self._back_up(run, parent, *options)).id

    async def first_changed(self, older: str, newer: str, counts: Callable[[list[str]], bool]) -> str:
        """A file that is new or has other contents, and that `counts` by its names in the volume; or ""."""
        found: list[str] = []

        def note(change: dict[str, Any]) -> None:
            names = change["path"].split("/")[2:]
            if not found and names and set(change["modifier"]) & set("+MT") and counts(names):
                found.append("/".join(names))

        await self._run(_Run(on_change=note), "diff", "--no-lock", older, newer)
        return found[0] if found else ""

    async def forget(self, snapshots: Sequence[str]) -> None:
        """Their data stays until the next `prune`."""
        if snapshots:
            await self._run(_Run(stall_s=_FORGET_S), "forget", *snapshots)

    async def free_space(self) -> None:
        """Remove the data of forgotten snapshots."""
        await self._run(_Run(), "prune")

    async def forget_uploads(self, cluster: str, spared: str = "") -> None:
        own = [each["id"] for each in await self._listed() if each.get("tags") == [_UPLOAD + cluster]]
        await self.forget([each for each in own if each[:8] != spared][:SNAPSHOTS_LISTED])

    async def back_up_file(self, name: str, file: IO[bytes], tags: Iterable[str]) -> None:
        """Store a snapshot with one file."""
        await self._run(_Run(stdin=file), "backup", "--stdin", "--stdin-filename", name, *_tag_options(tags))

    async def back_up_files(self, folder: str, parent: str, tags: Iterable[str], *, exclude: str) -> None:
        """Store a snapshot of a directory that only the agent writes to, without the files that match a pattern."""
        base = f"--parent={parent}" if parent else "--force"
        await self._run(_Run(), "backup", base, f"--exclude={exclude}", *_tag_options(tags), "--", folder)

    async def restore_files(self, snapshot: str, folder: str, path_ends: Iterable[str]) -> None:
        """Like `restore`, for the files whose paths end so. The snapshot may lack them."""
        patterns = (f"--include={path_end}" for path_end in path_ends)
        await self._run(_Run(), "restore", "--no-lock", "--target", folder, *patterns, snapshot)

    async def restore(self, snapshot: str, folder: str, progress: Progress, shared: str = "") -> None:
        """Write a snapshot into an empty directory. It takes no lock, so the storage may be read-only.

        `shared`: a directory above it that tasks can write to.
        """
        words = "restore", "--no-lock", "--target", folder, snapshot
        try:
            await self._run(_Run(progress=progress, shared=shared), *words, "--sparse")
        except ResticError as error:
            if "unknown flag" not in error.message:
                raise
            await self._run(_Run(shared=shared), *words)

    async def find_newest(self, snapshots: Sequence[Snapshot], subpath: str) -> BackedUpFile | None:
        """A file or folder of a volume, in the last of these snapshots that has it."""
        tops = {entry["id"][:8]: os.path.basename(entry["paths"][0]) for entry in await self._listed()}
        for snapshot in reversed([snapshot for snapshot in snapshots if snapshot.id in tops]):
            path = f"/{tops[snapshot.id]}/{subpath}"
            node = await self._run(_Run(sought=path), "ls", "--no-lock", snapshot.id, path)
            if node is None:
                continue
            if node["type"] not in ("file", "dir"):
                raise ResticError(f"{subpath!r} is a {node['type']}; name a file, or the folder that has it")
            return BackedUpFile(
                snapshot=snapshot,
                path=path,
                is_folder=node["type"] == "dir",
                mode=_unix_mode(node.get("mode", 0)),
                modified_ns=int(datetime.fromisoformat(node["mtime"]).timestamp() * NS_PER_S),
                uid=node.get("uid", 0),
                gid=node.get("gid", 0),
            )
        return None

    async def dump(self, snapshot: str, name: str, file: IO[bytes]) -> None:
        """Write one file of a snapshot, or a tar archive of one folder."""
        await self._run(_Run(stdout=file), "dump", "--no-lock", snapshot, name)

    async def prune(
        self, keep: Mapping[str, int], filters: Iterable[str], spared: Iterable[str] = ()
    ) -> None:
        """Of the snapshots that match a tag filter, remove those that no rule keeps, and that have no `spared` tag.

        Without rules, all are kept.
        """
        if keep:
            rules = [f"--keep-{name}={count}" for name, count in keep.items()]
            rules += (f"--keep-tag={tag}" for tag in spared)
            await self._run(_Run(), "forget", "--prune", "--group-by=", *rules, *_tag_options(filters))

    async def set_other_passwords(self, passwords: Iterable[str], *, keeps_earlier: bool = False) -> None:
        """Let these passwords open the repository too, by default instead of those of earlier calls."""
        wanted = {f"cluster-key-{hashlib.sha256(each.encode()).hexdigest()[:8]}": each for each in passwords}
        keys = await self._run(_Run(), "key", "list")
        for name in wanted.keys() - {each["userName"] for each in keys}:
            with os.fdopen(syscalls.memfd_create("password"), "rb") as file:
                os.pwrite(file.fileno(), f"{wanted[name]}\n".encode(), 0)
                await self._run(_Run(stdin=file), "key", "add", "--user", name)
        if keeps_earlier:
            return
        for each in keys:
            if each["userName"].startswith("cluster-key-") and each["userName"] not in wanted:
                await self._run(_Run(), "key", "remove", each["id"])

    async def _run(self, run: _Run, *words: str) -> Any:
        access = self._access
        if (program := find_program("restic")) is None:
            raise ResticError("restic is not installed on this machine; install the package restic")
        environment = {
            name: os.environ[name] for name in _INHERITED if name in os.environ
        } | access.environment
        environment |= {
            "RESTIC_REPOSITORY": _with_rest_credentials(access),
            "RESTIC_PASSWORD": access.password,
            "RESTIC_PROGRESS_FPS": "1",
            "ENCAMP_PARENT": str(os.getpid()),
        }
        pipe = asyncio.subprocess.PIPE
        try:
            process = await asyncio.create_subprocess_exec(
                *python_command(
                    "daemon.restic", run.folder or run.shared, program, "--json", *self._options, *words
                ),
                env=environment,
                stdin=run.stdin or asyncio.subprocess.DEVNULL,
                stdout=run.stdout or pipe,
                stderr=pipe,
                limit=_LINE_MAX,
                start_new_session=True,
            )
        except OSError as error:
            raise ResticError(f"restic cannot be started: {error}") from error
        code = await _supervise(process, run)
        if code == 0 or (code == _INCOMPLETE and run.folder):
            return run.result
        why = " ".join(dict.fromkeys(run.errors)) or f"exit code {code}"
        if code == 1 and await _version(program) < _FIRST_WITH_CODES:
            code = next(
                (meant for meant, words in _OLD_WORDS.items() if re.search(words, why, re.IGNORECASE)), code
            )
        raise _failure(access, code, why)


async def _version(program: str) -> tuple[int, ...]:
    """The version of a restic; (): it does not tell."""
    try:
        done = await asyncio.to_thread(
            subprocess.run, [program, "version"], capture_output=True, timeout=OPEN_S
        )
    except OSError, subprocess.TimeoutExpired:
        return ()
    found = re.match(rb"restic (\d+)\.(\d+)\.(\d+)", done.stdout)
    return tuple(map(int, found.groups())) if found else ()


def _has_snapshots(folder: str) -> bool:
    return any(Path(folder).glob("snapshots/*"))


def _tag_options(tags: Iterable[str]) -> list[str]:
    return [f"--tag={each}" for each in tags]


def _summarized(snapshot: Snapshot, summary: Mapping[str, Any]) -> Snapshot:
    return replace(
        snapshot, size_bytes=summary.get("total_bytes_processed"), files=summary.get("total_files_processed")
    )


def _backups(listed: Iterable[Mapping[str, Any]]) -> list[Snapshot]:
    found = []
    for each in listed:
        tags = each.get("tags") or ()
        if not any(tag.startswith(_UPLOAD) for tag in tags):
            time_ns = int(datetime.fromisoformat(each["time"]).timestamp() * NS_PER_S)
            found.append(
                _summarized(Snapshot.tagged(each["id"][:8], time_ns, tags), each.get("summary") or {})
            )
    return sorted(found, key=lambda each: each.time_ns)


def _with_rest_credentials(access: RepositoryAccess) -> str:
    """restic before 0.16.1 reads them only from the location."""
    user = access.environment.get("RESTIC_REST_USERNAME")
    if not user or not access.location.startswith("rest:") or re.search("//[^/]*@", access.location):
        return access.location
    password = access.environment.get("RESTIC_REST_PASSWORD", "")
    return access.location.replace("//", f"//{quote(user, safe='')}:{quote(password, safe='')}@", 1)


def _failure(access: RepositoryAccess, code: int | None, why: str) -> ResticError:
    if code == _WRONG_PASSWORD:
        return WrongPassword(f"the password does not open the repository {access.location}")
    failed = f"restic failed on the repository {access.location}"
    if code == _LOCKED:
        return Locked(
            f"{failed}: another restic has locked it; if that one was killed, the next backup after 30 minutes "
            "removes the lock"
        )
    why = re.sub(r"//[^/\s]*:[^/\s]*@", "//", why)
    for name, value in access.environment.items():
        if value and re.search("KEY|PASS|SAS|SECRET|TOKEN|PROXY", name):
            why = why.replace(value, "<redacted>")
    if "read-only file system" in why and os.geteuid() != 0:
        folder = os.path.dirname(access.location.removeprefix("local:"))
        why += f". On a server without tasks, run `systemctl edit encamp`, and add ReadWritePaths={folder} to [Service]"
    kind = MissingRepository if code == _NO_REPOSITORY else ResticError
    return kind(f"{failed}: {why}")


async def _supervise(process: asyncio.subprocess.Process, run: _Run) -> int | None:
    """The exit code; None if the command has stalled. The process has ended in any case."""

    async def read(lines: asyncio.StreamReader | None, take: Callable[[bytes], None]) -> None:
        while lines is not None and (line := await lines.readline()):
            take(line)

    stall_s, transferred = run.stall_s or STALL_S, _STALL_BYTES
    async with Scope("restic") as scope:
        parts = read(process.stdout, run.printed), read(process.stderr, run.complained), process.wait()
        tasks: list[asyncio.Task[Any]] = [scope.spawn(each, "restic") for each in parts]
        try:
            while (await asyncio.wait(tasks, timeout=stall_s))[1]:
                before, transferred = transferred, _transferred(process.pid) + run.files_done * _STALL_BYTES
                if transferred < before + _STALL_BYTES:
                    run.errors.append(f"(no progress for {stall_s:g} s)")
                    return None
            return process.returncode
        finally:
            for number in (signal.SIGINT, signal.SIGKILL):
                if process.returncode is None:
                    with suppress(ProcessLookupError):
                        os.killpg(process.pid, number)
                    await asyncio.wait(tasks[-1:], timeout=0.8)


def _transferred(pid: int) -> int:
    with suppress(psutil.Error, OSError):
        counters = psutil.Process(pid).io_counters()
        return int(counters.read_chars + counters.write_chars)
    return 0


def _unix_mode(go_mode: int) -> int:
    """restic lists modes as Go has them, with setgid and the sticky bit in other places."""
    setgid = stat.S_ISGID if go_mode & 1 << 22 else 0
    sticky = stat.S_ISVTX if go_mode & 1 << 20 else 0
    return go_mode & 0o777 | setgid | sticky
