"""Keys: enrolled once, revoked for ever, one good one a node."""

import pytest

from daemon.model.enums import NodeStatus
from daemon.model.errors import Conflict, NotFound, PermissionDenied
from daemon.model.security.key import EnrolledKey, KeyRole
from daemon.state.changes import Changes
from daemon.state.commands import Collect, NodeRegister, NodeStatusUpdate
from daemon.state.commands.keys import KeyEnrol, KeysRevoke
from daemon.state.state import State
from tests.support.state_factory import node, uid

A, B = "aa" * 32, "bb" * 32


@pytest.fixture
def state() -> State:
    return State()


def enrol(state: State, key_id: str, node_id: str = "n1", role: KeyRole = KeyRole.NODE) -> Changes:
    key = EnrolledKey(id=key_id, role=role, node_id=node_id)
    return state.apply(state.index + 1, KeyEnrol(time_ns=5, key=key))


def revoke(state: State, *ids: str) -> Changes:
    return state.apply(state.index + 1, KeysRevoke(time_ns=9, ids=ids))


def test_a_key_is_enrolled_once(state: State) -> None:
    first = enrol(state, A)
    assert (first.keys_of("keys"), first.tables) == ([A], ("keys",))
    assert state.keys.get(A) == EnrolledKey(
        id=A, role=KeyRole.NODE, node_id="n1", enrolled_at_ns=5, create_index=1, modify_index=1
    )
    again = enrol(state, A)
    assert again.result is None and again.empty


def test_a_key_speaks_for_nobody_else_later(state: State) -> None:
    enrol(state, A)
    assert isinstance(enrol(state, A, "n2").result, Conflict)
    assert isinstance(enrol(state, A, "n1", KeyRole.OPERATOR).result, Conflict)


def test_a_node_gets_another_key_only_when_its_first_is_revoked(state: State) -> None:
    enrol(state, A)
    refused = enrol(state, B).result
    assert isinstance(refused, Conflict) and "revoke aaaaaaaa" in str(refused)
    revoke(state, A)
    assert enrol(state, B).result is None
    assert state.keys.of_node("n1") == state.keys.get(B)


def test_a_revoked_key_never_comes_back(state: State) -> None:
    enrol(state, A)
    assert revoke(state, A).keys_of("keys") == [A]
    assert revoke(state, A).empty
    assert isinstance(enrol(state, A).result, PermissionDenied)
    restored = State.restore(state.snapshot().pieces())
    assert isinstance(enrol(restored, A).result, PermissionDenied)


def test_with_an_unknown_key_nothing_is_revoked(state: State) -> None:
    enrol(state, A)
    assert isinstance(revoke(state, A, B).result, NotFound)
    assert state.keys.of_node("n1") is not None


def test_a_node_that_is_forgotten_may_enrol_anew(state: State) -> None:
    gone = node(1)
    state.apply(1, NodeRegister(time_ns=1, node=gone))
    enrol(state, A, gone.id)
    enrol(state, B, uid(2, 1))
    state.apply(state.index + 1, NodeStatusUpdate(time_ns=2, node_ids=(gone.id,), status=NodeStatus.DOWN))
    assert state.apply(state.index + 1, Collect(time_ns=3, nodes=(gone.id,))).keys_of("keys") == [A]
    assert state.keys.get(A) is None and state.keys.get(B) is not None
