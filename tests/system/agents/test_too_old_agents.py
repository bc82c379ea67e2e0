"""Agents of 0.5 in a cluster whose other servers were stopped and upgraded: they are refused, and told why."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from contrib.cluster.local import LocalCluster, Member, relatives
from tests.released.sources import unpack
from tests.support.harness import wait_for, with_word
from tests.support.jobs import service
from tests.support.loopback import logs, reserve_subnet

REFUSAL = "has version 0.5.0 of encamp, which is too old: upgrade through version 0.6, or stop all agents"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    """Three servers and a node of 0.5."""
    released = unpack(tmp_path / "released", 5) or pytest.skip("this clone has no history")
    cluster = LocalCluster(tmp_path / "cluster", nodes=1, subnet=reserve_subnet())
    for member in cluster.members.values():
        member.environment = {"PYTHONPATH": str(released)}
    try:
        cluster.start()
        wait_for("the node", lambda: cluster.ready_nodes() == 1, 60, lambda: logs(cluster))
        yield cluster
    finally:
        cluster.stop()


def stop(member: Member) -> None:
    member.stop()
    assert member.process is not None
    member.process.wait(40)


def start_upgraded(member: Member) -> None:
    member.environment = {}
    member.start()


@pytest.mark.long
@pytest.mark.timeout(400)
def test_forgotten_agents_are_told_why_and_keep_their_tasks_until_they_are_upgraded(cluster, tmp_path):
    first, second, old_server = cluster.servers.values()
    (node,) = cluster.nodes.values()

    def until(what, read):
        return wait_for(what, read, 90, lambda: logs(cluster))

    def log_of(member):
        return (member.place / "agent.log").read_text()

    def tasks():
        return with_word("31415", relatives(cluster.directory))

    def status():
        return " ".join(cluster.run("cluster", "status").stdout.split())

    job = tmp_path / "web.hcl"
    job.write_text(service("web", command="/bin/sleep", args='["31415"]'))
    assert cluster.run("job", "run", str(job), environment=node.environment).returncode == 0
    (task,) = tasks()

    for server in cluster.servers.values():
        stop(server)
    start_upgraded(first)
    start_upgraded(second)
    until("the node to learn why", lambda: f"node {node.name} {REFUSAL}" in log_of(node))
    until("the node to be named", lambda: f"node {node.name} {REFUSAL}" in log_of(first) + log_of(second))
    old_server.start()
    until("the old server to be named", lambda: f"server {old_server.name} {REFUSAL}" in log_of(first))
    until("the old server to learn why", lambda: f"server {old_server.name} {REFUSAL}" in log_of(old_server))
    until("the old server to leave the log alone", lambda: "no longer accepts writes" in log_of(old_server))
    until("the node to be down", lambda: cluster.ready_nodes() == 0)
    assert f"too old, and refused until upgraded: {node.name}, {old_server.name}" in status()
    assert tasks() == [task]

    for member in (old_server, node):
        stop(member)
        start_upgraded(member)
    until("one version", lambda: "all agents run" in status() and cluster.ready_nodes() == 1)
    until("the job", lambda: "running" in cluster.run("job", "allocs", "web").stdout and len(tasks()) == 1)
