"""Installs and removes the folders of plugins (plugins/packages.py).

Theory: pip fills a hidden folder, which replaces the plugin's only when the plugin has been loaded from it.
"""

import fcntl
import os
import re
import shlex
import shutil
import subprocess
import sys
import zipfile
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from importlib.metadata import PathDistribution, entry_points, version
from importlib.util import find_spec
from pathlib import Path

import msgspec
import psutil

import encamp
from daemon.cli.process_paths import paths_of
from daemon.model.errors import Conflict, InvalidInput, NotFound
from plugins import mounts, packages
from plugins.cache import make_readable
from plugins.folder import Folder
from plugins.hosts.descriptions import PluginProcessError, descriptions, load_from
from plugins.manager import BUILT_IN
from plugins.python_command import python_command
from plugins.spec import ENTRY_POINT_GROUP

_PIP_S = 3600.0
#: with relative paths only, because an upgrade of encamp copies the plugin's folder.
_SCRIPT = """\
#!/bin/sh
script=$(readlink -f "$0")
plugin=${script%/bin/*}
export PYTHONPATH="$plugin${PYTHONPATH:+:$PYTHONPATH}"
exec "${plugin%/share/encamp/plugins/*}/bin/python3" -P "$plugin/.scripts/${script##*/}" "$@"
"""


def install(requirement: str, wheel_folders: Sequence[Path]) -> tuple[str, packages.Manifest]:
    """Returns the package's name too. Raises: Conflict, InvalidInput."""
    if find_spec("pip") is None:
        raise Conflict(
            f"plugins are installed with pip, which this Python lacks. Run `uv pip install --python {sys.prefix} "
            f"pip` or `{shlex.join(python_command('ensurepip'))}`, and try again"
        )
    with _workplace() as work:
        staged = work / "new"
        _run_pip(_clean_source(requirement, work), wheel_folders, staged)
        _wrap_scripts(staged)
        name, manifest = _requested(staged)
        folder = packages.root_of() / name
        _check(staged, manifest, folder)
        (staged / packages.MANIFEST).write_bytes(msgspec.json.encode(manifest))
        make_readable(staged)
        with Folder.at(staged) as opened:
            mounts.sync(opened)
        if folder.exists():
            folder.rename(work / "old")
        staged.rename(folder)
    # other users cannot store the descriptions there
    descriptions(manifest.points)
    return name, manifest


def remove(name: str, *, force: bool) -> packages.Manifest:
    """`name`: of the package, or of one of its plugins. Raises: NotFound, Conflict."""
    known = packages.installed()
    folder = packages.folder_of(name) or packages.root_of() / _normalized(name)
    if folder not in known:
        if name in BUILT_IN:
            raise Conflict(f"the plugin {name!r} is a part of encamp, and cannot be removed")
        if commands := pip_removals([name]):
            raise Conflict(f"the plugin {name!r} was installed with pip; remove it with `{commands[0]}`")
        raise NotFound(f"no plugin {name!r} is installed; `encamp plugin list` shows all")
    # going back to an earlier version must not bring the plugin back
    copies = {folder.resolve(), *_copies_in_all_versions(folder.name)}
    if not force and (jobs := _jobs_that_use(copies)):
        raise Conflict(
            f"the tasks of {', '.join(jobs)} use the libraries or programs of {folder.name}, and could fail without "
            "them; stop those jobs or drain this node first, or add -force"
        )
    with _workplace() as work:
        for number, copy in enumerate(copies):
            copy.rename(work / str(number))
    return known[folder]


def _versions_folder() -> Path | None:
    """The folder of all versions, if this one is from the self-contained file."""
    versions = Path(sys.prefix).resolve().parent
    return versions if versions.name == "versions" and versions.with_name("current").is_symlink() else None


def is_current_version() -> bool:
    """False for a version that the installer has unpacked, but not selected."""
    versions = _versions_folder()
    return versions is None or versions.with_name("current").resolve() == Path(sys.prefix).resolve()


def _copies_in_all_versions(package: str) -> list[Path]:
    if (versions := _versions_folder()) is None:
        return []
    copies = (packages.root_of(home) / package for home in versions.glob("[!.]*"))
    return [copy for copy in copies if copy.exists()]


def _jobs_that_use(folders: set[Path]) -> list[str]:
    jobs = set()
    for process in psutil.process_iter(["environ"]):
        job_id = (process.info["environ"] or {}).get("NOMAD_JOB_ID")
        if not job_id:
            continue
        paths = (Path(os.path.realpath(path)) for path in paths_of(process) if path.startswith("/"))
        if any(path.is_relative_to(folder) for path in paths for folder in folders):
            jobs.add(job_id)
    return sorted(jobs)


def pip_removals(names: Collection[str]) -> list[str]:
    """The commands that remove the packages of pip that have one of these plugins."""
    points = (point for point in entry_points(group=ENTRY_POINT_GROUP) if point.name in names)
    found = sorted({point.dist.name for point in points if point.dist is not None})
    return [f"{sys.prefix}/bin/python3 -m pip uninstall {name}" for name in found]


