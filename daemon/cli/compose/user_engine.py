"""The user's own Docker engine, through the `docker` command, which knows the user's context and credentials."""

import json
import os
import posixpath
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import PurePosixPath
from typing import Any

from daemon.cli.terminal.text import clean
from daemon.fetch.tar_streams import PIECE_BYTES, TAR_END, tar_entries, tar_pieces
from daemon.model.errors import Conflict

#: for commands that transfer no data.
CALL_S = 120.0
TRANSFER_S = 6 * 3600.0
_SCRATCH = ("/tmp", "/var/tmp", "/run", "/var/run", "/var/cache", "/var/log")


def program() -> str:
    """Raises: Conflict."""
    if (found := shutil.which("docker")) is None:
        raise Conflict(
            "the `docker` command is not installed on this machine; install it, or use a machine that has it"
        )
    return found


def docker(*words: str, stdin: bytes = b"", timeout_s: float = CALL_S) -> str:
    """The output of a command. Raises: Conflict."""
    try:
        done = subprocess.run(
            [program(), *words], input=stdin, capture_output=True, timeout=timeout_s, check=False
        )
    except subprocess.TimeoutExpired:
        raise Conflict(
            f"`docker {words[0]}` has not finished within {timeout_s:g} s; check your engine"
        ) from None
    if done.returncode:
        raise Conflict(clean(f"`docker {words[0]}` failed: {done.stderr.decode(errors='replace').strip()}"))
    return done.stdout.decode(errors="replace").strip()


def run_visibly(words: list[str], *, stdin: str = "", environment: Mapping[str, str] | None = None) -> bool:
    """Run a build or a push, whose output goes to stderr. Returns whether it has succeeded. Raises: Conflict."""
    try:
        subprocess.run(
            [program(), *words],
            input=stdin.encode(),
            env={**os.environ, **(environment or {})},
            stdout=sys.stderr,
            timeout=TRANSFER_S,
            check=True,
        )
    except subprocess.SubprocessError, ValueError:
        return False
    return True


def inspect(kind: str, *names: str) -> list[dict[str, Any]]:
    """The descriptions of containers, images or volumes. Raises: Conflict."""
    return list(json.loads(docker(kind, "inspect", "--", *names))) if names else []


def require_unused(volume: str) -> None:
    """Raises Conflict, unless the volume exists and no running container has it."""
    inspect("volume", volume)
    if users := docker("ps", "--filter", f"volume={volume}", "--format", "{{.Names}}").split():
        raise Conflict(f'the Docker volume "{volume}" is in use; stop {", ".join(users)} first')


def archive(sources: Mapping[str, str]) -> Iterator[bytes]:
    """One tar archive of volumes or absolute paths, by their paths in it. Raises: Conflict, Damaged.

    The engine reads them through a container that never starts, so the user need not be root or on its machine.
    """
    with ExitStack() as cleaning:
        image = docker("import", "-", stdin=TAR_END).split()[-1]
        cleaning.callback(docker, "rmi", image)
        for prefix, source in sources.items():
            kind, quoted = "bind" if source.startswith("/") else "volume", source.replace('"', '""')
            container = docker(
                "create", "--mount", f'type={kind},"source={quoted}",target=/data,readonly', image, "-"
            )
            cleaning.callback(docker, "rm", container)
            for info, content in tar_entries(_copied(container)):
                info.name = posixpath.join(prefix, info.name.partition("/")[2]).rstrip("/")
                if info.islnk():
                    info.linkname = posixpath.join(prefix, info.linkname.partition("/")[2])
                info.pax_headers = {
                    key: each for key, each in info.pax_headers.items() if key not in ("path", "linkpath")
                }
                yield from tar_pieces(info, content)
    yield TAR_END


def _copied(container: str) -> Iterator[bytes]:
    words = [program(), "cp", f"{container}:/data", "-"]
    with (
        tempfile.TemporaryFile() as errors,
        subprocess.Popen(words, stdout=subprocess.PIPE, stderr=errors) as process,
    ):
        assert process.stdout is not None
        while piece := process.stdout.read(PIECE_BYTES):
            yield piece
        if process.wait(CALL_S):
            errors.seek(0)
            raise Conflict(clean(f"`docker cp` failed: {errors.read().decode(errors='replace').strip()}"))


def written_outside_mounts(container: str, targets: Sequence[str]) -> list[str]:
    """The files that a container has added or changed, without caches. `targets`: those of its mounts."""
    changes = (line.split(" ", 1) for line in docker("diff", container).splitlines())
    paths = {PurePosixPath(path) for kind, path in changes if kind != "D"}
    folders = {parent for path in paths for parent in path.parents}
    left_out = (*_SCRATCH, *targets)
    return sorted(
        str(path)
        for path in paths - folders
        if not any(map(path.is_relative_to, left_out)) and "__pycache__" not in path.parts
    )
