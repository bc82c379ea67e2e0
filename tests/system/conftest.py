"""For all system tests: the fork server, and how xdist distributes them."""

import pytest

from tests.support.forkserver import fork_server, real_executable

__all__ = ["fork_server", "real_executable"]


def pytest_itemcollected(item):
    # otherwise each worker would start a podman of its own
    if "podman_engine" in item.fixturenames:
        item.add_marker(pytest.mark.xdist_group(f"podman-{item.path.stem}"))
        item.add_marker(pytest.mark.podman)
    if {"docker_engine", "private_engine"} & set(item.fixturenames):
        item.add_marker(pytest.mark.docker)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    """Start the tests that ask for extra time first, so that no worker is left alone with one at the end."""
    items.sort(key=lambda item: item.get_closest_marker("timeout") is None)
