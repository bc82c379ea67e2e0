"""`order = "start-first"`: an allocation keeps running until its replacement is healthy. Pure.

Theory: the replacement names the old allocation in `overlaps`. The other steps of a pass see only one of the two. That
is usually the replacement, so it is counted, rescheduled and updated like any allocation, and whatever replaces it
overlaps the same old one. If the replacement is given up, they see the old allocation again, which has not changed.
`start_ahead` makes such pairs under either order. They are optional, so they need no room that the order does not.
"""

from itertools import islice

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.policies import START_FIRST
from daemon.model.releases.start_order import starts_ahead
from daemon.model.scheduling.disruption import Availability, Disruption
from daemon.model.scheduling.stops import StopReason
from daemon.scheduler.reconcile.decision import Replace, Stop
from daemon.scheduler.reconcile.facts import GroupFacts


def resolve(at: GroupFacts, allocs: list[Allocation]) -> tuple[list[Allocation], dict[str, Allocation]]:
    """Stop one of each pair that is decided. Returns what the pass sees, and replacement id -> waiting allocation."""
    started = [each for each in allocs if each.overlaps and not each.server_terminal]
    if not started:
        return allocs, {}
    wanted = {each.id: each for each in allocs if not each.server_terminal}
    hidden, waiting = set(), {}
    for new in started:
        if (old := wanted.get(new.overlaps)) is None:
            continue
        must_stop = _must_stop(at, old)
        if not must_stop and _is_given_up(at, old, new):
            at.decision.stops.append(Stop(new, StopReason.OVERLAP_GIVEN_UP))
            hidden.add(new.id)
            continue
        hidden.add(old.id)
        if must_stop or _has_taken_over(at, old, new) or new.client_status == ClientStatus.COMPLETE:
            asked = old.desired_transition
            why = (
                StopReason.MIGRATION
                if asked.migrate
                else StopReason.REBALANCE
                if asked.to_node
                else StopReason.UPDATE
            )
            at.decision.stops.append(Stop(old, why, next_allocation=new.id))
        else:
            waiting[new.id] = old
    return [each for each in allocs if each.id not in hidden], waiting


def _has_taken_over(at: GroupFacts, old: Allocation, new: Allocation) -> bool:
    """The replacement was judged healthy and is still available, and the group can do without the old one."""
    if not new.is_healthy:
        return False
    if not at.pacing.is_serving(old):
        return True
    if at.pacing.status(new) is Availability.AVAILABLE and at.pacing.may_end_overlap(old):
        return True
    at.pacing.hold(Disruption.DRAIN if old.is_leaving else Disruption.DEPLOYMENT)
    return False


def _must_stop(at: GroupFacts, old: Allocation) -> bool:
    """It has ended or is lost, a user has stopped it, or the deadline of its drain has passed."""
    node, asked = at.job.nodes.get(old.node_id), old.desired_transition
    if node is None or old.client_terminal or asked.by_user or asked.stops_now:
        return True
    if at.job.on_lost_node(old):
        return not node.held
    return asked.migrate and not (node.draining or node.ready)


def _is_given_up(at: GroupFacts, old: Allocation, new: Allocation) -> bool:
    """The replacement cannot take over, or the reason for it is gone."""
    job, deployment = at.job, at.deployment
    if job.on_lost_node(new) or job.nodes[new.node_id].silent or new.desired_transition.migrate:
        return True
    if new.client_status == ClientStatus.COMPLETE and not at.group.may_complete:
        return True
    if deployment.failed and new.deployment_id == deployment.deployment_id and not deployment.keeps_data:
        return True
    return not old.is_leaving and (job.changed(new) or not job.outdated(old))


def start_first(at: GroupFacts, waiting: dict[str, Allocation]) -> None:
    """Apply the group's `order` to what the pass has decided."""
    decision = at.decision
    # if a replacement exceeds the count, or a canary takes its name, the same goes for the allocation that waits for it
    for stop in list(decision.stops):
        old = waiting.get(stop.alloc.id)
        if old is not None and at.pacing.may_retire(old):
            decision.stops.append(Stop(old, stop.reason))
    for requests in (decision.destructive, decision.spare, decision.replacements):
        requests[:] = [_ordered(at, each, waiting) for each in requests]


def ahead(at: GroupFacts, outdated: list[Allocation]) -> list[Replace]:
    """The next updates, if the deployment only waits for the `min_healthy_time` of instances that serve."""
    deployment, rules = at.deployment, at.deployment.strategy
    if rules is None or not rules.start_ahead or not deployment.open or at.decision.placements:
        return []
    unproven = [each for each in at.sets.untainted if deployment.of_active(each) and not each.is_healthy]
    if not unproven or not all(_is_promising(at, each) for each in unproven):
        return []
    count = min(rules.max_parallel, max(0, 2 * rules.max_parallel - len(unproven)))
    chosen = islice((old for old in outdated if _may_be_joined(at, old)), count)
    return [Replace(old.index, old, tied=False, overlaps=old.id, to_node=old.node_id) for old in chosen]


def _is_promising(at: GroupFacts, new: Allocation) -> bool:
    has_crashed = new.condition is not None and new.condition.crash is not None
    return at.pacing.is_serving(new) and not (has_crashed or new.is_unhealthy)


def _may_be_joined(at: GroupFacts, old: Allocation) -> bool:
    """It works, stays where it is, and may run beside the new version."""
    version = at.job.versions.get(old.job_version)
    replaced = version.group(old.task_group) if version is not None else None
    if replaced is None or not starts_ahead(at.group, replaced):
        return False
    return at.pacing.status(old) is Availability.AVAILABLE and not old.is_leaving


def _ordered(at: GroupFacts, request: Replace, waiting: dict[str, Allocation]) -> Replace:
    old = request.previous
    if old.id in waiting:
        return replace(request, overlaps=old.overlaps)
    moves_first = at.group.migrate is not None and at.group.migrate.order == START_FIRST
    starts_first = at.pacing.starts_first if request.reason is StopReason.UPDATE else moves_first
    if not starts_first or not request.tied:
        return request
    # one that is unhealthy in a retried deployment serves nobody
    if old.client_status != ClientStatus.RUNNING or _must_stop(at, old) or at.job.begins_anew(old):
        return request
    # a pair that waits for the budget may occupy the room that this replacement would need
    if waiting and at.decision.budget_wait and at.pacing.status(old) is Availability.FAILING:
        return request
    return replace(request, tied=False, overlaps=old.id)
