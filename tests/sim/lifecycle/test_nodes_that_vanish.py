"""Work on nodes that vanish, for a while or for good."""

import pytest

from daemon.model.enums import ClientStatus, JobStatus
from daemon.model.policies import DisconnectStrategy, ReschedulePolicy
from daemon.state import commands as c
from tests.support.fleetkit import SECOND, make_group, make_job, make_node
from tests.support.lifecyclekit import Cluster, service


def waits(seconds: int, **facts: object) -> DisconnectStrategy:
    return DisconnectStrategy(lost_after_ns=seconds * SECOND, **facts)  # type: ignore[arg-type]


def test_waits_that_share_an_evaluation_all_end_with_it() -> None:
    """The longer one, too, while other work on the node keeps it from being given up."""
    cluster = Cluster(1)
    groups = [
        make_group(name, 1, disconnect=waits(seconds, replace=False), reschedule_policy=ReschedulePolicy())
        for name, seconds in (("a", 60), ("b", 63), ("c", 3600))
    ]
    cluster.submit(make_job(*groups))
    cluster.run(60)
    cluster.apply(c.NodeRegister(time_ns=cluster.now, node=make_node("7")))
    cluster.lose("node-0")
    cluster.evaluate()
    assert len(cluster.waiting()) == 2
    for _ in range(70):
        cluster.clock.t += SECOND
        cluster.evaluate()
    assert {alloc.task_group: alloc.node_id for alloc in cluster.live()} == {
        "a": "node-7",
        "b": "node-7",
        "c": "node-0",
    }


def test_a_stopped_job_is_over_when_the_node_that_should_end_it_is_lost() -> None:
    cluster = Cluster(2)
    cluster.submit(service(2))
    cluster.run(60)
    cluster.stop()
    cluster.evaluate()
    cluster.lose("node-0")
    cluster.lose("node-1")
    cluster.run(60)
    assert all(alloc.client_terminal for alloc in cluster.allocs())
    assert cluster.job().status == JobStatus.DEAD


@pytest.mark.parametrize("again", [False, True])
def test_keep_replacement_keeps_the_last_of_several(again: bool) -> None:
    cluster = Cluster()
    cluster.submit(service(1, group={"disconnect": waits(3600, reconcile="keep_replacement")}))
    cluster.run(60)
    [original] = cluster.live()
    cluster.lose(original.node_id)
    cluster.run(30)
    if again:
        [first] = [alloc for alloc in cluster.live() if alloc.id != original.id]
        cluster.report(first, ClientStatus.FAILED)
        cluster.run(60)
    cluster.silent.clear()
    cluster.run(60)
    [left] = cluster.live()
    assert left.id != original.id