@contextmanager
def _workplace() -> Iterator[Path]:
    """An empty folder beside those of the plugins, for one command at a time. Raises: Conflict."""
    root = packages.root_of()
    work = root / ".work"
    try:
        for folder in (root.parent.parent, root.parent, root):
            if not folder.exists():
                folder.mkdir()
                folder.chmod(0o755)
        with Folder.at(root.resolve()) as locked:
            fcntl.flock(locked.fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            shutil.rmtree(work, ignore_errors=True)
            work.mkdir()
            try:
                yield work
            finally:
                shutil.rmtree(work, ignore_errors=True)
    except BlockingIOError:
        raise Conflict(
            "another command is installing or removing a plugin; wait until it has ended"
        ) from None
    except PermissionError:
        raise Conflict(f"cannot write to {root}; use sudo") from None
    except OSError as error:
        raise Conflict(f"cannot change {root}: {error}") from None


def _clean_source(requirement: str, work: Path) -> str:
    """A folder is built in a copy: setuptools would reuse the stale files of an earlier build, and leave new ones."""
    source = Path(requirement)
    # pip would fetch a stranger's package that has the name of the folder
    if not any((source / file).exists() for file in ("pyproject.toml", "setup.py")):
        return requirement

    def leftovers(folder: str, names: list[str]) -> list[str]:
        found = [
            name for name in names if name.endswith(".egg-info") or Path(folder, name, "pyvenv.cfg").exists()
        ]
        return [*found, "build"] if Path(folder) == source else found

    copy = work / "source" / source.resolve().name
    shutil.copytree(source, copy, ignore=leftovers, ignore_dangling_symlinks=True)
    return str(copy)


def _run_pip(requirement: str, wheel_folders: Sequence[Path], target: Path) -> None:
    # a plugin exchanges objects of these with encamp. With empty wheels, pip checks their versions, and fetches none
    shared = {"encamp": encamp.__version__, "msgspec": version("msgspec"), "pluggy": version("pluggy")}
    stand_ins = [_empty_wheel(target.parent, *each) for each in shared.items()]
    options = ["--target", str(target), "--no-input", "--no-warn-conflicts", "--root-user-action=ignore"]
    options += ["--disable-pip-version-check", "--no-cache-dir", "--no-user", "--quiet"]
    if wheel_folders:
        options += ["--no-index", *(f"--find-links={folder}" for folder in wheel_folders)]
    words = python_command("pip", "install", *options, "--", requirement, *stand_ins)
    try:
        # the next command empties that folder, even if this one is killed
        environment = os.environ | {"TMPDIR": str(target.parent)}
        subprocess.run(words, stdout=sys.stderr, env=environment, check=True, timeout=_PIP_S)
    except subprocess.SubprocessError:
        versions = ", ".join(map(" ".join, shared.items()))
        raise Conflict(
            f"pip has failed, and nothing was changed. A plugin must accept {versions}. Without a network, bring its "
            "wheel and those of its dependencies, and add -wheels DIR"
        ) from None
    for name, number in shared.items():
        shutil.rmtree(target / f"{name}-{number}.dist-info")


def _wrap_scripts(staged: Path) -> None:
    """Let the packages' console scripts find the plugin's libraries, whoever starts them."""
    originals = staged / ".scripts"
    for script in sorted(staged.glob("bin/*")):
        if script.is_file() and _is_python(script):
            originals.mkdir(exist_ok=True)
            script.rename(originals / script.name)
            script.write_text(_SCRIPT)
            script.chmod(0o755)


def _is_python(script: Path) -> bool:
    """pip names this interpreter in the first line or, if its path is long, in the second."""
    with script.open("rb") as file:
        return file.read(2) == b"#!" and os.fsencode(Path(sys.prefix, "bin", "python")) in file.read(4096)


def _empty_wheel(folder: Path, name: str, number: str) -> str:
    path = folder / f"{name}-{number}-py3-none-any.whl"
    info = f"{name}-{number}.dist-info"
    with zipfile.ZipFile(path, "w") as wheel:
        wheel.writestr(f"{info}/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: {number}\n")
        wheel.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr(f"{info}/RECORD", "")
    return str(path)


def _requested(staged: Path) -> tuple[str, packages.Manifest]:
    for mark in staged.glob("*.dist-info/REQUESTED"):
        package = PathDistribution(mark.parent)
        if points := {
            point.name: point.value for point in package.entry_points.select(group=ENTRY_POINT_GROUP)
        }:
            return _normalized(package.name), packages.Manifest(package.version, points)
    raise InvalidInput(f"that package has no entry point in {ENTRY_POINT_GROUP!r}; see `encamp help drivers`")


def _check(staged: Path, manifest: packages.Manifest, folder: Path) -> None:
    for reserved in ("encamp", "plugins"):
        if (staged / reserved / "__init__.py").exists() or (staged / f"{reserved}.py").exists():
            raise Conflict(f"the plugin or a dependency has a module `{reserved}`, as encamp does; rename it")
    for name, value in manifest.points.items():
        if name in BUILT_IN:
            raise Conflict(f"encamp has a built-in plugin {name!r}; rename the package's entry point")
        if (other := packages.folder_of(name)) is not None and other != folder:
            raise Conflict(f"the package {other.name} has a plugin {name!r} too; remove that first")
        try:
            description = load_from(staged, name, value)
        except PluginProcessError as error:
            raise Conflict(
                f"nothing was changed, because the plugin {name!r} does not load: {error}"
            ) from None
        if taken := _driver_names(besides=folder) & {driver.name for driver in description.drivers}:
            raise Conflict(f"another plugin has a driver {min(taken)!r} too; rename one, or remove the other")


def _driver_names(*, besides: Path) -> set[str]:
    names = set(BUILT_IN)
    for folder, manifest in packages.installed().items():
        if folder != besides:
            names.update(
                driver.name for each in descriptions(manifest.points).values() for driver in each.drivers
            )
    return names


def _normalized(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()
