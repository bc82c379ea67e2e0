"""Tests of the terminal UI run in virtual time, but for those with the marker `real_time`."""

from tests.support.virtual_time import loop_factories


def pytest_asyncio_loop_factories(item):
    return loop_factories(item)
