"""Apply: reports of nodes about allocations, requests to move or replace them, evaluations and services. Pure.

Theory: a node may change only the client status, its description, task states, condition, health and network status.
The status of an allocation that has ended does not change any more, and health counts only for the deployment that it
was judged for.
Reports of a node that is down or disconnected are dropped: a report that was on its way when the servers gave the node
up must not bring back what has been replaced.
"""

from msgspec.structs import replace

from daemon.model.alloc import Allocation, AllocHealth, DesiredTransition
from daemon.model.enums import ClientStatus, EvalStatus
from daemon.model.errors import NotFound
from daemon.model.networking.service import Health, ServiceInstance
from daemon.model.scheduling.stops import StopReason
from daemon.state import since
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.kept_work import keep_if_superseded
from daemon.state.apply.stops import group_of
from daemon.state.commands import AllocClientUpdate, AllocTransition, ClientUpdate, EvalsUpsert
from daemon.state.commands.allocs import AllocsProbed, ServiceDelete
from daemon.state.databases import Databases


@applies(AllocClientUpdate)
def apply_client_update(draft: Draft, command: AllocClientUpdate) -> None:
    """Store a node's reports. Those about unknown or foreign allocations, or that go back, are dropped."""
    node = draft.tables.nodes.get(command.node_id)
    if node is None or node.is_absent:
        reason = (
            "the node is unknown"
            if node is None
            else f"the node is {node.status if node.lost else 'restarting'}"
        )
        for update in command.updates:
            draft.drop(update.alloc_id, f"{reason}; it must register or come back first")
        return
    draft.tables.allocs.look_up([update.alloc_id for update in command.updates])
    taken = not command.updates
    for update in command.updates:
        before = draft.tables.allocs.bare(update.alloc_id)
        reason = _refusal(before, command.node_id, update)
        if before is None or reason:
            draft.drop(update.alloc_id, reason)
            continue
        taken = True
        after = _updated(draft, before, update)
        if _restarts_without_http_check(draft, before, after):
            after = replace(after, awaits_probe=True, alloc_modify_index=draft.index)
        if before.client_status == ClientStatus.UNKNOWN and before.followup_eval_id:
            _cancel_wait(draft, before)
            after = replace(after, followup_eval_id="")
        draft.put_alloc(before, after, update.task_states)
        if after.client_status is ClientStatus.COMPLETE and not before.client_terminal:
            keep_if_superseded(draft, after)
        if update.services is not None and not after.client_terminal and not _was_withdrawn(draft, after):
            services = Databases(draft.tables).with_role(after, update.services)
            draft.put_services(after.id, _with_pass_times(draft, after.id, services))
    if taken:
        draft.put_evals(command.evaluations)


def _restarts_without_http_check(draft: Draft, before: Allocation, after: Allocation) -> bool:
    """Whether its node has just begun to restart it in place, and only a probe can show when it serves again."""
    if after.condition is None or after.condition.stop is None or after.terminal:
        return False
    if before.condition is not None and before.condition.stop == after.condition.stop:
        return False
    group = group_of(draft, after)
    return group is not None and group.needs_first_response


def _was_withdrawn(draft: Draft, alloc: Allocation) -> bool:
    """Whether it was stopped while its node was away, which may report it before it has heard of that."""
    was_away = alloc.away_since_ns or alloc.stop_reason is StopReason.VOLUME
    if not (was_away and alloc.server_terminal) or draft.tables.feature_level < since.SUSPECTS:
        return False
    return alloc.id not in draft.tables.services.rows


def _with_pass_times(
    draft: Draft, alloc_id: str, reported: tuple[ServiceInstance, ...]
) -> tuple[ServiceInstance, ...]:
    if draft.tables.feature_level < since.BUDGET:
        return reported
    stored = {service.id: service for service in draft.tables.services.of_alloc(alloc_id)}
    return tuple(
        replace(service, pass_time_ns=_pass_time_ns(stored.get(service.id), service.status, draft.time_ns))
        for service in reported
    )


def _pass_time_ns(before: ServiceInstance | None, status: Health, now_ns: int) -> int:
    was_passing = before is not None and before.status in (Health.PASSING, Health.UNCHECKED)
    if status is Health.PASSING and not was_passing:
        return now_ns
    # checks are pending again when their task restarts
    if before is None or status is Health.PENDING:
        return 0
    return before.pass_time_ns


def _cancel_wait(draft: Draft, back: Allocation) -> None:
    """The allocation is back in time: cancel the evaluation at the end of its wait, unless another one needs it."""
    tables = draft.tables
    waiting = tables.evals.get(back.followup_eval_id)
    if waiting is None or waiting.status != EvalStatus.PENDING:
        return
    for other in tables.allocs.by_job((back.namespace, back.job_id)):
        if other.id != back.id and other.followup_eval_id == waiting.id and not other.terminal:
            return
    draft.put_eval(
        replace(
            waiting,
            status=EvalStatus.CANCELED,
            status_description="the allocations that it waited for are back",
            modify_time_ns=draft.time_ns,
        )
    )


