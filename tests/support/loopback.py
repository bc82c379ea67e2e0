"""A cluster of real agents on loopback addresses, for the tests that kill its members."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from random import SystemRandom

from contrib.cluster.local import LocalCluster
from tests.support.harness import wait_for


def reserve_subnet() -> str:
    """The first three bytes of loopback addresses that no other test gets while this process lives."""
    # in random order, because agents of an interrupted run may still listen on theirs
    for number in SystemRandom().sample(range(256), 256):
        subnet = f"127.5.{number}"
        with socket.socket(socket.AF_UNIX) as lock, suppress(OSError):
            lock.bind(f"\0encamp-test-subnet-{subnet}")
            lock.detach()  # it stays open, and the kernel frees its name when the process ends
            return subnet
    raise RuntimeError("all subnets of 127.5.0.0/16 are reserved; end other test runs")


@contextmanager
def loopback_cluster(directory: Path, *, nodes: int) -> Iterator[LocalCluster]:
    """Three servers and some nodes, all ready."""
    cluster = LocalCluster(directory / "cluster", nodes=nodes, subnet=reserve_subnet())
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
