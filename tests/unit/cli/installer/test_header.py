"""The shell header of the self-contained file, with an archive whose Python only prints its arguments."""

import fcntl
import os
import subprocess

import pytest

from contrib.release.build import pack


@pytest.fixture
def file(tmp_path):
    python = tmp_path / "tree/bin/python"
    python.parent.mkdir(parents=True)
    python.write_text('#!/bin/sh\nstat -c %a "$0"; echo "$@"; exit 3')
    python.chmod(0o700)
    return pack(tmp_path / "tree", "1", tmp_path)


def install(file, *words):
    line = [file, "install", "-prefix", file.parent / "opt", *words]
    return subprocess.run(line, capture_output=True, text=True, umask=0o077, timeout=60)


def test_it_runs_the_installer_and_cleans_up(file, tmp_path):
    done = install(file, "-force", "-wait", "5")
    assert done.returncode == 3 and done.stdout.startswith("755\n")
    assert done.stdout.endswith("/opt -wait 5 -force yes\n")
    assert os.listdir(tmp_path / "opt/versions") == [".lock"]
    assert (tmp_path / "opt").stat().st_mode & 0o777 == 0o755


def test_a_truncated_file_writes_nothing(file, tmp_path):
    os.truncate(file, file.stat().st_size - 1)
    assert "truncated" in install(file).stderr and not (tmp_path / "opt").exists()


def test_a_second_installation_leaves_the_first_alone(file, tmp_path):
    unpacked = tmp_path / "opt/versions/.unpacked"
    unpacked.mkdir(parents=True)
    with unpacked.with_name(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert "another installation" in install(file).stderr and unpacked.exists()
    assert install(file).returncode == 3


@pytest.mark.parametrize(
    "words", [("-prefix", "relative"), ("-prefix", "/dev/null" + "/a" * 80), ("-prefix",), ("-wrong",)]
)
def test_wrong_arguments(file, words):
    done = install(file, *words)
    assert done.returncode in (1, 2) and words[0] in done.stderr
