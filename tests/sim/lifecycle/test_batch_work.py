"""Batch work that was cut short is done again, and only what has really been done counts."""

import pytest
from msgspec.structs import replace

from daemon.model.enums import ClientStatus, DesiredStatus, JobStatus, JobType
from daemon.model.scheduling.scheduler_config import PreemptionConfig, SchedulerConfig
from daemon.model.tasks import EventType
from daemon.state import commands as c
from tests.support.fleetkit import SECOND, make_group, make_job, make_node
from tests.support.lifecyclekit import BATCH_POLICY, Cluster, batch, service


def test_a_stopped_allocation_is_replaced_and_the_replacement_runs_on() -> None:
    cluster = Cluster()
    cluster.submit(batch(2))
    cluster.run(10)
    stopped = cluster.live()[0]
    cluster.move(stopped)
    cluster.run(20)
    cluster.look_again()
    assert len(cluster.live()) == 2 and stopped.id not in {alloc.id for alloc in cluster.live()}


@pytest.mark.parametrize("ended_by", [EventType.KILLED, EventType.TERMINATED])
def test_the_end_of_work_that_was_written_off_does_not_push_out_its_replacement(ended_by: str) -> None:
    cluster = Cluster()
    cluster.submit(batch(2))
    cluster.run(10)
    lost = cluster.live()[0]
    cluster.lose(lost.node_id)
    cluster.run(10)
    cluster.silent.clear()
    cluster.run(5)
    killed = cluster.state.alloc(lost.id)
    assert killed is not None
    cluster.report(killed, ClientStatus.COMPLETE, why=ended_by)
    cluster.look_again()
    assert len(cluster.live()) == 2


def test_preempted_work_runs_again_when_there_is_room() -> None:
    cluster = Cluster(1, cpu=1000)
    config = SchedulerConfig(preemption_config=PreemptionConfig(service_scheduler_enabled=True))
    cluster.apply(c.SchedulerConfigSet(time_ns=cluster.now, config=config))
    cluster.submit(batch(1, cpu=800, id_="small", priority=10))
    cluster.run(10)
    cluster.submit(replace(service(1, cpu=800, id_="big"), priority=90))
    cluster.run(20)
    [evicted] = cluster.allocs("small")
    assert evicted.desired_status == DesiredStatus.EVICT
    cluster.look_again("small")  # which the leader asks for with every plan that preempts
    assert cluster.job("small").status == JobStatus.PENDING
    cluster.stop("big")
    cluster.run(30)
    assert [alloc.client_status for alloc in cluster.live("small")] == [ClientStatus.RUNNING]


def test_work_that_was_done_before_it_was_stopped_is_not_done_again() -> None:
    cluster = Cluster()
    cluster.submit(batch(2))
    cluster.run(10)
    done = cluster.live()[0]
    # the stop is under way when the task ends by itself
    cluster.move(done)
    cluster.evaluate()
    stopped = cluster.state.alloc(done.id)
    assert stopped is not None and stopped.server_terminal
    cluster.report(stopped, ClientStatus.COMPLETE, why=EventType.TERMINATED)
    cluster.look_again()
    assert len(cluster.live()) == 1


def test_two_failures_that_share_an_evaluation_are_both_replaced() -> None:
    cluster = Cluster()
    cluster.submit(batch(3))
    cluster.run(10)
    first, second, _ = cluster.live()
    cluster.report(first, ClientStatus.FAILED)
    cluster.clock.t += 3_000_000_000
    cluster.report(second, ClientStatus.FAILED)
    cluster.evaluate()
    assert len(cluster.waiting()) == 1
    cluster.run(20)
    assert len(cluster.live()) == 3


@pytest.mark.parametrize("lost", [False, True])
def test_where_one_runs_at_a_time_the_others_follow_one_that_a_drain_forced_out(lost: bool) -> None:
    """Its number is not given away, and its node need not say that it is over."""
    cluster = Cluster(3)
    group = make_group(count=3, reschedule_policy=BATCH_POLICY, max_running=1)
    cluster.submit(make_job(group, type=JobType.BATCH))
    cluster.evaluate()
    cluster.run(10)
    [first] = cluster.live()
    cluster.drain(first.node_id, deadline_ns=-1)
    cluster.evaluate()
    if lost:
        cluster.lose(first.node_id)
    for _ in range(4):
        cluster.run(20)
        for alloc in cluster.live():
            cluster.report(alloc, ClientStatus.COMPLETE, why=EventType.TERMINATED)
    done = [alloc.index for alloc in cluster.allocs() if alloc.client_status == ClientStatus.COMPLETE]
    assert sorted(done) == ([1, 2] if lost else [0, 1, 2])
    assert cluster.job().status == JobStatus.DEAD and not cluster.waiting()


def test_a_drain_moves_a_service_when_there_is_room_and_at_its_deadline() -> None:
    cluster = Cluster(1)
    cluster.submit(service(1))
    cluster.run(60)
    [only] = cluster.live()
    cluster.drain(only.node_id, deadline_ns=3600 * SECOND)
    cluster.run(600, 10)
    assert [alloc.id for alloc in cluster.live()] == [only.id], "it has nowhere to go"
    cluster.apply(c.NodeRegister(time_ns=cluster.now, node=make_node("spare")))
    cluster.run(60)
    assert [alloc.node_id for alloc in cluster.live()] == ["node-spare"]
    cluster.drain("node-spare", deadline_ns=600 * SECOND)
    cluster.run(700, 10)
    assert not cluster.live()
