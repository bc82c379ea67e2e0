"""Patroni's view of the record, and what its requests do to it."""

import socket

import pytest
from patroni.exceptions import DCSError

from daemon.model.storage import database
from daemon.model.storage.database import Activity, Ask, Reply
from daemon.postgres import node
from daemon.postgres.guard import News, now
from daemon.postgres.store import EncampStore
from tests.support.postgres_members import Servers


class Member:
    """A store whose requests can be held back."""

    def __init__(self, servers: Servers, name: str) -> None:
        self.held: list[Ask] | None = None
        self.proofs: list[float] = []
        self.arrived_at = 0.0
        self._servers = servers
        self._name = name
        dynamic = {"retry_timeout": 0.05}
        config = {"name": f"encamp_{name}", "scope": "db", "loop_wait": 1, "encamp": {"dynamic": dynamic}}
        config["postgresql"] = {"data_dir": "."}
        self.store = EncampStore(config, self._hear, self._ask)

    def _hear(self, news: News, at: float) -> None:
        if news is News.PROOF:
            self.proofs.append(at)

    def _ask(self, ask: Ask, timeout_s: float) -> Reply:
        self.arrived_at = now()
        if self.held is None:
            return self._servers.answer(self._name, ask)
        self.held.append(ask)
        return Reply(error="timed out")


@pytest.fixture
def servers():
    return Servers(primary="a")


@pytest.fixture
def a(servers):
    member = Member(servers, "a")
    assert member.store.acquire_leader_lock()
    return member


def test_positions_reach_the_others_without_a_log_entry(servers, a):
    def work(position):
        a.store.touch_member({"state": "running", "role": "primary", "xlog_location": position})
        assert a.store.update_leader(
            a.store.get_cluster(), position, {"encamp_a": position}, {"encamp_a": "url"}
        )

    work(100)
    index = servers.index
    work(200)
    assert servers.index == index
    cluster = Member(servers, "b").store.get_cluster()
    assert (cluster.leader.member.lsn, cluster.status.last_lsn, cluster.slots) == (
        200,
        200,
        {"encamp_a": 200},
    )
    assert servers.store.members["a"].activity is Activity.WRITING


def test_only_a_granted_lock_is_a_proof_and_it_counts_from_the_request(servers, a):
    assert a.proofs[0] <= a.arrived_at
    b = Member(servers, "b")
    assert not b.store.acquire_leader_lock()
    assert not b.store.update_leader(b.store.get_cluster(), 0)
    b.held = []
    with pytest.raises(DCSError):
        b.store.acquire_leader_lock()
    assert not b.proofs


def test_a_lock_that_has_just_expired_is_taken_again(servers, a):
    cluster = a.store.get_cluster()
    servers.answer("a", Ask(change=database.Release()))
    assert a.store.update_leader(cluster, 0)


def test_a_late_write_cannot_record_a_standby_that_patroni_has_given_up(servers, a):
    a.held = held = []
    assert not a.store.write_sync_state("encamp_a", ["encamp_b"], 0, version=0)
    a.held = None
    assert not a.store.get_cluster().sync.voters
    assert servers.answer("a", held[0]).is_refused


def test_a_handover_is_patronis_failover_key(servers, a):
    assert a.store.get_cluster().failover is None
    servers.hand_over("a", "b")
    failover = a.store.get_cluster().failover
    assert (failover.leader, failover.candidate) == ("encamp_a", "encamp_b")
    assert a.store.manual_failover("", "", "")
    assert a.store.get_cluster().failover is None


def test_a_wakeup_ends_one_watch(a):
    a.store.wakeup()
    assert a.store.watch(None, 60)
    assert not a.store.watch(None, 0)


def test_a_socket_that_is_absent_or_hangs_is_an_error(tmp_path_factory):
    folder = tmp_path_factory.mktemp("node")
    assert "No such file" in node.ask(Ask(), folder=folder).error
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(folder / database.SOCKET))
        listener.listen()
        assert "timed out" in node.ask(Ask(), 0.05, folder).error
