"""Derives the alerts about nodes, servers, volumes and tokens, most of them by the rules of `cluster status`. Pure."""

from collections.abc import Collection, Iterator, Mapping
from datetime import UTC
from typing import Any

from daemon.api.login import AUTH_METHODS
from daemon.api.node_list import node_stub
from daemon.health.crash_loops import FAILURES, PERIOD_MINUTES
from daemon.health.facts import AGENT_LOG, LEVELS, Examined, Facts
from daemon.health.findings import problems
from daemon.model.base import NS_PER_S
from daemon.model.enums import NodeEventKind
from daemon.model.monitoring.alert import Alert, LostNode
from daemon.model.node import VOLUME_PROBLEM, Node
from daemon.model.security.acl import TokenStub
from daemon.model.security.authority import HTTPS
from daemon.model.server import ServerHealth
from daemon.model.storage.backup import BackupRepository
from daemon.model.storage.volume import UNAVAILABLE, DynamicVolume, Role, Step
from daemon.model.wording import iso, span
from daemon.state.state import State
lazy from daemon.server.login.bindings import may_have_issued

_HOUR_NS = 3600 * NS_PER_S
_FLAPPING_NS = PERIOD_MINUTES * 60 * NS_PER_S
#: how long a machine that has left for a reboot may stay away.
_REBOOT_NS = 300 * NS_PER_S
#: a token expires soon in the last quarter of its life, but not earlier than this.
_TOKEN_WARNING_NS = 7 * 24 * _HOUR_NS
#: a token that lives no longer than this is meant to expire, as one for a day's work is.
_SHORT_TOKEN_NS = 24 * _HOUR_NS
#: a drain without a deadline, or one step of a volume operation, is overdue after this time.
_DRAIN_NS, _VOLUME_STEP_NS = _HOUR_NS, 6 * _HOUR_NS


def down_alert_id(name: str, node_id: str) -> str:
    return f"node/{name}/down/{node_id[:8]}"


def volume_alert_id(volume: DynamicVolume) -> str:
    return f"cluster/volume/{volume.namespace}/{volume.name}/{volume.id[:8]}"


def backup_alert_id(volume: DynamicVolume) -> str:
    return f"cluster/backup/{volume.namespace}/{volume.name}"


def of_nodes(state: State, now_ns: int) -> Iterator[Alert]:
    """The alerts about nodes, including lost ones whose records were garbage-collected."""
    for row in lost_nodes(state, now_ns):
        node = state.node(row.id)
        details = [f"See {AGENT_LOG}. If it is gone for good, run `encamp alerts dismiss {row.id[:8]}`."]
        if row.id in state.routes.settings.approved:
            details.insert(
                0, "It is an ingress node, and its address may still get visitors; take it out of DNS."
            )
        yield Alert(
            id=down_alert_id(row.name, row.id),
            summary=f"node {row.name} is {node.status if node is not None else 'down'}",
            critical=True,
            node_id=row.id,
            since_ns=row.since_ns,
            details=tuple(details),
        )
    for node in state.nodes():
        if not node.lost:
            yield from _of_node(node, now_ns)
        if now_ns < node.status_updated_at_ns + _FLAPPING_NS:
            yield from _flapping(state, node, now_ns)


def _flapping(state: State, node: Node, now_ns: int) -> Iterator[Alert]:
    """An event for a node that was lost repeatedly, because each loss may be too short to be reported."""
    missed = (event.timestamp_ns for event in node.events if event.has_kind(NodeEventKind.LOSS))
    times = [time_ns for time_ns in missed if now_ns < time_ns + _FLAPPING_NS]
    if len(times) >= FAILURES and not node.is_drained:
        yield Alert(
            id=f"node/{node.name}/flapping",
            summary=f"node {node.name} was lost {len(times)} times within {PERIOD_MINUTES} minutes",
            status="event",
            event_ns=state.calendar.day_ns(times[-1]),
            node_id=node.id,
            details=(f"See `encamp node status {node.id[:8]}`, and check its network.",),
        )


def lost_nodes(state: State, now_ns: int) -> Iterator[LostNode]:
    """The lost nodes that were neither retired nor dismissed."""
    remembered = state.table("lost_nodes")
    yield from (row for row in remembered.values() if not row.is_dismissed)
    for node in state.nodes():
        if not node.lost or node.is_retired or node.id in remembered:
            continue
        may_be_rebooting = node.is_drained and now_ns < node.status_updated_at_ns + _REBOOT_NS
        if not may_be_rebooting:
            yield LostNode(
                id=node.id, name=node.name, since_ns=state.calendar.day_ns(node.status_updated_at_ns)
            )


