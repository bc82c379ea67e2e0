"""Every test is run by one of the targets that CI calls, and by one part of `make long`."""

import os
import re
import subprocess
from collections import Counter

import pytest

from tests import ROOT
from tests.conftest import TARGETS


def recipe(*words):
    return subprocess.run(
        ["make", "--dry-run", *words],
        cwd=ROOT,
        # the make that runs this test passes its own variables on, such as PART
        env={"PATH": os.environ["PATH"]},
        capture_output=True,
        text=True,
        check=True,
    ).stdout


def parts_of_long(*words):
    """The name of each part that would run, with the arguments of its pytest."""
    found = re.findall(r'echo "part (\w+)";.*?-m pytest (.*?) \|\|', recipe("long", *words), re.DOTALL)
    return {name: arguments.split() for name, arguments in found}


def folders_of(command):
    return re.findall(r"(?<= )tests/(\w+)(?!\S)", command)


def files_below(paths):
    return {
        file for path in paths for file in (ROOT / path, *(ROOT / path).rglob("*")) if file.match("test_*.py")
    }


def test_every_test_file_is_in_a_folder_with_a_target():
    folders = {path.relative_to(ROOT / "tests").parts[0] for path in ROOT.glob("tests/**/test_*.py")}
    assert folders <= set(TARGETS)


@pytest.mark.parametrize("target", sorted(set(TARGETS.values())))
def test_a_target_runs_its_folders_and_ci_calls_it(target):
    named = folders_of(next(line for line in recipe(target).splitlines() if "-m pytest" in line))
    assert sorted(named) == sorted(folder for folder in TARGETS if TARGETS[folder] == target)
    assert target in re.findall(r"^ *make (\S+)", (ROOT / ".ci/run").read_text(), re.MULTILINE)


def test_make_test_system_runs_the_rest_of_what_make_test_samples():
    sampled = recipe("test").splitlines()[-1]
    rest = recipe("test-system").splitlines()[-1]
    assert '-m "not long and not thorough"' in sampled
    assert '-m "not long and (thorough or hypothesis or frames)"' in rest
    assert folders_of(rest) == folders_of(sampled)


def test_every_test_file_is_in_exactly_one_part_of_make_long():
    runs = Counter()
    for words in parts_of_long().values():
        named = [word for word in words if word.startswith("tests/")]
        ignored = [word.removeprefix("--ignore=") for word in words if word.startswith("--ignore=")]
        runs.update(files_below(named) - files_below(ignored))
    assert runs == Counter(files_below(["tests"]))


def test_a_part_of_make_long_runs_alone():
    assert parts_of_long("PART=gossip") == {"gossip": parts_of_long()["gossip"]}
    with pytest.raises(subprocess.CalledProcessError) as refused:
        recipe("long", "PART=gosip")
    assert 'there is no part "gosip"' in refused.value.stderr
