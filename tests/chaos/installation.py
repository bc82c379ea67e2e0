"""The version of encamp that is judged."""

import fcntl
import shutil
import sys
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from tests import ROOT
from tests.chaos.programs import Failure, run
from tests.chaos.sandbox import PATH

_PRINT_PATHS = "import sys; print(sys.prefix, sys.base_prefix, *sys.path, sep='\\n')"


class Installation(NamedTuple):
    command: Path
    #: what a machine must see to run it, besides /usr.
    directories: list[Path]


def find(name: str, cache: Path) -> Installation:
    """`name`: the path of an installed `encamp` command, or a revision of this repository. Raises: Failure."""
    command = Path(name).resolve() if Path(name).is_file() else _install(name, cache)
    python = command.with_name("python3")
    is_own_environment = python.exists() and python.parent not in map(Path, PATH.split(":"))
    if command.name != "encamp" or not is_own_environment:
        raise Failure(f"{command} is not the `encamp` command of a virtual environment or of the installer")
    directories: list[Path] = []
    for path in sorted(map(Path, run(python, "-I", "-c", _PRINT_PATHS).splitlines())):
        if path.is_dir() and not any(map(path.is_relative_to, ["/usr", *directories])):
            directories.append(path)
    _compile(python, directories)
    return Installation(command, directories)


def _compile(python: Path, directories: list[Path]) -> None:
    """The machines cannot cache bytecode there, so each of their processes would compile all that it imports."""
    print(f"compiling the bytecode of {python.parents[1]} ...")
    sources = [directory / name for directory in directories for name in ("daemon", "plugins", "gossip")]
    trees = [python.parents[1] / "lib", *filter(Path.is_dir, sources)]
    with suppress(Failure):  # some packages have files for other versions of Python
        run(python, "-m", "compileall", "-q", "-j0", *trees, timeout_s=600)


def _install(revision: str, cache: Path) -> Path:
    try:
        commit = run("git", "-C", ROOT, "rev-parse", "--verify", f"{revision}^{{commit}}").strip()
    except Failure:
        raise Failure(f"{revision!r} is neither a file nor a revision of this repository") from None
    place = cache.resolve() / commit
    cache.mkdir(parents=True, exist_ok=True)
    with (cache / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (place / "installed").exists():
            print(f"installing {revision} into {place} ...")
            shutil.rmtree(place, ignore_errors=True)
            run(sys.executable, "-m", "venv", place)
            # uv is beside the command, as the installer leaves it
            run(place / "bin/pip", "install", f"git+{ROOT.as_uri()}@{commit}", "uv", timeout_s=1200)
            (place / "installed").touch()
    return place / "bin/encamp"