def _of_node(node: Node, now_ns: int) -> Iterator[Alert]:
    # the last part of an alert's id -> the check of `cluster status` that describes the problem
    checks = {}
    if node.disk_problem:
        checks["disk"] = "Disks"
    if node.network_problem:
        checks["network"] = "Networks"
    if node.quarantined:
        checks["quarantine"] = "Nodes"
    if any(driver.detected and not driver.healthy for driver in node.drivers.values()):
        checks["driver"] = "Drivers"
    for name, check in checks.items():
        yield from _from_check(
            f"node/{node.name}/{name}", check, Facts(now_ns=0, nodes=[node_stub(node)]), node_id=node.id
        )
    drain = node.drain_strategy
    if drain is not None and not drain.deadline_ns and now_ns > drain.started_at_ns + _DRAIN_NS:
        yield Alert(
            id=f"node/{node.name}/drain",
            summary=f"the drain of node {node.name} has not ended after an hour",
            node_id=node.id,
            details=(f"`encamp node status {node.id[:8]}` shows what is left.",),
        )


def of_notifiers(state: State) -> Iterator[Alert]:
    for row in state.table("notifiers").values():
        yield from _from_check(
            f"cluster/notifier/{row.name}", "Notifiers", Facts(now_ns=0, notifiers={row.name: row.problem})
        )


def of_servers(
    members: Collection[ServerHealth], alive: Collection[str], dead: Collection[str]
) -> Iterator[Alert]:
    """The alerts about servers that are down, slow or unreachable.

    `alive` and `dead` are server names from the gossip pool, which also knows servers that the autopilot has removed.
    """
    names = {member.name for member in members}
    # server -> (its problem, whether that is critical)
    troubled = {name: ("is down", True) for name in sorted(dead) if name not in names}
    for member in members:
        if member.status == "failed" and member.name in alive:
            troubled[member.name] = "is running, but the leader cannot reach it; check the network", True
        elif member.status == "failed":
            troubled[member.name or member.id] = "is down", True
        elif not member.healthy:
            troubled[member.name or member.id] = "responds slowly, or lags behind the leader", False
        elif member.name in dead:
            troubled[member.name] = "is not reached by gossip; open its gossip port for UDP and TCP", False
    for name, (problem, is_critical) in troubled.items():
        yield Alert(
            id=f"cluster/server/{name}",
            summary=f"server {name} {problem}",
            critical=is_critical,
            details=(f"See `encamp cluster status`, and {AGENT_LOG}.",),
        )


def of_quorum(state: State) -> Iterator[Alert]:
    """An event about the latest period without a working leader, during which no alert could be sent."""
    row = state.table("uptime").get("")
    if row is not None and row.outage_end_ns:
        began_ns = row.outage_end_ns - row.outage_ns
        ended_ns = row.outage_end_ns
        yield Alert(
            id="cluster/quorum",
            summary=f"the cluster had no quorum, or could not write, for up to {span(row.outage_ns / NS_PER_S)}",
            status="event",
            critical=True,
            event_ns=ended_ns,
            details=(
                f"No failure was repaired or reported after {iso(began_ns, UTC)}. See `encamp cluster status`.",
            ),
        )


def of_broken_rule(error: Exception) -> Alert:
    return Alert(
        id="cluster/alerts",
        summary=f"some alerts cannot be determined: {type(error).__name__}: {error}"[:500],
        critical=True,
        details=("See the leader's log (`journalctl -u encamp`).",),
    )


def ids_of_agent(name: str) -> dict[str, str]:
    """The ids of the alerts that come from an agent's diagnosis, each with its check of `cluster status`."""
    return {
        f"node/{name}/disk": "Disks",
        f"node/{name}/clock": "Clocks",
        f"node/{name}/agent": "Agents",
        f"node/{name}/restarting": "Crashes",
        f"cluster/ports/{name}": "Ports",
        f"cluster/certificate/{name}": "Certificates",
        f"cluster/snapshot/{name}": "Backups",
        f"cluster/uploads/{name}": "Uploads",
    }


def of_agent(agent: Examined, node_id: str) -> Iterator[Alert]:
    """The alerts that follow from an agent's diagnosis. `agent.ahead_s` is relative to the leader's clock."""
    # without a leader, the rules do not judge the backups of the whole cluster
    facts = Facts(agent.said.wall_ns, has_leader=False, agents=[agent], reference_clock="the leader")
    for id_, check in ids_of_agent(agent.name).items():
        since_ns = _first_crash_ns(agent) if check == "Crashes" else 0
        yield from _from_check(id_, check, facts, node_id=node_id, since_ns=since_ns)


def _first_crash_ns(agent: Examined) -> int:
    """By the leader's clock; 0: it has had none."""
    times_ns = agent.said.crashes.times_ns
    return times_ns[0] - int(agent.ahead_s * NS_PER_S) if times_ns else 0


