"""Plays one round: its actions, the wait for the recovery, and then all checks."""

import time
from functools import partial
from typing import NamedTuple

from tests.chaos import alerts, audits, checks
from tests.chaos.clients import Repeated
from tests.chaos.cluster import COUNTS, Cluster
from tests.chaos.programs import Failure, Refusal, Skipped, at_once, pause, retry, wait_until
from tests.chaos.rounds import ACTIONS, Round
from tests.chaos.timeline import JOBS, QUIET_JOB, Timeline

#: a job that does not return must be watched until its alert is due.
_WATCH_S = checks.ALERT_S + 10
#: an alert is resolved after 15 s without its condition, after 60 s the second time, and messages are 30 s apart.
_RESOLVE_S = 150


class Result(NamedTuple):
    round: Round
    timeline: Timeline
    seconds: float
    #: all jobs serve and no alert is open, so nothing of this round can hide a violation in the next one.
    is_clean: bool


def play(cluster: Cluster, round_: Round) -> Result:
    timeline = cluster.clients.timeline = checks.next_timeline(cluster.timeline)
    cluster.target = round_.target
    allocations = cluster.values_in("notes", "NOMAD_ALLOC_ID")
    with cluster.clients.watching(), Repeated(partial(_audit_meanwhile, cluster), 2):
        with cluster.clients.slow_requests():
            at_once(partial(_act, cluster, round_), round_.actions)
            ended_s = time.monotonic()
        # what the last command has ordered may not have reached the clients yet
        pause(max(0, ended_s + 12 - time.monotonic()))
        is_clean = _recovers(cluster, ended_s) and _servers_respond(cluster)
        if is_clean:
            _repeat_failed_backup(cluster)
            is_clean = _resolves_alerts(cluster)
        # a job that does not serve has been reported already
        if cluster.clients.is_served("db"):
            audits.rows(cluster)
        if cluster.clients.is_served("notes"):
            audits.mounts(cluster, allocations)
        if cluster.clients.is_served("ledger"):
            audits.entries(cluster)
        if is_clean:
            audits.segment_probes(cluster)
        audits.ports(cluster)
        audits.probes(cluster)
    timeline.violations += checks.violations(timeline)
    return Result(round_, timeline, timeline.now_s(), is_clean)


def _audit_meanwhile(cluster: Cluster) -> None:
    audits.single_writer(cluster)
    audits.segment(cluster)


def _act(cluster: Cluster, round_: Round, name: str) -> None:
    earlier = round_.actions[: round_.actions.index(name)]
    pause(sum(ACTIONS[other].head_start_s for other in earlier))
    try:
        ACTIONS[name].run(cluster)
    except Skipped as reason:
        print(f"  {name} is skipped: {reason}")
    except Failure as failure:
        cluster.timeline.remark(f"{name} has failed: {failure}")
        if len(round_.actions) == 1 or not isinstance(failure, Refusal):
            cluster.timeline.report(1, "failed-action", name, str(failure))
        else:
            print(f"  {name} was refused: {failure}")


def _recovers(cluster: Cluster, ended_s: float) -> bool:
    wait_until(lambda: cluster.clients.outside.called_s["report"] > ended_s, _WATCH_S)
    if wait_until(cluster.is_whole, _WATCH_S):
        return True
    # a check of its own, so that no known failure about a brief outage covers a lasting one
    down = [job for job in JOBS if not cluster.clients.is_served(job)]
    for job in down:
        cluster.timeline.report(3, "still-down", job, "it does not serve at the end of the round")
    if not down:
        for job, count in cluster.instances().items():
            if count != COUNTS[job]:
                cluster.timeline.report(
                    3, "wrong-count", job, f"it has {count} instances instead of {COUNTS[job]}"
                )
    return False


def _servers_respond(cluster: Cluster) -> bool:
    for machine in cluster.machines:
        try:
            retry(partial(cluster.clients.list_jobs, machine), checks.RECOVERY_S)
        except Failure as failure:
            cluster.timeline.report(3, "no-api", machine.name, str(failure))
            return False
    return True


def _repeat_failed_backup(cluster: Cluster) -> None:
    """Its alert says so, and stays until then. Now that the faults are over, it must succeed."""
    has_failed = any("backup has failed" in text for _, text in cluster.timeline.remarks)
    # a backup has to kill a database that hangs, and the warning about that snapshot stays just as long
    may_have_killed = {"backup", "suspend-db"} <= {step.name for step in cluster.timeline.steps}
    if has_failed or may_have_killed:
        _act(cluster, Round(("backup",)), "backup")


def _resolves_alerts(cluster: Cluster) -> bool:
    timeline = cluster.timeline
    # otherwise the message about a fault could arrive in the next round, where it has no cause
    for step in timeline.steps:
        if step.is_fault and step.end_s - step.start_s >= checks.NOTICEABLE_S:
            pause(max(0, step.start_s + _WATCH_S - timeline.now_s()))
    recovered_s = timeline.now_s()
    wait_until(lambda: not checks.open_alerts(timeline.messages), _RESOLVE_S)
    if all(alert.job == QUIET_JOB for alert in checks.open_alerts(timeline.messages)):
        # its alert may first have to run out of evidence
        wait_until(lambda: not checks.open_alerts(timeline.messages), alerts.QUIET_LAG_S)
    unresolved = checks.open_alerts(timeline.messages)
    for alert in unresolved:
        # from its third return on, the manual lets an alert stay open for longer than we wait
        if cluster.clients.firings[alert.id] < 3:
            message = f"{alert.id} is still open {timeline.now_s() - recovered_s:.0f} s after the recovery"
            timeline.report(2, "unresolved-alert", alert.job or "cluster", message)
    return not unresolved
