"""Finds a project's env files and secrets in the layers of an image.

Theory: a file counts by its content, under any name and also if a later layer deletes it. So nothing here depends on
how the engine reads .dockerignore. A layer never changes, so the user's cache remembers the clean ones.
An image of an earlier build may have an earlier form of a file, which is known by its name and one of its lines.
"""

import hashlib
import os
import tarfile
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path, PurePath

from daemon.cli.images.dockerfile import names_file
from daemon.cli.images.saved import SavedImage
from daemon.cli.terminal.text import clean
from daemon.cli.user_cache import cache_folder
from daemon.folders.env_files import BYTES_MAX, content_of, env_files_below, is_template, secret_in
from daemon.model.errors import InvalidInput


@dataclass(frozen=True)
class Leak:
    #: the env files that have this content, relative to the context of the build.
    files: tuple[str, ...]
    path_in_image: str


class EnvFiles:
    """Those that an image must not have."""

    def __init__(
        self,
        context: str,
        paths: Iterable[str],
        instructions: str,
        *,
        is_fresh: bool,
        secrets: Iterable[str] = (),
    ) -> None:
        """`paths`: further ones than those in the folder `context`. `instructions`: see dockerfile.py.

        `is_fresh`: the image was just built from them.
        """
        found = {os.path.abspath(path) for path in (*paths, *env_files_below(context))}
        contents = {path: content_of(path) for path in found} | {path: secret_in(path) for path in secrets}
        by_content: dict[bytes, list[str]] = {}
        for path, content in sorted(contents.items()):
            by_content.setdefault(content, []).append(_relative(path, context))

        def is_meant(file: str) -> bool:
            return is_template(os.path.basename(file)) or names_file(instructions, file)

        self._by_content = {
            content: tuple(dict.fromkeys(files))
            for content, files in by_content.items()
            if content and not any(map(is_meant, files))
        }
        public_lines = {
            line for content in by_content.keys() - self._by_content.keys() for line in _lines(content)
        }
        #: the lines by which an earlier form of each file is known.
        self._own_lines = {
            file: _lines(content) - public_lines
            for content, files in self._by_content.items()
            for file in files
            if not is_fresh
        }

    def unread(self, layers: Iterable[str]) -> list[str]:
        """The layers that may have one of them."""
        return [layer for layer in layers if self._by_content and not os.path.exists(self._record(layer))]

    def search(self, image: SavedImage, layers: Iterable[str]) -> list[Leak]:
        """Raises: BadArchive."""
        leaks: list[Leak] = []
        for layer in self.unread(layers):
            if found := self._search_layer(image, layer):
                leaks += found
            else:
                self._remember(layer)
        return leaks

    def _search_layer(self, image: SavedImage, layer: str) -> list[Leak]:
        sizes = set(map(len, self._by_content))
        names = set(map(os.path.basename, self._own_lines))
        leaks = []
        with image.open_layer(layer) as file, tarfile.open(fileobj=file, mode="r|") as archive:
            for member in archive:
                name = os.path.basename(member.name)
                is_suspect = member.isfile() and (member.size in sizes or name in names)
                inner = archive.extractfile(member) if is_suspect else None
                if inner is not None and (files := self._origins(name, inner.read(BYTES_MAX))):
                    leaks.append(Leak(files, f"/{member.name.removeprefix('./')}"))
        return leaks

    def _origins(self, name: str, content: bytes) -> tuple[str, ...]:
        """The env files from which a file of an image comes."""
        namesakes = (file for file in self._own_lines if os.path.basename(file) == name)
        edited = (file for file in namesakes if self._own_lines[file] & _lines(content))
        return self._by_content.get(content) or tuple(edited)

    def _record(self, layer: str) -> Path:
        sought = [*sorted(self._by_content), *map(os.fsencode, sorted(self._own_lines))]
        name = hashlib.sha256(b"\0".join([layer.encode(), *sought])).hexdigest()
        return cache_folder("clean-layers") / name

    def _remember(self, layer: str) -> None:
        # without a cache, the layer is read again
        with suppress(OSError):
            record = self._record(layer)
            record.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            record.touch()


def _ignore_lines(leaks: Sequence[Leak]) -> list[str]:
    """The patterns for .dockerignore that match just these files."""
    files = sorted({file for leak in leaks for file in leak.files if _is_inside(file)})
    return ["".join(f"\\{char}" if char in "\\*?[#!" else char for char in file) for file in files]


def refusal(name: str, leaks: Sequence[Leak], ignore_file: str) -> InvalidInput:
    """`name`: of the image."""
    leak = leaks[0]
    file = next(filter(_is_inside, leak.files), leak.files[0])
    lines = _ignore_lines(leaks)
    remedy = "keep that file, and any copy of it, out of the image and of its base image"
    if lines:
        remedy = f"add the line {' and the line '.join(lines)} to {ignore_file}"
    origin = file if _is_inside(file) else f"--from=CONTEXT {os.path.basename(file)}"
    return InvalidInput(
        clean(
            f"the image {name} has the content of {file} as {leak.path_in_image}, and images are not encrypted; "
            f"{remedy}, and build again. If the image needs the file, name it in the Dockerfile: "
            f"COPY {origin} {leak.path_in_image}"
        )
    )


def _lines(content: bytes) -> set[bytes]:
    """Those that assign a value."""
    return {
        line
        for line in map(bytes.strip, content.splitlines())
        if line.partition(b"=")[2] and line[:1] != b"#"
    }


def _relative(path: str, context: str) -> str:
    """The file itself may be a link."""
    folder, name = os.path.split(path)
    return os.path.relpath(os.path.join(os.path.realpath(folder), name), os.path.realpath(context))


def _is_inside(file: str) -> bool:
    return PurePath(file).parts[0] != ".."
