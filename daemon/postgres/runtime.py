"""Makes the directory that is mounted into the container: this Python, Patroni and the launcher.

Theory: it is a copy, so an upgrade of encamp changes nothing under a running container. It has the machine's loader and
C library, and its Python is started through that loader. So it needs none of the image's libraries, and no variable
that PostgreSQL's programs would inherit. Python reads its search path from a `._pth` file.
"""

import hashlib
import importlib.util
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Collection, Iterator
from pathlib import Path

MOUNT = "/encamp/postgres"
#: starts the runtime's Python, inside the container.
PYTHON = (f"{MOUNT}/lib/ld.so", "--library-path", f"{MOUNT}/lib", f"{MOUNT}/bin/python", "-X", "utf8")
#: the same as one file, for those who take no more.
PYTHON_SCRIPT = f"{MOUNT}/bin/run-python"
#: stands before the container's entrypoint and command.
LAUNCHER = (*PYTHON, "-m", "daemon.postgres")

_PACKAGES = ("patroni", "psycopg", "psycopg_binary", "psutil", "yaml", "urllib3", "dateutil", "msgspec")
#: some versions of those need them.
_OPTIONAL_PACKAGES = ("six", "typing_extensions")
_OWN_MODULES = (
    *("__init__", "model/__init__", "model/base", "model/errors"),
    *("model/security/__init__", "model/security/acl", "model/storage/__init__", "model/storage/database"),
    "model/storage/wal_archive",
)
_UNUSED = re.compile(
    r"(site|dist)-packages|tests?|config-.*|idlelib|turtle.*|_?tkinter.*|ensurepip|venv|pydoc.*|unittest|_pyrepl"
    r"|_?curses.*|readline\..*|_?sqlite3.*|_?g?dbm.*|_test.*|_?xx.*|profiling|.*\.opt-\d\.pyc|.*\.pyi"
)
#: the C library loads these by itself.
_LOADED_LATE = ("libgcc_s.so.1", "libnss_files.so.2")
_STEP_TIMEOUT_S = 600


def prepare(cache: Path) -> Path:
    """The directory to mount, which is made in `cache` unless it is there. Blocking.

    Raises: OSError, subprocess.SubprocessError.
    """
    files = _python_files()
    files |= _libraries(
        [path for name, path in files.items() if name == "bin/python" or ".so" in path.suffixes]
    )
    runtime = cache / _fingerprint(files)
    if runtime.exists():
        return runtime
    cache.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=cache, prefix="unfinished-") as work:
        draft = Path(work, "runtime")
        _build(draft, files)
        try:
            draft.rename(runtime)
        except OSError:
            # another caller may have been faster
            if not runtime.exists():
                raise
    return runtime


def forget_unused(cache: Path, in_use: Collection[Path]) -> None:
    """Remove all other runtimes, also unfinished ones. Blocking; it must not run beside `prepare`."""
    for path in set(cache.glob("*")).difference(in_use):
        # what an interruption leaves must not look complete
        shutil.rmtree(path.rename(path.with_name(f"unfinished-{os.urandom(8).hex()}")))


def _python_files() -> dict[str, Path]:
    """The sources, by their names in the runtime."""
    files = {"bin/python": Path(sys.executable).resolve()}
    files |= _below(Path(sysconfig.get_path("stdlib")), "stdlib")
    for folder in sys.path:
        if folder.endswith("lib-dynload"):
            files |= _below(Path(folder), "stdlib/lib-dynload")
    for name in (*_PACKAGES, *filter(importlib.util.find_spec, _OPTIONAL_PACKAGES)):
        files |= _package(name)
    daemon = Path(__file__).parents[1]
    own = [*(daemon / f"{name}.py" for name in _OWN_MODULES), *daemon.glob("postgres/*.py")]
    return files | {f"packages/daemon/{path.relative_to(daemon)}": path for path in own}


def _package(name: str) -> dict[str, Path]:
    spec = importlib.util.find_spec(name)
    if spec is None or spec.origin is None:
        raise FileNotFoundError(f"encamp's Python has no package {name}; install encamp again")
    origin = Path(spec.origin)
    if not spec.submodule_search_locations:
        return {f"packages/{origin.name}": origin}
    bundled_libraries = origin.parent.with_suffix(".libs")
    return dict(_below(origin.parent, f"packages/{name}")) | dict(
        _below(bundled_libraries, f"packages/{name}.libs")
    )


def _below(folder: Path, place: str) -> Iterator[tuple[str, Path]]:
    for parent, folders, names in folder.walk():
        folders[:] = [name for name in folders if not _UNUSED.fullmatch(name)]
        inner = Path(place, parent.relative_to(folder))
        for name in names:
            if not _UNUSED.fullmatch(name) and (parent / name).is_file():
                yield f"{inner}/{name}", parent / name


def _libraries(binaries: list[Path]) -> dict[str, Path]:
    """The loader, and the shared libraries that these files need and that are not among them."""
    # it fails for a library that is only found through the one that loads it
    listing = subprocess.run(["ldd", *binaries], capture_output=True, text=True, timeout=_STEP_TIMEOUT_S)
    copied = {path.resolve() for path in binaries}
    found: dict[str, Path] = {}
    for name, path in re.findall(r"^\s+(?:(\S+) => )?(/.+) \(0x", listing.stdout, re.MULTILINE):
        is_loader = Path(path).name.startswith(("ld-", "ld64"))
        if Path(path).resolve() not in copied:
            found.setdefault("lib/ld.so" if is_loader else f"lib/{Path(name or path).name}", Path(path))
    if "lib/libc.so.6" not in found:
        raise FileNotFoundError(f"{binaries[0]} does not use glibc; install encamp with its installer")
    late = [found["lib/libc.so.6"].with_name(name) for name in _LOADED_LATE]
    return {f"lib/{path.name}": path for path in late if path.exists()} | found


def _fingerprint(files: dict[str, Path]) -> str:
    digest = hashlib.sha256()
    for name, path in sorted(files.items()):
        # any import may add a compiled file
        if path.parent.name != "__pycache__":
            facts = path.stat()
            digest.update(f"{name} {facts.st_size} {facts.st_mtime_ns}\n".encode())
    return digest.hexdigest()[:16]


def _build(root: Path, files: dict[str, Path]) -> None:
    for name, source in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, root / name)
        # with its time, a compiled file stays valid
        os.utime(root / name, ns=(source.stat().st_mtime_ns,) * 2)
    (root / "bin/python._pth").write_text("../stdlib\n../stdlib/lib-dynload\n../packages\n")
    (root / Path(PYTHON_SCRIPT).relative_to(MOUNT)).write_text(f'#!/bin/sh\nexec {" ".join(PYTHON)} "$@"\n')
    (root / "lib/ld.so").chmod(0o755)
    # by the copy itself, which shows that it runs
    python = [word.replace(MOUNT, str(root)) for word in PYTHON]
    _run(*python, "-m", "compileall", "-q", "-s", str(root), "-p", MOUNT, str(root))
    _run("chmod", "-R", "u=rwx,go=rx", str(root))
    # a power loss must not leave empty files under the final name
    _run("sync", "--file-system", str(root))


def _run(*words: str) -> None:
    done = subprocess.run(words, capture_output=True, text=True, timeout=_STEP_TIMEOUT_S)
    if done.returncode:
        raise OSError(f"`{' '.join(words)}` failed: {(done.stdout + done.stderr)[-500:]}")
