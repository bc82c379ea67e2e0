"""For all tests: property tests try the same cases each time, but for `make long`, which draws new ones."""

from __future__ import annotations

import gc
import signal

from hypothesis import settings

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


def pytest_collection_finish() -> None:
    """Thousands of tests and their modules stay to the end: no search for garbage needs to go through them."""
    gc.collect()
    gc.freeze()