def of_unresponsive(name: str, node_id: str, why: str) -> Iterator[Alert]:
    """An agent that sends heartbeats, but does not say how it is."""
    return _from_check(f"node/{name}/agent", "Nodes", Facts(now_ns=0, silent={name: why}), node_id=node_id)


def of_volumes(state: State, now_ns: int) -> Iterator[Alert]:
    """The alerts about unusable volumes, and operations that do not end. A lost node has an alert of its own."""
    for volume in state.table("volumes").values():
        if volume.copy_of and volume.role is not Role.FOUND:
            continue
        id_ = volume_alert_id(volume)
        if volume.state == UNAVAILABLE:
            yield from _from_check(
                id_, "Volumes", Facts(now_ns=0, volumes=[volume]), namespace=volume.namespace
            )
            continue
        node = state.node(volume.node_id)
        operation = volume.operation
        problem = node.attributes.get(VOLUME_PROBLEM + volume.host_path, "") if node is not None else ""
        is_working = volume.step not in (None, Step.WAIT)
        if problem:
            summary = f"the volume {volume.name} cannot be written: {problem}"
        elif volume.role is Role.FOUND:
            summary = f"a node has a copy of the volume {volume.copy_of} that the restored state did not know"
        elif operation is not None and is_working and now_ns > operation.modify_time_ns + _VOLUME_STEP_NS:
            summary = f"the {operation.kind} of the volume {volume.name} has not ended after six hours"
        else:
            continue
        advice = f"See `encamp volume status -namespace {volume.namespace} {volume.id[:8]}`."
        yield Alert(
            id=id_, summary=summary, critical=bool(problem), namespace=volume.namespace, details=(advice,)
        )


def of_tokens(state: State, used_ns: Mapping[str, int], day_ns: int) -> Iterator[Alert]:
    """The alerts about tokens that are in use and expire soon. `used_ns`: the last use of each, by accessor."""
    for accessor in sorted(used_ns):
        token = state.acl.tokens.get(accessor)
        if token is None or token.is_expired(day_ns):
            continue
        life_ns = token.expiration_time_ns - token.create_time_ns
        if life_ns <= _SHORT_TOKEN_NS:
            continue
        warning_period_ns = min(life_ns // 4, _TOKEN_WARNING_NS)
        warn_from_ns = token.expiration_time_ns - warning_period_ns
        is_in_use = used_ns[token.accessor_id] > warn_from_ns - 3 * warning_period_ns
        if day_ns < warn_from_ns or not is_in_use:
            continue
        if _is_from_login(state, token):
            continue  # its user can simply log in again
        yield Alert(
            id=f"cluster/token/{token.accessor_id[:8]}",
            summary=f"the token {token.name!r} is in use, and expires at {iso(token.expiration_time_ns, UTC)}",
            since_ns=warn_from_ns,
            details=("Replace it with `encamp acl token create`, and then delete it.",),
        )


def _is_from_login(state: State, token: TokenStub) -> bool:
    return any(may_have_issued(method, token) for method in state.table(AUTH_METHODS.table).values())


def of_schedules(state: State, day_ns: int) -> Iterator[Alert]:
    """Backups that have failed or are overdue, and the expiry of the CA."""
    if (authority := state.table("authorities").get(HTTPS)) is not None:
        facts = Facts(day_ns, ca_expires_ns=authority.signing_root.expires_ns)
        yield from _from_check("cluster/ca", "Certificates", facts)
    rows: dict[tuple[str, str], list[BackupRepository]] = {}
    for row in state.volumes.repositories.values():
        rows.setdefault((row.namespace, row.volume_name), []).append(row)
    of_state = rows.get(("", ""), ())  # backups of the cluster's state have no namespace and no volume name
    for target in state.table("backup_targets").values():
        facts = Facts(day_ns, targets=[target], repositories=of_state)
        yield from _from_check(f"cluster/state-backup/{target.name}", "Backups", facts)
    for volume in state.table("volumes").values():
        if repositories := rows.get((volume.namespace, volume.name)):
            id_ = backup_alert_id(volume)
            facts = Facts(day_ns, volumes=[volume], repositories=repositories)
            yield from _from_check(id_, "Backups", facts, namespace=volume.namespace)


def _from_check(id_: str, check: str, facts: Facts, **fields: Any) -> Iterator[Alert]:
    """The worst problem that one check finds, with the others as details."""
    findings = sorted(problems(facts, check), key=lambda each: -LEVELS.index(each.level))
    if findings:
        worst, *others = findings[:5]
        details = (*(each.text[:500] for each in others), worst.advice)
        yield Alert(
            id=id_, summary=worst.text[:500], critical=worst.level == "critical", details=details, **fields
        )
