"""A backup becomes the state: what it brings, what stays, and what people see of the indexes."""

from typing import Any

import msgspec
import pytest

from daemon.model.enums import ClientStatus, TaskStateName
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.monitoring.log_archive import ArchivedLogs
from daemon.model.node import RemovedNode
from daemon.model.scopes import Namespace
from daemon.model.security.join_token import JoinToken
from daemon.model.security.key import EnrolledKey, KeyRole
from daemon.model.server import ServerRecord
from daemon.model.tasks import TaskState
from daemon.state.allocs.task_packing import pack_states
from daemon.state.changes import Changes
from daemon.state.commands import (
    AllocClientUpdate,
    AnyCommand,
    ClientUpdate,
    JobDeregister,
    JobRegister,
    NamespaceUpsert,
)
from daemon.state.commands.base import LEAP
from daemon.state.commands.cluster import ClusterInit, FeatureLevelSet, MembersSet, RestoreEnd, RestorePart
from daemon.state.commands.keys import JoinTokenPut, JoinTokenRevoke, JoinTokenUse, KeyEnrol, KeysRevoke
from daemon.state.commands.nodes import NodePurge
from daemon.state.state import State
from daemon.state.tables import TOPICS
from tests.support.state_factory import World, block, job, plan, uid

KEYS = [f"{number:064x}" for number in range(4)]


class Cluster:
    """A state with its place in the log."""

    def __init__(self, cluster_id: str) -> None:
        self.state = State()
        self.place = 0
        servers = (ServerRecord(id=f"server of {cluster_id}"),)
        self.apply(MembersSet(time_ns=1, members=cluster_id.encode()))
        self.apply(ClusterInit(time_ns=1, cluster_id=cluster_id, servers=servers))

    def apply(self, command: AnyCommand) -> Changes:
        self.place += 1
        return self.state.apply(self.place, command)

    def enrol(self, key: str, node_id: str) -> None:
        enrolled = EnrolledKey(id=key, role=KeyRole.NODE, node_id=node_id, enrolled_at_ns=1)
        assert self.apply(KeyEnrol(time_ns=1, key=enrolled)).result is None

    def restore(self, data: bytes, size: int = 100) -> Changes:
        for offset in range(0, len(data), size):
            part = RestorePart(time_ns=2, restore_id="x", offset=offset, data=data[offset : offset + size])
            assert self.apply(part).result is None
        return self.apply(RestoreEnd(time_ns=2, restore_id="x", is_complete=True))

    def saved(self) -> bytes:
        return b"".join(self.state.snapshot().pieces())

    def jobs(self) -> set[str]:
        return {each.id for each in self.state.jobs()}


def register(name: str) -> JobRegister:
    return JobRegister(time_ns=1, job=job(name))


def test_the_same_cluster_goes_back_in_time_and_its_indexes_go_on() -> None:
    cluster = Cluster("one")
    cluster.apply(register("old"))
    data = cluster.saved()
    cluster.apply(register("new"))
    changes = cluster.restore(data)
    assert (
        changes.reset
        and changes.index == cluster.state.index == cluster.place == cluster.state.restored_index
    )
    assert cluster.jobs() == {"old"}
    assert {cluster.state.table_index(table) for table in TOPICS} == {cluster.place}


def test_another_cluster_takes_over_the_work_and_stays_itself() -> None:
    old, new = Cluster("old"), Cluster("new")
    for number in range(20):
        old.apply(register(f"job-{number}"))
    new.apply(FeatureLevelSet(time_ns=1, level=1))
    new.restore(old.saved())
    state = new.state
    assert len(new.jobs()) == 20 and state.cluster_id == "new"
    assert [server.id for server in state.servers()] == ["server of new"]
    assert state.membership.members == b"new" and state.membership.index == 1
    assert state.index == old.state.index + LEAP and state.log_index == new.place
    after = new.apply(MembersSet(time_ns=1, members=b"changed"))
    assert after.index == state.index == old.state.index + LEAP + 1
    assert state.membership.index == new.place
    # a snapshot of it is the same state again, at the same place of the log
    again = State.restore(state.snapshot().pieces())
    assert (again.index, again.log_index, again.restored_index) == (
        state.index,
        new.place,
        state.restored_index,
    )
    assert list(again.snapshot().pieces()) == list(state.snapshot().pieces())


