"""How long the servers remember what is over."""

from daemon.model.enums import ClientStatus
from daemon.model.policies import ReschedulePolicy
from tests.support.fleetkit import SECOND
from tests.support.lifecyclekit import Cluster, batch, service

HOUR = 3600 * SECOND


def test_a_job_is_remembered_for_hours_after_its_end_however_long_it_ran() -> None:
    cluster = Cluster()
    cluster.submit(service(1, id_="web"))
    cluster.submit(batch(1, id_="sum"))
    cluster.run(60)
    cluster.clock.t += 10 * HOUR
    cluster.stop("web")
    cluster.report(cluster.live("sum")[0], ClientStatus.COMPLETE)
    cluster.run(60)
    cluster.clock.t += 3 * HOUR
    cluster.collect()
    assert {job.id for job in cluster.state.jobs()} == {"web", "sum"}
    cluster.clock.t += 2 * HOUR
    cluster.collect()
    assert not list(cluster.state.jobs())


def test_a_failed_allocation_is_kept_until_its_delay_is_over() -> None:
    policy = ReschedulePolicy(
        attempts=3, interval_ns=24 * HOUR, delay_ns=2 * HOUR, delay_function="constant", unlimited=False
    )
    cluster = Cluster()
    cluster.submit(service(2, group={"reschedule_policy": policy}))
    cluster.run(60)
    failed = cluster.live()[0]
    cluster.report(failed, ClientStatus.FAILED)
    cluster.evaluate()
    cluster.clock.t += HOUR + 100 * SECOND
    cluster.collect()
    cluster.look_again()
    assert len(cluster.live()) == 1
    cluster.clock.t += HOUR
    cluster.run(30)
    [replacement] = [alloc for alloc in cluster.live() if alloc.previous_allocation]
    assert replacement.previous_allocation == failed.id and replacement.reschedule_tracker is not None
