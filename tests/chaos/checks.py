"""Judges a timeline by the first three guarantees. Pure."""

from collections import defaultdict
from collections.abc import Iterator
from fnmatch import fnmatchcase

from tests.chaos import alerts
from tests.chaos.timeline import FAILOVER_S, JOBS, QUIET_JOB, Excuse, Message, Outage, Request, Step, Timeline
from tests.support.known_failures import Violation

#: to start a task that an operation has stopped.
RESTART_S = 45
#: to boot, elect a leader, wait for the reschedule delay, and start the slowest task.
RECOVERY_S = 90
#: the notifier's default `after`, and as long again to notice the outage and to send the message.
ALERT_S = 120
#: a silent pair of nodes counts as broken after 15 s, and is then reported like any problem of a machine.
NODE_ALERT_S = 15 + alerts.MACHINE_LAG_S
#: an outage that is shorter justifies no alert, and may be over before the job's health shows it.
NOTICEABLE_S = 45
#: failed requests that are closer together belong to one incident.
INCIDENT_GAP_S = 10
#: a node is down 10 s after its last heartbeat, which was less than 5 s before it fell silent.
EARLIEST_REPLACEMENT_S = 5


def violations(timeline: Timeline) -> Iterator[Violation]:
    for job in JOBS:
        yield from _failed_requests(timeline, job)
        for outage in timeline.outages(job):
            yield from _unreported(timeline, outage)
            yield from _shown_as_healthy(timeline, outage)
    for step in timeline.steps:
        yield from _unreported_fault(timeline, step)
    yield from _false_alarms(timeline)


# ---- 1 and 3: requests succeed ----


def _excused_until_s(step: Step, job: str) -> float | None:
    if job in step.interrupts:
        return step.end_s + (RECOVERY_S if step.is_fault else RESTART_S)
    if job in step.disturbs:
        return step.start_s + step.failover_s
    return None


def _awaits_replacements(steps: list[Step], request: Request) -> bool:
    """Whether a silent node had the shop's last instances, which get no traffic once they are replaced."""
    if request.job != "shop":
        return False
    for fault in steps:
        if fault.instances_elsewhere is None:
            continue
        is_beside_operation = any(not step.is_fault and step.end_s >= fault.start_s for step in steps)
        # the disruption budget lets an operation stop one instance
        stopped = 1 if is_beside_operation else 0
        is_being_replaced = EARLIEST_REPLACEMENT_S <= request.start_s - fault.start_s <= FAILOVER_S
        if is_being_replaced and fault.instances_elsewhere <= stopped:
            return True
    return False


def _verdict(steps: list[Step], request: Request, incident_s: float) -> tuple[int, str] | None:
    """The guarantee and the check that a failed request violates.

    `steps`: those that began before it ended. `incident_s`: since when requests have been failing.
    """
    for step in steps:
        until_s = _excused_until_s(step, request.job)
        if until_s is not None and request.start_s <= until_s:
            return None
    if _awaits_replacements(steps, request):
        return None
    if not steps:
        return 3, "outage-at-rest"
    if any(request.job in step.interrupts for step in steps):
        return 3, "no-recovery"
    # an operation is not the cause of failures that a lasting fault had begun before it
    earlier = [step for step in steps if step.start_s <= incident_s]
    is_continued = bool(earlier) and earlier[-1].is_fault and request.start_s <= earlier[-1].end_s
    if steps[-1].is_fault or is_continued:
        return 3, "outage-in-fault"
    return 1, "planned-outage"


def _failed_requests(timeline: Timeline, job: str) -> Iterator[Violation]:
    failures = defaultdict(list)
    incident_s = failed_s = float("-inf")
    for request in timeline.requests_of(job):
        if not request.error:
            continue
        if request.start_s - failed_s > INCIDENT_GAP_S:
            incident_s = request.start_s
        failed_s = request.start_s
        verdict = _verdict(timeline.steps_until(request.end_s), request, incident_s)
        if verdict is not None:
            failures[verdict].append(request)
    for (guarantee, check), requests in failures.items():
        first = requests[0]
        seconds = requests[-1].end_s - first.start_s
        message = f"{len(requests)} requests failed within {seconds:.0f} s, the first with: {first.error}"
        yield timeline.violation(guarantee, check, job, first.end_s, message)