def test_a_revoked_key_never_becomes_good_again() -> None:
    cluster = Cluster("one")
    cluster.enrol(KEYS[0], "n0")
    cluster.enrol(KEYS[1], "n1")
    cluster.enrol(KEYS[3], "n3")
    data = cluster.saved()
    cluster.apply(KeysRevoke(time_ns=5, ids=(KEYS[0], KEYS[3])))
    cluster.enrol(KEYS[2], "n0")
    cluster.restore(data)
    keys = cluster.state.keys
    first, second = keys.get(KEYS[0]), keys.of_node("n0")
    assert first is not None and first.revoked
    assert second is not None and second.id == KEYS[2]
    assert keys.of_node("n3") is None
    other = Cluster("two")
    other.restore(data)
    found = other.state.keys.of_node("n1")
    assert found is not None and found.id == KEYS[1]


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ({"offset": 7}, Conflict),
        ({"restore_id": "y"}, Conflict),
        ({"data": b"\xff" * 64}, InvalidInput),
    ],
)
def test_what_does_not_fit_changes_nothing(change: dict[str, Any], error: type[Exception]) -> None:
    cluster = Cluster("one")
    cluster.apply(register("old"))
    data = cluster.saved()
    cluster.apply(RestorePart(time_ns=1, restore_id="x", offset=0, data=data[:50]))
    part = {"restore_id": "x", "offset": 50, "data": data[50:], **change}
    result = cluster.apply(RestorePart(time_ns=1, **part)).result
    if error is InvalidInput:
        result = result or cluster.apply(RestoreEnd(time_ns=1, restore_id="x", is_complete=True)).result
    assert isinstance(result, error)
    assert cluster.jobs() == {"old"} and cluster.state.restored_index == 0


def test_task_states_that_cannot_be_read_are_refused_and_not_kept() -> None:
    """Everybody who asks for that allocation would fail on every server."""
    world = World()
    there, web = world.node(1), world.job(count=2)
    world.apply(plan(web, blocks=(block([1, 2], [there, there], web),)))
    states = pack_states({"web": TaskState(state=TaskStateName.RUNNING)})
    updates = (ClientUpdate(alloc_id=uid(1, 3), client_status=ClientStatus.RUNNING, task_states=states),)
    world.apply(AllocClientUpdate(time_ns=1, node_id=there.id, updates=updates))
    patches = world.state._tables.allocs.patches
    [row] = patches.values()
    patches.put(row.slot, msgspec.structs.replace(row, task_states=b"\x01nonsense"))
    cluster = Cluster("one")
    data = b"".join(world.state.snapshot().pieces())
    result = cluster.apply(RestorePart(time_ns=1, restore_id="x", offset=0, data=data)).result
    result = result or cluster.apply(RestoreEnd(time_ns=1, restore_id="x", is_complete=True)).result
    assert isinstance(result, InvalidInput) and cluster.state.restored_index == 0


def test_the_backup_of_a_server_that_knew_nothing_is_refused() -> None:
    """It would take everything away from a cluster."""
    cluster = Cluster("one")
    cluster.apply(register("old"))
    data = b"".join(State().snapshot().pieces())
    result = cluster.apply(RestorePart(time_ns=1, restore_id="x", offset=0, data=data)).result
    result = result or cluster.apply(RestoreEnd(time_ns=1, restore_id="x", is_complete=True)).result
    assert isinstance(result, InvalidInput) and "empty" in str(result) and cluster.jobs() == {"old"}


