"""When the guard ends the container."""

from daemon.model.storage.database import LEASE_S
from daemon.postgres.guard import SILENCE_S, STOP_S, Guard, News


def test_a_server_may_write_only_within_the_lease_of_a_proof():
    guard = Guard(alive_at=100)
    assert guard.objection(100, is_writable=True)
    guard.hear(News.PROOF, 100)
    guard.hear(News.PROOF, 90)
    guard.hear(News.ALIVE, 110)
    assert not guard.objection(110, is_writable=True)
    assert guard.objection(100 + LEASE_S - 1, is_writable=True)
    assert not guard.objection(100 + LEASE_S, is_writable=False)


def test_a_standby_ends_with_a_silent_patroni():
    guard = Guard(alive_at=0)
    guard.hear(News.ALIVE, 10)
    assert not guard.objection(9 + SILENCE_S, is_writable=False)
    assert guard.objection(11 + SILENCE_S, is_writable=False)


def test_a_stop_may_be_silent_but_neither_endless_nor_writable_without_a_proof():
    guard = Guard(alive_at=0, proved_at=0, stop_at=0)
    assert not guard.objection(STOP_S - 1, is_writable=False)
    assert guard.objection(STOP_S + 1, is_writable=False)
    assert guard.objection(LEASE_S, is_writable=True)
