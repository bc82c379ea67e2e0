"""The verdict about a version of a service or system job that is placed, and has no failed deployment. Pure.

Theory: an active deployment has its own deadlines, and replaces failed allocations, so its groups end nothing here.
Any other group fails with its first allocation, or when `healthy_deadline` has passed without progress. Success also
waits for the handover of routes, because whoever looks at the site then expects the new version.
"""

import shlex
from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from daemon.api.ingress import RouteStatus
from daemon.api.outcomes import Outcome, Verdict
from daemon.health.outcomes.attempt import Attempt, described
from daemon.health.outcomes.predecessors import with_predecessors
from daemon.health.outcomes.standings import GRACE_NS, Tally, tallies
from daemon.model.alloc import AllocOutline
from daemon.model.base import NS_PER_S
from daemon.model.enums import JobType
from daemon.model.monitoring.last_words import ailment, last_words
from daemon.model.networking.route import UPSTREAMS_REFRESH_MS
from daemon.model.policies import UpdateStrategy
from daemon.model.scheduling.stops import StopReason
from daemon.model.wording import many, some_names, span

#: how long old allocations may take to be stopped after a deployment, and the ingress nodes to leave them out.
_HANDOVER_NS = 5 * NS_PER_S
_INGRESS_LAG_NS = 2 * UPSTREAMS_REFRESH_MS * 1_000_000
#: how long the ingress nodes may take to load a route, and to get its certificate.
_ROUTES_NS = 20 * NS_PER_S
#: availability and routes change without a log entry.
_RECHECK_NS = NS_PER_S // 5
_NAMED_MAX = 3


def of_service(attempt: Attempt, routes: Sequence[RouteStatus]) -> Outcome:
    groups = tallies(attempt)
    counted = [tally for tally in groups if tally.counts]
    outcome = _of_instances(attempt, counted)
    if outcome.is_good:
        outcome = _with_routes(attempt, outcome, routes, _last_progress_ns(attempt, counted))
    if outcome.is_good:
        outcome = with_predecessors(attempt, outcome)
    if outcome.verdict is Verdict.UNDER_WAY and not (attempt.deployment and attempt.deployment.active):
        attempt.deadlines.check_again_in(_RECHECK_NS)
    return replace(
        outcome,
        groups=tuple(tally.standing(has_succeeded=outcome.verdict is Verdict.HEALTHY) for tally in groups),
        warnings=(*outcome.warnings, *_still_failing(attempt, groups)),
        ailing=described(alloc for alloc in attempt.ailing if not alloc.server_terminal),
    )


def under_way(attempt: Attempt) -> Outcome:
    job = attempt.job
    return Outcome(verdict=Verdict.UNDER_WAY, headline=f'Job "{job.id}": version {job.version} is under way')


def _of_instances(attempt: Attempt, counted: list[Tally]) -> Outcome:
    job, deployment = attempt.job, attempt.deployment
    is_deploying = deployment is not None and deployment.active
    if deployment is not None and is_deploying and deployment.is_promotable:
        return _promotable(attempt, sum(part.desired_canaries for part in deployment.task_groups.values()))
    if attempt.query.deployment_id:
        return under_way(attempt) if is_deploying else deployed(attempt)
    for tally in counted:
        if tally.part is None and (failure := _failure(attempt, tally)):
            return failure
    if is_deploying or not all(tally.is_done for tally in counted):
        return under_way(attempt)
    members = [alloc for tally in counted for alloc in tally.members]
    if job.type is JobType.SYSTEM and job.task_groups and not (members or attempt.excused):
        headline = f'Job "{job.id}" is not running: no node is eligible; it is placed when one joins'
        return Outcome(verdict=Verdict.BLOCKED, headline=headline, cause="no node is eligible")
    return _healthy(attempt, members)


def deployed(attempt: Attempt) -> Outcome:
    job = attempt.job
    return Outcome(verdict=Verdict.HEALTHY, headline=f'Job "{job.id}": version {job.version} is deployed')


def _promotable(attempt: Attempt, canaries: int) -> Outcome:
    verb = "canary is healthy and waiting" if canaries == 1 else "canaries are healthy and waiting"
    advice = (
        f"`encamp job promote {attempt.quoted_id}` deploys version {attempt.job.version} to the remaining "
        "allocations."
    )
    headline = f'Job "{attempt.job.id}": {canaries} {verb} for promotion'
    return Outcome(verdict=Verdict.PROMOTABLE, headline=headline, details=(advice,))


def _healthy(attempt: Attempt, members: list[AllocOutline]) -> Outcome:
    count = sum(not alloc.client_terminal for alloc in members)
    if attempt.excused:
        text = f"is updated: {count} healthy, not counting {some_names(attempt.excused)}"
    elif count:
        what = "all its allocations are healthy" if count != 1 else "its allocation is healthy"
        text = f"is up: {count} running, {what}"
    else:
        text = (
            "is up: none running, all have completed" if members else "is up: no allocations were requested"
        )
    return Outcome(verdict=Verdict.HEALTHY, headline=f'Job "{attempt.job.id}" {text}')


def _failure(attempt: Attempt, tally: Tally) -> Outcome | None:
    """Of a group that no deployment watches."""
    if tally.failed:
        return _unhealthy(attempt, tally.failed[0])
    if tally.is_done or tally.waits_for or tally.group.once or attempt.is_being_evaluated:
        return None
    limit_ns = (tally.group.update or attempt.job.update or UpdateStrategy()).healthy_deadline_ns
    if not attempt.deadlines.has_passed(_last_progress_ns(attempt, [tally]) + limit_ns + GRACE_NS):
        return None
    return _late(attempt, tally, span(limit_ns / NS_PER_S))


