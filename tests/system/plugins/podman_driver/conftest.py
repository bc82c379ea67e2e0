"""Fixtures of the podman driver's tests."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.engine import api
from tests.support.podman import Podman, podman_engine
from tests.system.plugins.docker_driver.test_images import registry

__all__ = ["podman_engine", "registry"]


@pytest.fixture
def client(podman_engine: Podman) -> Iterator[Any]:
    """The SDK's own client, to look at what the driver did."""
    made = api(podman_engine.endpoint)
    yield made
    made.close()