# ---- 2: outages are reported, and nothing else ----


def open_alerts(messages: list[Message]) -> list[Message]:
    """The alerts that have fired, and were not resolved since."""
    latest = {message.id: message for message in messages if message.status != "event"}
    # an agent that was killed three times is reported for longer than a round lasts
    return [
        each for each in latest.values() if each.status == "firing" and not each.id.endswith("/restarting")
    ]


def _unreported(timeline: Timeline, outage: Outage) -> Iterator[Violation]:
    if outage.seconds <= ALERT_S:
        return
    due_s = outage.start_s + ALERT_S
    received = [message for message in timeline.messages if message.time_s <= due_s]
    if not any(alert.job == outage.job for alert in open_alerts(received)):
        message = f"it was down for {outage.seconds:.0f} s, and no alert about it was open after {ALERT_S} s"
        yield timeline.violation(2, "unreported-outage", outage.job, due_s, message)


def _unreported_fault(timeline: Timeline, step: Step) -> Iterator[Violation]:
    if not step.raises:
        return
    # the round may end the fault as soon as it is reported
    due_s = min(step.start_s + NODE_ALERT_S, step.end_s)
    received = [message for message in timeline.messages if message.time_s <= due_s]
    if not any(fnmatchcase(alert.id, pattern) for alert in open_alerts(received) for pattern in step.raises):
        message = f"no alert {' or '.join(step.raises)} was open after {NODE_ALERT_S} s"
        yield timeline.violation(2, "unreported-fault", step.name, due_s, message)


def _shown_as_healthy(timeline: Timeline, outage: Outage) -> Iterator[Violation]:
    # a job is rightly healthy a moment before the first request reaches it again
    until_s = outage.end_s - 10
    for health in timeline.health:
        is_meanwhile = outage.start_s + NOTICEABLE_S <= health.time_s <= until_s
        if is_meanwhile and health.job == outage.job and health.word == "healthy":
            message = f"it was listed as healthy after {health.time_s - outage.start_s:.0f} s of outage"
            yield timeline.violation(2, "shown-healthy", outage.job, health.time_s, message)
            return


def _false_alarms(timeline: Timeline) -> Iterator[Violation]:
    excuses = list(_excuses(timeline))
    for message in timeline.messages:
        if message.status == "resolved":
            continue
        if not any(excuse.covers(message) for excuse in excuses):
            text = f"{message.id} was sent without a cause: {message.summary}"
            yield timeline.violation(2, "false-alarm", message.job or "cluster", message.time_s, text)


def next_timeline(previous: Timeline) -> Timeline:
    """That of the next round. It inherits the excuses of the quiet route, whose visits outlast a round."""
    timeline = Timeline()
    elapsed_s = timeline.zero_s - previous.zero_s
    for excuse in _excuses(previous):
        if excuse.alerts.job == QUIET_JOB:
            shifted = Excuse(excuse.alerts, excuse.start_s - elapsed_s, excuse.end_s - elapsed_s)
            timeline.inherited_excuses.append(shifted)
    return timeline


def _excuses(timeline: Timeline) -> Iterator[Excuse]:
    yield from timeline.inherited_excuses
    for step in timeline.steps:
        for alert in step.explains:
            yield Excuse(alert, step.start_s, step.end_s)
        if step.is_fault:
            continue
        for fault in _faults_beside(step, timeline.steps):
            for alert in alerts.of_failed_work(*step.changes, *step.interrupts):
                yield Excuse(alert, max(step.start_s, fault.start_s), step.end_s)
    for job in JOBS:
        for outage in timeline.outages(job):
            if outage.seconds >= NOTICEABLE_S:
                for alert in alerts.of_outage(job):
                    yield Excuse(alert, outage.start_s, outage.end_s)


def _faults_beside(operation: Step, steps: list[Step]) -> Iterator[Step]:
    """Those that the operation meets, or whose recovery it meets."""
    for step in steps:
        if step.is_fault and step.start_s <= operation.end_s and operation.start_s <= step.end_s + RECOVERY_S:
            yield step
