"""Real agents with the strict CSI plugin. Each test ends with the plugin's verdict on the order of the calls."""

import pytest

from contrib.cluster.local import LocalCluster
from tests.support.agent_fixtures import make_agent, private_runtime_directory
from tests.support.csikit import PASSWORD, Site, Storage
from tests.support.harness import wait_for
from tests.support.loopback import logs
from tests.support.own_network import own_network

__all__ = ["make_agent", "private_runtime_directory"]


@pytest.fixture
def storage(tmp_path):
    made = Storage(tmp_path / "storage")
    yield made
    assert not made.lines("violations")


@pytest.fixture
def site(storage, make_agent):
    """One agent, which keeps its tasks running when it is restarted."""
    config = 'name = "n1"\nserver { enabled = true }\nclient { enabled = true }\n'
    with own_network():
        agent = make_agent(config + 'plugin "raw_exec" { config { enabled = true } }', dev=False).start()
        made = Site(storage, lambda *words: agent.run(*words, check=False), agent.tail)
        made.agent = agent
        yield made
    assert PASSWORD not in agent.log.read_text()


@pytest.fixture
def two_nodes(storage, tmp_path, request):
    """Two nodes, and one server or as many as the parameter says."""
    cluster = LocalCluster(tmp_path / "cluster", servers=getattr(request, "param", 1), nodes=2)

    def run(*words):
        return cluster.run(
            *words, server=next(name for name, each in cluster.servers.items() if each.is_running)
        )

    with own_network():
        try:
            cluster.start()
            wait_for("the nodes", lambda: cluster.ready_nodes() == 2, 90, lambda: logs(cluster))
            made = Site(storage, run, lambda: logs(cluster))
            made.cluster = cluster
            yield made
        finally:
            cluster.stop()