def test_who_goes_on_alone_begins_beyond_what_the_others_may_have_said() -> None:
    cluster = Cluster("one")
    cluster.apply(register("old"))
    before = cluster.state.index
    changes = cluster.apply(ClusterInit(time_ns=1, cluster_id="two", replaces="one"))
    assert changes.reset and changes.index == before + 1 + LEAP == cluster.state.restored_index
    assert cluster.state.log_index == cluster.place and cluster.jobs() == {"old"}


def test_large_rows_are_spread_over_pieces_that_fit_into_a_message() -> None:
    world = World()
    for number in range(24):
        world.job(f"job-{number}", meta={"text": "x" * 500_000})
    pieces = list(world.state.snapshot().pieces())
    assert max(map(len, pieces)) < 5 << 20
    assert list(State.restore(pieces).jobs()) == list(world.state.jobs())


def test_a_restore_revives_no_join_token() -> None:
    cluster, other = Cluster("one"), Cluster("two")
    for name in ("used", "revoked"):
        cluster.apply(
            JoinTokenPut(
                time_ns=1, wall_ns=1, token=JoinToken(id=name, role="server", expires_ns=9, max_uses=1)
            )
        )
    data = cluster.saved()
    cluster.apply(JoinTokenUse(time_ns=2, wall_ns=2, id="used", key=KEYS[0]))
    cluster.apply(JoinTokenRevoke(time_ns=2, id="revoked"))
    for each, left in ((cluster, {"used", "revoked"}), (other, set())):
        each.restore(data)
        again = State.restore(each.state.snapshot().pieces())
        assert again.restored_index and {row.status(3) for row in again.table("join_tokens").values()} == left


def test_a_recovery_keeps_the_logs_of_newer_jobs_until_they_are_purged() -> None:
    lost, recovered = Cluster("one"), Cluster("two")
    for cluster in (lost, recovered):
        cluster.apply(FeatureLevelSet(time_ns=1, level=5))
    data = lost.saved()
    index = lost.apply(register("newer")).index
    recovered.restore(data)

    def is_kept(namespace: str) -> bool:
        ids = {"alloc_id": "a", "job_id": "newer", "top_job_id": "newer", "group": "g"}
        logs = ArchivedLogs(namespace=namespace, create_index=index, ended_ns=1, **ids)
        owner = recovered.state.kept_logs(namespace, "newer")
        return owner is not None and owner.includes(logs)

    assert is_kept("default")
    assert not is_kept("a-namespace-that-the-snapshot-lacks")
    recovered.restore(recovered.saved())
    recovered.apply(register("newer"))
    assert is_kept("default")
    recovered.apply(JobDeregister(time_ns=3, namespace="default", job_id="newer", purge=True))
    assert not is_kept("default")


def test_logs_are_hidden_but_kept_while_a_restore_has_taken_their_namespace_away() -> None:
    cluster = Cluster("one")
    cluster.apply(FeatureLevelSet(time_ns=1, level=5))
    wrong = cluster.saved()
    team = NamespaceUpsert(time_ns=1, namespace=Namespace(name="team"))
    cluster.apply(team)
    index = cluster.apply(
        JobRegister(time_ns=1, job=msgspec.structs.replace(job("a"), namespace="team"))
    ).index
    right = cluster.saved()
    cluster.restore(wrong)
    assert cluster.state.kept_logs("team", "a").first_index == index
    cluster.apply(team)
    assert cluster.state.logs_of("team", "a") is None
    cluster.restore(right)
    assert cluster.state.logs_of("team", "a").first_index == index


def test_a_removed_node_stays_locked_out_after_a_restore() -> None:
    cluster = Cluster("one")
    cluster.apply(FeatureLevelSet(time_ns=1, level=5))
    data = cluster.saved()
    cluster.apply(NodePurge(time_ns=1, node_id="n", removed=RemovedNode(id="n", name="m3", time_ns=1)))
    cluster.restore(data)
    assert "was removed" in cluster.state.scopes.node_refusal("n", "default")
