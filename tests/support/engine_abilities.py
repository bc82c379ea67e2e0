"""What a Docker engine that somebody else runs may lack: asked of the engine itself, without the driver under test."""

import contextlib
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.engine import api
from tests.support.images import BUSYBOX


@contextlib.contextmanager
def _container(client: Any, script: str, **limits: Any) -> Iterator[str]:
    config = client.create_host_config(network_mode="none", **limits)
    made = client.create_container(BUSYBOX, ["sh", "-c", script], host_config=config)["Id"]
    try:
        client.start(made)
        yield made
    finally:
        client.remove_container(made, force=True, v=True)


def why_no_oom(client: Any) -> str:
    """Why nobody can learn from this engine that a container ran out of memory; empty: it says so."""
    # the shell outlives the kill, because the engine may miss one that coincides with the exit
    with _container(client, "head -c 200m /dev/zero | tail; sleep 1", mem_limit="16m") as made:
        client.wait(made, timeout=60)
        if client.inspect_container(made)["State"].get("OOMKilled"):
            return ""
    return "this Docker engine does not say that a container was killed for want of memory"


def why_no_statistics(client: Any) -> str:
    """Which statistics this engine does not give; empty: it gives them."""
    with _container(client, "while :; do :; done") as made:
        found = client.stats(made, stream=False)
    values = {
        "cpu": (found.get("cpu_stats") or {}).get("cpu_usage", {}).get("total_usage"),
        "memory": (found.get("memory_stats") or {}).get("usage"),
        "pids": (found.get("pids_stats") or {}).get("current"),
    }
    missing = [name for name, value in values.items() if not value]
    return f"this Docker engine gives no statistics of {', '.join(missing)}" if missing else ""


def _skip(endpoint: str, why: Any) -> None:
    client = api(endpoint)
    try:
        reason = why(client)
    finally:
        client.close()
    if reason:
        pytest.skip(reason)


@pytest.fixture(scope="session")
def tells_oom(docker_engine: str) -> None:
    """For tests of containers that run out of memory."""
    _skip(docker_engine, why_no_oom)


@pytest.fixture(scope="session")
def gives_statistics(docker_engine: str) -> None:
    """For tests of statistics."""
    _skip(docker_engine, why_no_statistics)
