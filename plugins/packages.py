"""The plugins of `encamp plugin install`. Each has a folder with its libraries, which only its own process imports."""

import os
import site
import sys
from contextlib import suppress
from pathlib import Path

import msgspec

MANIFEST = "encamp-plugin.json"
#: the folder of programs of the plugin that this process hosts.
_own_programs: list[str] = []


class Manifest(msgspec.Struct, frozen=True):
    """`points`: the values of the package's entry points, by the names of its plugins."""

    version: str
    points: dict[str, str]


def root_of(environment: str | Path = sys.prefix) -> Path:
    return Path(environment, "share", "encamp", "plugins")


def installed(environment: str | Path = sys.prefix) -> dict[Path, Manifest]:
    """By their folders, which have the names of the packages."""
    found = {}
    for file in sorted(root_of(environment).glob(f"[!.]*/{MANIFEST}")):
        with suppress(OSError, msgspec.MsgspecError):
            found[file.parent] = msgspec.json.decode(file.read_bytes(), type=Manifest)
    return found


def folder_of(plugin: str) -> Path | None:
    return next((folder for folder, manifest in installed().items() if plugin in manifest.points), None)


def activate(folder: Path) -> None:
    """Let this process and its children prefer the folder's libraries to those that are not imported yet."""
    sys.path.insert(0, str(folder))
    site.addsitedir(str(folder))
    if (folder / "bin").is_dir():
        _own_programs.append(str(folder / "bin"))
    for name, first in (("PYTHONPATH", folder), ("PATH", folder / "bin")):
        os.environ[name] = os.pathsep.join(filter(None, (str(first), os.environ.get(name))))


def with_own_programs(path: str) -> str:
    """A task's search path, after the programs of the plugin's dependencies."""
    return os.pathsep.join([*_own_programs, path])
