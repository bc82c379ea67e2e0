"""What plugins of third parties bring, for commands and servers, which check job files and never import a plugin.

Theory: a short-lived process imports the plugin, and prints its description. This takes a third of a second, so the
answer is kept in the user's cache until a file of the plugin changes. A failure is kept for a few minutes.
"""

import hashlib
import importlib.util
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import msgspec

from plugins import packages
from plugins.hosts.calls import LOAD_S, Description, Finding, environment
from plugins.python_command import python_command

#: files of a plugin's package that are looked at for changes.
_FILES_MAX = 2000
_FAILURE_S = 300.0
_EXAMINE_S = 60.0


def descriptions(points: dict[str, str]) -> dict[str, Description]:
    """What these plugins bring (name -> value of the entry point). Those that do not load bring nothing."""
    if not points:
        return {}
    with ThreadPoolExecutor(4) as pool:
        return dict(zip(points, pool.map(_description, points, points.values()), strict=True))


def _description(name: str, value: str) -> Description:
    cached = _cache_file(name, value)
    if cached is not None:
        with suppress(OSError, msgspec.DecodeError):
            description = msgspec.json.decode(cached.read_bytes(), type=Description)
            if description != Description() or time.time() - cached.stat().st_mtime < _FAILURE_S:
                return description
    try:
        text = _ask("describe", name, value, LOAD_S)
        description = msgspec.json.decode(text, type=Description)
    except PluginProcessError, msgspec.DecodeError:
        text, description = b"{}", Description()
    if cached is not None:
        with suppress(OSError):
            cached.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            fresh = cached.with_suffix(f".{os.getpid()}")
            fresh.write_bytes(text)
            fresh.chmod(0o644)
            fresh.replace(cached)
    return description


class PluginProcessError(Exception):
    """The plugin's process has failed. The message says how."""


def _ask(question: str, name: str, value: str, limit_s: float, *more: str) -> bytes:
    """The last line that a process of the plugin prints. Raises: PluginProcessError."""
    try:
        done = subprocess.run(
            python_command("plugins.hosts", question, name, value, *more),
            capture_output=True,
            timeout=limit_s,
            env=environment(),
            check=False,
            stdin=subprocess.DEVNULL,
        )
    except subprocess.TimeoutExpired:
        raise PluginProcessError(
            f"it did not respond for {limit_s:g} s, because a call in the plugin blocks"
        ) from None
    except OSError as error:
        raise PluginProcessError(str(error)) from error
    if done.returncode != 0:
        last = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise PluginProcessError(last or f"its process exited with status {done.returncode}")
    return done.stdout.rstrip(b"\n").rpartition(b"\n")[2]


def load_from(folder: Path, name: str, value: str) -> Description:
    """Try a plugin before it is installed. Raises: PluginProcessError."""
    return msgspec.json.decode(_ask("describe", name, value, _EXAMINE_S, str(folder)), type=Description)


def findings(name: str, value: str) -> list[Finding]:
    """What is wrong with a plugin, and with all that it brings."""
    try:
        return msgspec.json.decode(_ask("examine", name, value, _EXAMINE_S), type=list[Finding])
    except (PluginProcessError, msgspec.DecodeError) as error:
        return [Finding(about="plugin", problem=str(error))]


def _cache_file(name: str, value: str) -> Path | None:
    """The file for this state of the plugin's code; None: there is no cache, or the code cannot be found."""
    if folder := packages.folder_of(name):
        # the version of encamp or of Python may change under it
        version = name, sys.prefix, sys.version, os.stat(__file__).st_mtime_ns
        return folder / f".description-{hashlib.sha256(repr(version).encode()).hexdigest()[:32]}.json"
    try:
        spec = importlib.util.find_spec(value.partition(":")[0].partition(".")[0])
        base = os.environ.get("XDG_CACHE_HOME") or Path("~/.cache").expanduser()
    except ImportError, ValueError, RuntimeError:
        return None
    if spec is None:
        return None
    places = list(spec.submodule_search_locations or ()) or [spec.origin or ""]
    files = [path for place in places for path in _sources(Path(place))][:_FILES_MAX]
    state = [(str(path), path.stat().st_mtime_ns) for path in files if path.is_file()]
    key = hashlib.sha256(repr((name, value, sys.prefix, state)).encode()).hexdigest()[:32]
    return Path(base) / "encamp" / "plugins" / f"{key}.json"


def _sources(place: Path) -> list[Path]:
    return sorted(place.rglob("*.py")) if place.is_dir() else [place]
