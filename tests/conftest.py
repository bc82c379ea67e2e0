"""For all tests: the folder sets the marker, and property tests try the same cases each time but in `make long`."""

import gc
import importlib
import os
import signal
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path

import pytest
from _pytest.runner import runtestprotocol
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers
from hypothesis.internal.entropy import deterministic_PRNG

from plugins.loops import FAILURES
from tests import ROOT
from tests.support.banks import is_sample
from tests.support.faults import faults_in_process, faults_of_agents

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

pytest.register_assert_rewrite("plugins.kit")

# a shell lets what it starts in the background ignore Ctrl-C, and so would every program that a test starts
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)
# the same holds for SIGHUP under nohup; a handler, unlike ignoring, is not inherited
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda *_: None)

# a busy machine is no failure: each test has its own time limit
settings.register_profile(
    "same", derandomize=True, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.register_profile("sample", settings.get_profile("same"), max_examples=20)
settings.register_profile(
    "new", derandomize=False, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("same")

# by default, Python would spend much of a test's time in search of garbage
gc.set_threshold(50_000, 10, 10)
# NumPy would start a thread for each core, which spins for a while, in every process that a test starts
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")


def pytest_configure(config: pytest.Config) -> None:
    for folder, target in TARGETS.items():
        config.addinivalue_line("markers", f"{folder}: is in tests/{folder}, which `make {target}` runs")
    if config.getoption("hypothesis_profile", None) != "new":
        # Hypothesis draws from the literals of all imported modules, and has no setting against it. The examples would
        # depend on which tests ran before, and parsing those modules takes 20 seconds.
        providers._get_local_constants = providers.Constants


@pytest.hookimpl(tryfirst=True)
def pytest_collection(session: pytest.Session) -> None:
    """Each worker of xdist imports its own share of the test modules first, and finds the others compiled.

    In a fresh clone all workers would otherwise rewrite the assertions of all modules, in step.
    """
    # the collection creates many objects and little garbage
    gc.disable()
    worker = getattr(session.config, "workerinput", None)
    if worker is None:
        return
    folders = [Path(name).resolve() for name in session.config.args]
    files = sorted(file for folder in folders if folder.is_dir() for file in folder.rglob("test_*.py"))
    for file in files[int(worker["workerid"].removeprefix("gw")) :: worker["workercount"]]:
        # the collection reports what cannot be imported
        with suppress(Exception, pytest.skip.Exception):
            importlib.import_module(".".join(file.relative_to(ROOT).with_suffix("").parts))


def pytest_itemcollected(item: pytest.Item) -> None:
    item.add_marker(_folder(item))
    if item.get_closest_marker("sampled") and any(item.callspec.indices.values()):
        item.add_marker("thorough")


def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    """In `make test`, report no setup or teardown that passed. Sending reports costs more than many tests do."""
    if not is_sample():
        return None
    for report in runtestprotocol(item, log=False, nextitem=nextitem):
        if report.when == "call" or not report.passed:
            item.ihook.pytest_runtest_logreport(report=report)
    return True


def pytest_runtest_setup(item: pytest.Item) -> None:
    needs = PRIVILEGED & {marker.name for marker in item.iter_markers()}
    if needs and TARGETS[_folder(item)] == "test":
        pytest.fail(f"this test needs {', '.join(sorted(needs))}: move it to tests/system", pytrace=False)
    if "root" in needs and os.geteuid() != 0:
        pytest.skip("needs to be root")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Function) -> Generator[None]:
    """An agent survives these exceptions, but a test must not."""
    before = _survived_errors()
    with faults_in_process() as faults:
        yield
    if _survived_errors() != before:
        faults.append("a log entry or a consumer of changes has raised; see the captured log")
    if _folder(item) != "unit" and "tmp_path" in item.funcargs:
        faults += faults_of_agents(item.funcargs["tmp_path"])
    if faults and not item.get_closest_marker("planted_errors"):
        pytest.fail("\n".join(["an agent has survived an internal error:", *faults[:3]]), pytrace=False)


def _survived_errors() -> int:
    return FAILURES["log entry"] + FAILURES["consumer of changes"]


def _folder(item: pytest.Item) -> str:
    return item.path.parts[len(ROOT.parts) + 1]


def pytest_collection_finish() -> None:
    """Thousands of tests and their modules stay to the end: no search for garbage needs to go through them."""
    # Hypothesis creates its generator for the first example, and checks that the collector sees what refers to it
    with deterministic_PRNG():
        pass
    gc.collect()
    gc.freeze()
    gc.enable()
    # an import of Patroni sets PostgreSQL's umask, which would change the files of every test
    os.umask(0o022)
