"""How make gets its Python: contrib/dev/find-python, with stand-ins for the programs that would download one."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests import ROOT

NEW = f'exec {sys.executable} "$@"'
#: runs the code of `-I -c CODE`.
OLD = f'exec {sys.executable} -c "import sys; sys.version_info = (3, 14, 8); exec(sys.argv[3])" "$@"'
UV = f'[ "$2" = install ] || echo {sys.executable}'
MICROMAMBA = f'echo >> "$HOME/downloads"; mkdir -p "$4/bin"; ln -s {sys._base_executable} "$4/bin/python"'
OFFLINE = 'echo "no route to $0" >&2; exit 2'


class Machine:
    """Its `python3` is too old."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.add("bin/python3", OLD)
        for name in ("ln", "make", "mkdir", "rm"):
            (home / "bin" / name).symlink_to(shutil.which(name))

    def add(self, name: str, script: str) -> Path:
        path = self.home / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"#!/bin/sh\n{script}\n")
        path.chmod(0o755)
        return path

    def run(self, *words: str | Path) -> subprocess.CompletedProcess[str]:
        environment = {"HOME": str(self.home), "PATH": f"{self.home}/shims:{self.home}/bin"}
        return subprocess.run(words, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=60)

    def find(self, *chosen: str) -> subprocess.CompletedProcess[str]:
        return self.run("contrib/dev/find-python", self.home / "cache", *chosen)

    def finds_one(self) -> bool:
        done = self.find()
        return done.returncode == 0 and Path(done.stdout.strip()).samefile(sys._base_executable)


@pytest.fixture
def machine(tmp_path):
    return Machine(tmp_path)


@pytest.mark.parametrize(
    "programs",
    [
        {"bin/python3": NEW},
        {"bin/python3.15": NEW},
        {"shims/python3.15": "exit 127", "bin/python3.15": NEW},
        {"shims/python3.15": f'[ "$PYENV_VERSION" = 3.15 ] && {NEW}'},
    ],
    ids=["python3", "python3.15", "behind a shim that fails", "not selected in pyenv"],
)
def test_an_installed_python_is_preferred_to_a_download(machine, programs):
    machine.add("bin/micromamba", MICROMAMBA)
    for name, script in programs.items():
        machine.add(name, script)
    assert machine.finds_one()
    assert not (machine.home / "downloads").exists()


def test_uv_gets_one_even_if_it_is_not_yet_in_the_path(machine):
    machine.add(".local/bin/uv", UV)
    assert machine.finds_one()


def test_micromamba_gets_one_if_uv_fails_and_only_once(machine):
    machine.add("bin/uv", OFFLINE)
    machine.add("bin/micromamba", MICROMAMBA)
    assert machine.finds_one()
    assert machine.finds_one()
    assert (machine.home / "downloads").read_text() == "\n"


def test_failed_downloads_show_their_reasons(machine):
    programs = [machine.add(name, OFFLINE) for name in ("bin/uv", "bin/micromamba")]
    done = machine.find()
    assert (done.returncode, done.stdout) == (1, "")
    assert all(f"no route to {program}" in done.stderr for program in programs)
    assert "uv and micromamba could not get it" in done.stderr


def test_a_chosen_python_is_never_replaced_by_another(machine):
    machine.add("bin/python3.15", NEW)
    done = machine.find("python3")
    assert done.returncode == 1
    assert "Leave out PYTHON=python3" in done.stderr


def test_make_names_the_remedy_and_keeps_the_environment_if_there_is_no_python(machine):
    old = machine.add("venv/bin/python", OLD)
    done = machine.run("make", "demo", f"VENV={machine.home}/venv")
    assert done.returncode != 0
    assert "uv/install.sh | sh" in done.stderr
    assert old.exists()


@pytest.mark.parametrize(
    ("python", "is_made_again"), [(NEW, False), (OLD, True), ("exit 127", True)], ids=["new", "old", "gone"]
)
def test_make_replaces_only_an_environment_that_cannot_run_encamp(machine, python, is_made_again):
    machine.add("venv/bin/python", python)
    for name in ("pyvenv.cfg", ".base"):
        (machine.home / "venv" / name).touch()
    plan = machine.run("make", "--dry-run", "demo", f"VENV={machine.home}/venv").stdout
    assert ("-m venv --clear" in plan) == ("pip install" in plan) == is_made_again
