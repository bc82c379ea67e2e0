"""Stand-ins for the public images of docs/manual/deploy.md, made of this computer's Python and PostgreSQL.

The Python image has pip and the example's wheels, so the example's Dockerfile runs as it is, without a network.
"""

import sys
import zipfile
from pathlib import Path

from tests import ROOT
from tests.chaos.programs import run
from tests.support import images

_PYTHON = "/usr/bin/python3"
_REQUIREMENTS = ROOT / "contrib/compose/guestbook/requirements.txt"
#: what compiled wheels expect of the system.
_LIBRARIES = ("libpthread.so.0", "libdl.so.2", "librt.so.1", "libresolv.so.2", "libutil.so.1")
_UNUSED = {"test", "tests", "idlelib", "lib2to3", "EXTERNALLY-MANAGED"}
PYTHON_CHANGES = [f"ENV {images.PATH} PIP_NO_INDEX=1 PIP_FIND_LINKS=/wheels"]


def _version() -> str:
    return Path(_PYTHON).resolve().name.removeprefix("python")


def wheels_in(cache: Path) -> Path:
    return cache / "chaos" / f"wheels-{_version()}"


def download_wheels(cache: Path, *more: str) -> None:
    """Before the sandbox, which has no network. Raises: Failure."""
    # pip evaluates markers for the Python that runs it
    pip = (sys.executable, "-m", "pip", "--python", _PYTHON)
    options = ("--quiet", "--only-binary=:all:", f"--dest={wheels_in(cache)}")
    run(*pip, "download", *options, "pip", *more, "-r", _REQUIREMENTS, timeout_s=600)


def python_tar(cache: Path) -> bytes:
    library = Path(f"/usr/lib/python{_version()}")
    system = Path(run(_PYTHON, "-c", "import sysconfig; print(sysconfig.get_config_var('LIBDIR'))").strip())
    binaries = [*library.glob("lib-dynload/*.so"), *(system / name for name in _LIBRARIES)]
    tree = images.with_programs(_PYTHON, *map(str, binaries))
    tree.link("usr/bin/python", "python3")
    for file in library.rglob("*"):
        if file.is_file() and file.suffix in (".py", ".pyc") and _UNUSED.isdisjoint(file.parts):
            tree.file(str(file)[1:], file.read_bytes())
    for wheel in wheels_in(cache).glob("*.whl"):
        tree.file(f"wheels/{wheel.name}", wheel.read_bytes())
    with zipfile.ZipFile(max(wheels_in(cache).glob("pip-*.whl"))) as pip:
        for name in pip.namelist():
            tree.file(f"usr/lib/python3/dist-packages/{name}", pip.read(name))
    return tree.bytes()
