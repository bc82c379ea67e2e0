"""A cluster of real agents on loopback addresses, for the tests that kill its members."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from contrib.cluster.local import LocalCluster
from tests.support.harness import wait_for


@contextmanager
def loopback_cluster(directory: Path, *, nodes: int, offset: int) -> Iterator[LocalCluster]:
    """Three servers and some nodes, all ready. `offset`: other than that of tests that may run beside."""
    cluster = LocalCluster(directory / "cluster", nodes=nodes, subnet=f"127.0.{os.getpid() % 200 + offset}")
    try:
        cluster.start()
        wait_for("the nodes to be ready", lambda: cluster.ready_nodes() == nodes, 60, lambda: logs(cluster))
        yield cluster
    finally:
        cluster.stop()


def logs(cluster: LocalCluster) -> str:
    """The end of every member's log."""
    return "\n".join(
        f"== {member.name}\n{(member.place / 'agent.log').read_text(errors='replace')[-3000:]}"
        for member in cluster.members.values()
    )
