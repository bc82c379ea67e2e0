"""The distributions of the Python client work without a checkout, and bring only httpx."""

import os
import subprocess
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest

from tests import ROOT
from tests.support.client_kit import ProtectedAgent, build_client, manual_blocks, write_files

pytestmark = [pytest.mark.timeout(600), pytest.mark.xdist_group("python-client-wheel")]


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    return build_client(tmp_path_factory.mktemp("client"))


def output_of(*words, **options):
    done = subprocess.run(words, capture_output=True, text=True, check=False, timeout=300, **options)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def installed(base_python, folder, *requirements):
    """The interpreter of a new environment."""
    output_of(base_python, "-m", "venv", "--without-pip", folder)
    python = folder / "bin/python"
    output_of(sys.executable, "-m", "pip", "--python", python, "install", "--no-compile", *requirements)
    return python


def oldest_python(prefix):
    """pyenv's, or else conda-forge's in `prefix`. No other test runs the client on it, so this one is never skipped."""
    pyenv = Path(os.environ.get("PYENV_ROOT") or Path.home() / ".pyenv")
    if python := next(pyenv.glob("versions/3.10.*/bin/python"), None):
        return python
    output_of(
        "micromamba", "create", "-y", "-p", prefix, "--override-channels", "-c", "conda-forge", "python=3.10"
    )
    return prefix / "bin/python"


def test_both_have_files_in_place_of_the_links(built):
    sdist, wheel = built
    source = (ROOT / "daemon/folders/parts.py").read_bytes()
    with tarfile.open(sdist) as archive:
        top = sdist.name.removesuffix(".tar.gz")
        assert all(member.isfile() or member.isdir() for member in archive)
        assert archive.extractfile(f"{top}/encamp_client/_folders/parts.py").read() == source
    with zipfile.ZipFile(wheel) as archive:
        about = top + ".dist-info"
        assert {name.partition("/")[0] for name in archive.namelist()} == {"encamp_client", about}
        assert archive.read("encamp_client/_folders/parts.py") == source
        assert archive.read(f"{about}/licenses/LICENSE") == (ROOT / "LICENSE").read_bytes()
        metadata = archive.read(f"{about}/METADATA").decode().splitlines()
    assert [line for line in metadata if line.startswith("Requires-Dist")] == ["Requires-Dist: httpx>=0.25"]


@pytest.mark.long
def test_it_installs_from_git_with_its_types(tmp_path):
    """Git has only what is committed."""
    requirement = manual_blocks("shell")[0].split('"')[1].replace("URL", ROOT.as_uri())
    python = installed(sys.executable, tmp_path / "venv", requirement)
    output_of(python, "-I", "-c", "from encamp_client import Client")
    write_files({"program.py": manual_blocks("python")[0]}, tmp_path)
    output_of(
        sys.executable, "-m", "mypy", "--strict", "--python-executable", python, "program.py", cwd=tmp_path
    )


@pytest.mark.root
@pytest.mark.runc
def test_it_runs_on_the_oldest_python_with_the_oldest_httpx(built, make_agent, tmp_path):
    python = installed(oldest_python(tmp_path / "conda"), tmp_path / "venv", built[1], "httpx==0.25.0")
    cluster = ProtectedAgent(make_agent(ProtectedAgent.CONFIG).start())
    script = "import shutil, sys\nshutil.copy(sys.argv[1], 'results')\n"
    write_files({"main.py": script, "inputs/a": "1"}, tmp_path / "project")
    environment = {"PATH": os.defpath, "XDG_CONFIG_HOME": str(cluster.config_home)}
    printed = output_of(python, "-c", manual_blocks("python")[0], cwd=tmp_path / "project", env=environment)
    assert printed == "{'a': '1'}\n"
