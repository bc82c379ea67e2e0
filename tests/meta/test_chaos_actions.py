"""An action of `make chaos` may find that a fault beside it has taken away what it looks for."""

import json
import signal
from unittest.mock import MagicMock, Mock, call

import pytest

from tests.chaos import audits, operations, programs
from tests.chaos.cluster import Cluster
from tests.chaos.programs import Crash, Failure, Refusal


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr(programs, "pause", lambda seconds: None)


def ended_process():
    return Mock(**{"is_running.return_value": False, "create_time.return_value": 0})


def test_sick_waits_for_an_instance_that_handles_its_signal():
    starting = ended_process()
    serving = ended_process()
    # a blackout: a response is still recent, then the first process starts, then one responds
    moments = iter([(set(), 3), ({starting}, 0), ({serving}, 1)])
    cluster = MagicMock()

    def processes_of(job):
        processes, cluster.clients.shop_instances.return_value = next(moments)
        return processes

    cluster.processes_of = processes_of
    operations.sick(cluster)
    assert starting.send_signal.mock_calls == []
    assert serving.send_signal.mock_calls == [call(signal.SIGUSR1), call(signal.SIGUSR2)]


@pytest.mark.parametrize(
    "peer",
    [{"Address": "10.0.0.1:4647", "Leader": False}, {"Address": "10.0.0.99:4647", "Leader": True}],
    ids=["election", "changed address"],
)
def test_the_choice_of_the_leader_waits_until_it_is_known(peer):
    machines = [Mock(private_address="10.0.0.1"), Mock(private_address="10.0.0.2")]
    cluster = Mock(target="leader", machines=machines)
    leader = {"Address": "10.0.0.2:4647", "Leader": True}
    cluster._type.side_effect = [json.dumps([peer]), json.dumps([leader])]
    assert Cluster.victim(cluster) is machines[1]


def test_the_wait_for_the_leader_hides_no_crash():
    cluster = Mock(target="leader")
    cluster._type.side_effect = [Crash("Traceback")]
    with pytest.raises(Failure, match="Traceback"):
        Cluster.victim(cluster)


def test_lookups_without_a_container_are_refused():
    cluster = Mock()
    cluster.host_of.return_value.run.return_value = ""
    with pytest.raises(Refusal, match="no container"):
        audits.lookups(cluster)