def _unhealthy(attempt: Attempt, outline: AllocOutline) -> Outcome:
    alloc, id_ = attempt.whole(outline), outline.id[:8]
    cause = f'allocation "{id_}" of group "{alloc.task_group}" {ailment(alloc)}'
    then = " It will be rescheduled after a delay." if alloc.followup_eval_id else ""
    hint = f"`encamp alloc status {id_}` and `encamp alloc logs -stderr {id_}` show more."
    return Outcome(
        verdict=Verdict.UNHEALTHY,
        headline=f'Job "{attempt.job.id}": {cause}.{then}',
        details=(*last_words(alloc), hint, attempt.logs_hint),
        cause=cause,
    )


def _late(attempt: Attempt, tally: Tally, limit: str) -> Outcome:
    name = tally.group.name
    reasons = list(tally.unavailable.items())[:_NAMED_MAX]
    details = [f"Allocation {id_[:8]} is not available: {reason}" for id_, reason in reasons]
    healthy_ids = {alloc.id for alloc in tally.proven} - tally.unavailable.keys()
    for outline in [alloc for alloc in tally.members if alloc.id not in healthy_ids][:_NAMED_MAX]:
        alloc = attempt.whole(outline)
        if not alloc.all_run or any(task.restarts for task in alloc.task_states.values()):
            details += last_words(alloc)
    if len(tally.proven) >= tally.wanted:
        verdict = Verdict.UNHEALTHY
        missing = many(len(tally.unavailable), "unavailable instance")
        cause = f'group "{name}" has {missing} after its healthy_deadline of {limit}'
    else:
        verdict = Verdict.TIMED_OUT
        cause = (
            f'group "{name}" has {tally.healthy} of {tally.wanted} healthy, and no more became healthy within its '
            f"healthy_deadline of {limit}"
        )
    headline = f'Job "{attempt.job.id}": {cause}'
    return Outcome(verdict=verdict, headline=headline, details=(*details, attempt.logs_hint), cause=cause)


def _last_progress_ns(attempt: Attempt, groups: list[Tally]) -> int:
    """The latest of: the submission, the deployment's last step, a first placement, and a report of health."""
    times_ns = [attempt.job.submit_time_ns]
    if attempt.submission is not None:
        times_ns.append(attempt.submission.modify_time_ns)
    if attempt.deployment is not None:
        times_ns.append(attempt.deployment.modify_time_ns)
    for alloc in (alloc for tally in groups for alloc in tally.members):
        if alloc.predecessor_stop is None or alloc.predecessor_stop.reason is not StopReason.RESCHEDULE:
            times_ns.append(alloc.create_time_ns)
        if alloc.deployment_status is not None and alloc.deployment_status.healthy:
            times_ns.append(alloc.deployment_status.timestamp_ns)
    return max(times_ns)


def _with_routes(attempt: Attempt, good: Outcome, routes: Sequence[RouteStatus], since_ns: int) -> Outcome:
    """`since_ns`: since when the instances are as they should be."""
    if good.verdict is Verdict.HEALTHY and _is_handing_over(attempt, since_ns):
        return under_way(attempt)
    is_pending = any(route.status == "pending" for route in routes)
    if is_pending and not attempt.deadlines.has_passed(since_ns + _ROUTES_NS):
        attempt.deadlines.check_again_in(_RECHECK_NS)
        return under_way(attempt)
    warnings = tuple(_route_warnings(routes))
    unusable = ", ".join(route.id for route in routes if route.needs_operator)
    if not unusable:
        return replace(good, warnings=warnings)
    cause = f"clients cannot use {unusable} yet"
    headline = f'Job "{attempt.job.id}" runs, but {cause}; the warnings say what to do'
    return replace(good, verdict=Verdict.UNREACHABLE, headline=headline, cause=cause, warnings=warnings)


def _is_handing_over(attempt: Attempt, since_ns: int) -> bool:
    """Whether a route may still lead to an instance beside which a new one was started."""
    if not attempt.job.claims or attempt.deadlines.has_passed(since_ns + _HANDOVER_NS + _INGRESS_LAG_NS):
        return False
    new = (alloc for alloc in attempt.allocs if alloc.create_index >= attempt.first_index)
    old_ids = [alloc.overlaps for alloc in new if alloc.overlaps]
    return any(
        not (old.terminal and attempt.deadlines.has_passed(old.modify_time_ns + _INGRESS_LAG_NS))
        for old in filter(None, attempt.state.allocs_by_id(old_ids))
    )


def _route_warnings(routes: Sequence[RouteStatus]) -> Iterator[str]:
    for route in routes:
        yield from (f"route {route.id}: {problem}" for problem in route.problems)
        if route.in_maintenance:
            yield f"route {route.id} shows a page until `encamp maintenance off {shlex.quote(route.job_id)}`"
        if route.status == "pending" and not route.problems:
            yield f"route {route.id}: it is not ready yet; see `encamp route list`"


def _still_failing(attempt: Attempt, groups: list[Tally]) -> Iterator[str]:
    for tally in groups:
        if tally.group.name in attempt.excused and not tally.is_done:
            advice = f"`encamp job why {attempt.quoted_id}` says why"
            yield f"{tally.group.name} is still failing, as before this change; {advice}"