@applies(AllocTransition)
def apply_transition(draft: Draft, command: AllocTransition) -> None:
    """Store what is requested for allocations; the evaluations make the scheduler act on it."""
    for alloc_id, asked in command.transitions.items():
        before = draft.tables.allocs.bare(alloc_id)
        if before is None:
            draft.drop(alloc_id, "there is no such allocation")
            continue
        is_stopping = before.server_terminal and not before.client_terminal
        # no plan will follow that tells its node
        tells_node = (
            asked.no_shutdown_delay and is_stopping and draft.tables.feature_level >= since.GRACEFUL_PURGES
        )
        transition = _merged(before.desired_transition, asked)
        draft.change_alloc(before, desired_transition=transition, tells_node=tells_node)
    draft.put_evals(command.evaluations)


def _refusal(before: Allocation | None, node_id: str, update: ClientUpdate) -> str:
    if before is None:
        return "there is no such allocation"
    if before.node_id != node_id:
        return f"it belongs to node {before.node_id}"
    if update.client_status in (ClientStatus.LOST, ClientStatus.UNKNOWN):
        return f"a node may not report {update.client_status}"
    ended = before.client_status in (ClientStatus.COMPLETE, ClientStatus.FAILED)
    if ended and update.client_status != before.client_status:
        return f"it is already {before.client_status}"
    return ""


def _updated(draft: Draft, before: Allocation, update: ClientUpdate) -> Allocation:
    health = before.deployment_status
    mine = update.deployment_id is None or update.deployment_id == before.deployment_id
    if update.health is not None and mine:
        canary = health.canary if health else False
        health = AllocHealth(
            healthy=update.health.healthy,
            timestamp_ns=update.health.timestamp_ns or draft.time_ns,
            canary=canary,
            modify_index=draft.index,
        )
    # a lost allocation stays lost: another allocation has its name now.
    lost = before.client_status == ClientStatus.LOST
    return replace(
        before,
        client_status=before.client_status if lost else update.client_status,
        client_description=before.client_description if lost else update.client_description,
        condition=update.condition,
        deployment_status=health,
        network_status=update.network_status or before.network_status,
        modify_index=draft.index,
        modify_time_ns=draft.time_ns,
    )


def _merged(stored: DesiredTransition, asked: DesiredTransition) -> DesiredTransition:
    return DesiredTransition(
        to_node=stored.to_node,
        by_user=stored.by_user or asked.by_user,
        batch_size=asked.batch_size if asked.by_user else stored.batch_size,
        migrate=stored.migrate or asked.migrate,
        stops_now=stored.stops_now or asked.stops_now,
        reschedule=stored.reschedule or asked.reschedule,
        force_reschedule=stored.force_reschedule or asked.force_reschedule,
        no_shutdown_delay=stored.no_shutdown_delay or asked.no_shutdown_delay,
        migrate_disable_placement=stored.migrate_disable_placement or asked.migrate_disable_placement,
    )


@applies(AllocsProbed)
def apply_probed(draft: Draft, command: AllocsProbed) -> None:
    """End the wait of allocations for their first probe, and tell their nodes."""
    for alloc_id in command.alloc_ids:
        before = draft.tables.allocs.bare(alloc_id)
        if before is not None and before.awaits_probe:
            after = replace(
                before, awaits_probe=False, modify_index=draft.index, alloc_modify_index=draft.index
            )
            draft.put_alloc(before, after)
    for row in command.served_pages:
        if draft.tables.jobs.get((row.namespace, row.job_id)) is not None:
            draft.put(draft.tables.served_pages, row)


@applies(EvalsUpsert)
def apply_evals(draft: Draft, command: EvalsUpsert) -> None:
    """Create or replace evaluations; ended ones are not reopened."""
    draft.put_evals(command.evaluations)


@applies(ServiceDelete)
def apply_service_delete(draft: Draft, command: ServiceDelete) -> None:
    """Remove a service's instance by hand. All other changes of instances are reported by nodes."""
    services = draft.tables.services
    named = services.registered(command.namespace, command.name)
    found = next((each for each in named if (each.service_name, each.id) == (command.name, command.id)), None)
    if found is None:
        draft.changes.result = NotFound(
            f"service {command.name!r} has no instance {command.id!r}; `encamp service info {command.name}` lists them"
        )
        return
    rest = [each for each in services.of_alloc(found.alloc_id) if each.id != found.id]
    draft.put_services(found.alloc_id, rest)
