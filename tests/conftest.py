"""For all tests: the folder sets the marker, and property tests try the same cases each time but in `make long`."""

from __future__ import annotations

import gc
import os
import signal

import pytest
from hypothesis import settings

from tests import ROOT

#: the folders of tests, each with the target of the Makefile that runs it.
TARGETS = {
    "house": "check",
    "unit": "test",
    "sim": "test",
    "stories": "test",
    "system": "test-system",
    "released": "test-system",
    "meta": "test-system",
    "interop": "test-interop",
}
#: markers of what `make test` promises not to need.
PRIVILEGED = {"root", "docker", "runc"}

# a shell lets what it starts in the background ignore Ctrl-C, and so would every program that a test starts
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)
# the same holds for SIGHUP under nohup; a handler, unlike ignoring, is not inherited
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda *_: None)

# a busy machine is no failure: each test has its own time limit
settings.register_profile("same", derandomize=True, deadline=None)
settings.register_profile("new", derandomize=False, deadline=None)
settings.load_profile("same")

# as in the agent: by default, Python would spend much of a test's time in search of garbage
gc.set_threshold(10_000, 10, 10)


def pytest_configure(config: pytest.Config) -> None:
    for folder, target in TARGETS.items():
        config.addinivalue_line("markers", f"{folder}: is in tests/{folder}, which `make {target}` runs")


def pytest_itemcollected(item: pytest.Item) -> None:
    item.add_marker(_folder(item))


def pytest_runtest_setup(item: pytest.Item) -> None:
    needs = PRIVILEGED & {marker.name for marker in item.iter_markers()}
    if needs and TARGETS[_folder(item)] == "test":
        pytest.fail(f"this test needs {', '.join(sorted(needs))}: move it to tests/system", pytrace=False)
    if "root" in needs and os.geteuid() != 0:
        pytest.skip("needs to be root")


def _folder(item: pytest.Item) -> str:
    return item.path.parts[len(ROOT.parts) + 1]


def pytest_collection_finish() -> None:
    """Thousands of tests and their modules stay to the end: no search for garbage needs to go through them."""
    gc.collect()
    gc.freeze()
