"""`job why` while the newest version has not reached all that runs."""

from daemon.cli.terminal.text import render
from daemon.cli.views.why import why as lines
from daemon.config.settings import ServerSettings
from daemon.model.enums import ClientStatus, DeploymentStatus
from daemon.model.tasks import EventType
from daemon.server.controllers.gc.rules import Ages, collectable
from daemon.server.why.job import why
from tests.support.fleetkit import SECOND
from tests.support.lifecyclekit import Cluster, service


def said(cluster: Cluster) -> str:
    answer = why(cluster.state, cluster.job(), cluster.state.time_ns)
    return "\n".join([answer.headline, *(line for group in answer.groups for line in group.lines)])


def test_canaries_that_wait_for_promotion_are_named() -> None:
    cluster = Cluster()
    cluster.submit(service(3))
    cluster.run(60)
    assert said(cluster) == "healthy: 3 allocations running."
    cluster.submit(service(3, cpu=600, canary=1))
    cluster.run(60)
    text = said(cluster)
    assert "not all of them are at version 1" in text and "encamp deployment promote" in text
    shown = render(lines(why(cluster.state, cluster.job(), cluster.state.time_ns)))
    assert 'Group "web": 3 of 3 running, plus 1 canary' in shown


def test_a_rollout_says_how_far_it_is_and_why_it_went_no_further() -> None:
    cluster = Cluster()
    cluster.submit(service(3))
    cluster.run(60)
    cluster.fails = lambda alloc: alloc.job_version == 1
    cluster.submit(service(3, cpu=600, canary=1, progress_deadline_ns=60 * SECOND))
    cluster.run(10)
    assert "0 of 1 canaries healthy. Without progress, it will fail in " in said(cluster)
    assert "promote" not in said(cluster)
    cluster.run(300)
    assert cluster.rollout().status == DeploymentStatus.FAILED
    text = said(cluster)
    assert "the deployment of version 1 failed" in text and "Run the job again to retry" in text


def test_a_replacement_is_promised_only_while_its_evaluation_waits() -> None:
    cluster = Cluster()
    cluster.submit(service(1))
    cluster.run(60)
    [alloc] = cluster.live()
    cluster.report(alloc, ClientStatus.FAILED, why=EventType.TERMINATED)
    cluster.evaluate()
    assert cluster.waiting() and "it will be replaced in 30s, at 20" in said(cluster)


def test_what_a_drain_cannot_move_is_not_called_behind() -> None:
    cluster = Cluster(nodes=1)
    cluster.submit(service(1))
    cluster.run(60)
    [alloc] = cluster.live()
    cluster.drain(alloc.node_id, 3600 * SECOND)
    cluster.run(30)
    text = said(cluster)
    assert "cannot be moved yet" in text and "version" not in text


def test_a_revert_is_explained_for_a_day() -> None:
    def collected(hours: int) -> list[str]:
        now_ns = cluster.state.time_ns + hours * 3600 * SECOND
        return [
            id_
            for each in collectable(cluster.state, now_ns, Ages.of(ServerSettings()))
            if each
            for id_ in each.deployments
        ]

    cluster = Cluster()
    cluster.submit(service(1))
    cluster.run(60)
    cluster.fails = lambda alloc: alloc.job_version == 1
    cluster.submit(service(1, cpu=600, canary=1, auto_revert=True, progress_deadline_ns=60 * SECOND))
    cluster.run(300)
    assert said(cluster).startswith(
        "the deployment of version 1 failed, and the job was reverted to version 0"
    )
    [failed] = [each.id for each in cluster.state.deployments() if each.status == DeploymentStatus.FAILED]
    assert failed not in collected(23) and failed in collected(25)
