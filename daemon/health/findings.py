"""The rules of `encamp cluster status` and of alerts: from facts about a cluster to findings with advice. Pure."""

import shlex
from collections import Counter
from collections.abc import Callable
from datetime import UTC

from daemon.api.diagnosis import HostNote
from daemon.api.node_list import NodeStub
from daemon.health import storage_rules
from daemon.health.facts import (
    AGENT_LOG,
    DAY_NS,
    LEVELS,
    LISTED_MAX,
    Facts,
    Found,
    Level,
)
from daemon.health.private_network import pairs_of, troubled
from daemon.model.base import NS_PER_S, Wire
from daemon.model.levels import OLDEST_VERSION, TOO_OLD_ADVICE
from daemon.model.monitoring.crashes import Crashes
from daemon.model.networking.private_network import PairState
from daemon.model.scheduling.rebalance import REPAIR_ADVICE
from daemon.model.server import ServerHealth, is_too_old
from daemon.model.wording import iso, many, some_names, span

THIS_MACHINE = "this machine"
_SKEW_S = 5.0
_NODES_MAX = 5
_SEE_PAIRS = "`encamp cluster network status` shows the pairs, and the remedies."


class Finding(Wire, frozen=True, kw_only=True):
    """One result of a check."""

    check: str
    level: Level
    text: str
    advice: str


def findings(facts: Facts) -> list[Finding]:
    """Each check's problems or, if it has none, its summary."""
    found = []
    for check in _RULES:
        rows = _checked(facts, check)
        has_problem = any(each.level in LEVELS[2:] for each in rows)
        found += [each for each in rows if each.level != "ok" or not has_problem]
    return found


def problems(facts: Facts, check: str) -> list[Finding]:
    """The warnings and critical findings of one check."""
    return [each for each in _checked(facts, check) if each.level in LEVELS[2:]]


def _checked(facts: Facts, check: str) -> list[Finding]:
    return [
        Finding(check=check, level=level, text=text, advice=advice)
        for level, text, advice in _RULES[check](facts)
    ]


def _quorum(facts: Facts) -> Found:
    if not facts.has_leader:
        yield (
            "critical",
            "there is no leader, so nothing can change; running tasks continue",
            _for_leader(facts),
        )
        return
    voters = [each for each in facts.servers if each.voter]
    healthy = sum(each.healthy for each in voters)
    tolerance = max(0, healthy - len(voters) // 2 - 1)
    text = f"{healthy} of {many(len(voters), 'voter')} healthy; the cluster survives {many(tolerance, 'more failure')}"
    if len(facts.servers) < 3:
        yield (
            "note" if len(facts.servers) == 1 else "warning",
            text,
            "Three servers survive the loss of one: `encamp cluster token -role server`.",
        )
    else:
        yield "ok" if tolerance and healthy == len(voters) else "note", text, ""
    for each in facts.servers:
        if not each.healthy:
            what = (
                "responds slowly, or lags behind the leader" if each.status == "alive" else "does not respond"
            )
            yield (
                "warning",
                f"the server {each.name} {what}",
                f"See {AGENT_LOG}. If it is gone for good, run `encamp cluster remove {each.id[:8]}`, and "
                f"add another.",
            )
        elif not each.voter:
            yield (
                "note",
                f"the server {each.name} is not a voter yet",
                "New servers become voters one at a time, within a minute.",
            )


def _for_leader(facts: Facts) -> str:
    """A recovery abandons the other servers, and cures no error that they all have."""
    servers = (each for each in facts.agents if each.is_server)
    if failing := [each.name for each in servers if each.said.log_problem or each.keeps_crashing]:
        return f"See the errors of {some_names(failing)} below."
    if facts.local_crashes.looping_for_ns(facts.now_ns):
        return f"See the error of {THIS_MACHINE} below, and run `encamp cluster status` on the other servers."
    names = some_names([each.name or each.raft_address for each in facts.servers])
    return (
        f"Start a majority of the servers ({names}). If one keeps exiting, `encamp cluster status` on its machine "
        f"says why. If their disks are lost, run `encamp operator recover` on a survivor."
    )


def _nodes(facts: Facts) -> Found:
    ready = [each for each in facts.nodes if each.status == "ready"]
    if facts.has_leader:
        yield (
            "ok" if ready else "note",
            f"{many(len(ready), 'node')} ready",
            "" if ready else "`encamp cluster token` adds some.",
        )
    yield from _lost_nodes(facts)
    if names := [each.name for each in ready if each.quarantine]:
        yield (
            "warning",
            f"quarantined: {some_names(names)}",
            f"`encamp node status {shlex.quote(names[0])}` says why.",
        )
    if names := [each.name for each in ready if each.scheduling_eligibility != "eligible"]:
        yield (
            "note",
            f"accepting no new allocations: {some_names(names)}",
            "`encamp node eligibility -enable NODE` changes that.",
        )
    for name, why in facts.silent.items():
        yield "warning", f"{name} could not be examined: {why}", f"See {AGENT_LOG}."
    if facts.skipped:
        yield (
            "note",
            f"the clocks and free space of {many(facts.skipped, 'node')} were not checked",
            "-all checks every node.",
        )


def _lost_nodes(facts: Facts) -> Found:
    down = {each.id: each.name for each in facts.nodes if each.status in ("down", "disconnected")}
    missed = down
    if facts.alerts is not None:
        missed = {
            each.node_id: each.machine
            for each in facts.alerts
            if each.id.endswith(f"/down/{each.node_id[:8]}")
        }
    if names := [f"{name} ({id_[:8]})" for id_, name in missed.items()]:
        advice = f"See {AGENT_LOG}. `encamp alerts dismiss NODE` ends this for a node that is gone for good."
        yield "warning", f"down: {some_names(names)}", advice
    if names := [name for id_, name in down.items() if id_ not in missed]:
        yield (
            "note",
            f"down after a drain, or dismissed: {some_names(names)}",
            "`encamp cluster remove NAME` retires one for good.",
        )


def _agents(facts: Facts) -> Found:
    for each in facts.agents:
        if each.said.log_problem:
            yield "critical", f"on {each.name}, {each.said.log_problem}", f"See {AGENT_LOG}."
        if each.said.discarded_entry:
            yield (
                "warning",
                f"{each.name} has discarded a write, because {each.said.discarded_entry}",
                f"This is a bug in encamp. Please report it with the traceback in {AGENT_LOG}.",
            )
        for loop, error in each.said.failing_loops.items():
            yield "warning", f"on {each.name}, {loop} keeps failing: {error}", f"See {AGENT_LOG}."


def _crashes(facts: Facts) -> Found:
    records = [(each.name, each.said.crashes, each.said.wall_ns) for each in facts.agents]
    for machine, crashes, now_ns in (*records, (THIS_MACHINE, facts.local_crashes, facts.now_ns)):
        if finding := crash_finding(machine, crashes, now_ns):
            yield finding.level, finding.text, finding.advice
    # the leader may have reached an agent that is down again
    examined = {each.name for each in facts.agents}
    for alert in facts.alerts or ():
        if alert.is_crash_loop and alert.machine not in examined:
            yield "critical", alert.summary, alert.details[-1]


def crash_finding(machine: str, crashes: Crashes, now_ns: int) -> Finding | None:
    """About an agent that keeps restarting. `now_ns`: by its clock."""
    if not crashes.looping_for_ns(now_ns):
        return None
    first, last = (iso(crashes.times_ns[index], UTC) for index in (0, -1))
    return Finding(
        check="Crashes",
        level="critical",
        text=f"the agent of {machine} keeps restarting: {crashes.last_error}",
        advice=f"It has crashed {len(crashes.times_ns)} times from {first} to {last}. See {AGENT_LOG}.",
    )


def _hosts(facts: Facts) -> Found:
    names: dict[HostNote, set[str]] = {}
    for each in facts.agents:
        for note in each.said.host_notes:
            names.setdefault(note, set()).add(each.name)
    # those with commands first, because each machine may have a note about its own address
    notes = sorted(names, key=lambda note: not note.commands)
    for note in notes[:LISTED_MAX]:
        yield "note", f"on {some_names(list(names[note]))}, {note.text}", note.remedy
    if others := {name for note in notes[LISTED_MAX:] for name in names[note]}:
        yield (
            "note",
            f"there are further notes about {some_names(list(others))}",
            "`encamp help hosts` explains them.",
        )


def _versions(facts: Facts) -> Found:
    names: dict[str, set[str]] = {}
    for name, version in [(each.name, each.version) for each in facts.servers if each.version] + [
        (each.name, each.version) for each in facts.nodes if each.status == "ready"
    ]:
        names.setdefault(version or "unknown", set()).add(name)
    agents: list[ServerHealth | NodeStub] = [*facts.servers, *facts.nodes]
    if refused := {each.name for each in agents if is_too_old(each.version)}:
        text = f"too old, and refused until upgraded: {some_names(list(refused))}"
        yield "warning", text, f"For versions before {OLDEST_VERSION}: {TOO_OLD_ADVICE}."
    elif len(names) == 1:
        yield "ok", f"all agents run {next(iter(names))}", ""
    elif names:
        yield (
            "warning",
            "; ".join(f"{version} on {some_names(list(each))}" for version, each in sorted(names.items())),
            "Finish the upgrade: the servers first, one at a time, then the nodes.",
        )


def _clocks(facts: Facts) -> Found:
    if not facts.agents:
        return
    yield "ok", f"within {_SKEW_S:g} s of each other", ""
    reference = facts.reference_clock or facts.agents[0].name
    reference_s = 0.0 if facts.reference_clock else facts.agents[0].ahead_s
    for each in facts.agents:
        if abs(ahead_s := each.ahead_s - reference_s) > _SKEW_S:
            way = "ahead of" if ahead_s > 0 else "behind"
            yield (
                "warning",
                f"{each.name} is {span(abs(ahead_s))} {way} {reference}",
                "Run `timedatectl set-ntp true` on both.",
            )


def _ports(facts: Facts) -> Found:
    if (count := sum(each.is_server for each in facts.agents)) > 1:
        yield "ok", f"{count} servers reach each other's TCP ports", ""
    for each in facts.agents:
        for address, why in each.said.unreachable.items():
            yield (
                "warning",
                f"{each.name} cannot connect to {address}: {why}",
                "Open this port between the servers.",
            )
    for server in facts.servers:
        if server.healthy and server.gossip in ("suspect", "failed"):
            yield (
                "warning",
                f"gossip does not reach {server.name}",
                "Open its gossip port (4648) for UDP and TCP.",
            )


def _certificates(facts: Facts) -> Found:
    left = [
        (each, each.said.certificate_expires_ns - each.said.wall_ns)
        for each in facts.agents
        if each.said.certificate_expires_ns
    ]
    if left:
        how = (
            ", and renewed automatically"
            if all(each.said.certificate_is_automatic for each, _ in left)
            else ""
        )
        yield "ok", f"valid for {span(max(0, min(ns for _, ns in left)) / NS_PER_S)} or more{how}", ""
    for each, left_ns in left:
        advice = (
            f"See {AGENT_LOG}."
            if each.said.certificate_is_automatic
            else "Replace it and reload the agent, or use `tls { auto = true }`."
        )
        if left_ns <= 0:
            yield "critical", f"the certificate of {each.name} has expired", advice
        elif left_ns < 14 * DAY_NS and not each.said.certificate_is_automatic:
            yield "warning", f"the certificate of {each.name} expires in {span(left_ns / NS_PER_S)}", advice
    for each in facts.agents:
        if each.said.http_problem:
            yield "warning", f"{each.name}: {each.said.http_problem}", f"See {AGENT_LOG}."
    if 0 < facts.ca_expires_ns < facts.now_ns + 180 * DAY_NS:
        yield (
            "warning",
            f"the cluster's CA is valid only until {iso(facts.ca_expires_ns, UTC)}",
            "Run `encamp cluster ca -rotate`, and distribute the new one.",
        )


def _settings(facts: Facts) -> Found:
    servers = [each for each in facts.agents if each.is_server]
    for each in servers[1:]:
        ours, theirs = servers[0].said.settings, each.said.settings
        keys = [
            key
            for key in ours.keys() | theirs.keys()
            if ours.get(key) != theirs.get(key) and key not in _MAY_DIFFER
        ]
        if keys:
            yield (
                "warning",
                f"{each.name} and {servers[0].name} differ in {some_names(keys)}",
                "Give all servers the same values, and restart them one at a time.",
            )
    if shared := [
        name for name, count in Counter(each.name for each in facts.servers).items() if name and count > 1
    ]:
        yield "note", f"several servers are named {some_names(shared)}", "Give each its own `name`."
    if servers and "acl.enabled" not in servers[0].said.settings:
        yield "note", "ACLs are off", "`encamp help acls` shows how to turn them on."
    elif servers:
        yield "ok", "ACLs are on, and the servers agree", ""


def _drivers(facts: Facts) -> Found:
    ready = [each for each in facts.nodes if each.status == "ready"]
    healthy = Counter(name for each in ready for name, driver in each.drivers.items() if driver.healthy)
    if healthy:
        yield (
            "ok",
            ", ".join(f"{name} on {many(count, 'node')}" for name, count in sorted(healthy.items())),
            "",
        )
    broken: dict[str, list[NodeStub]] = {}
    for each in ready:
        for name, driver in each.drivers.items():
            if driver.detected and not driver.healthy:
                broken.setdefault(name, []).append(each)
    for name, nodes in sorted(broken.items()):
        why = nodes[0].drivers[name].health_description
        yield (
            "warning",
            f"{name} is unhealthy on {some_names([each.name for each in nodes])}: {why}",
            f"See `encamp node status -verbose {nodes[0].id[:8]}`. "
            f"`encamp node drain -enable {nodes[0].id[:8]}` moves what still runs there.",
        )
    if names := [each.name for each in ready if not any(driver.detected for driver in each.drivers.values())]:
        yield (
            "warning",
            f"no driver can run tasks on {some_names(names)}",
            "Install Docker or runc there, or enable raw_exec.",
        )


def _networks(facts: Facts) -> Found:
    concerned = [node for node in facts.nodes if node.network_problem and node.status == "ready"]
    private = [node for node in concerned if node.is_network_problem_private]
    for node in private[:_NODES_MAX]:
        yield (
            "warning",
            f"node {node.name}: {node.network_problem}",
            f"`encamp cluster network status {shlex.quote(node.name)}` shows its pairs, and the remedy.",
        )
    if others := [node.name for node in private[_NODES_MAX:]]:
        yield "warning", f"the private network also has problems on {some_names(others)}", _SEE_PAIRS
    for node in concerned:
        if not node.is_network_problem_private:
            yield (
                "warning",
                f"the network of the tasks on {node.name} does not work: {node.network_problem}",
                f"See {AGENT_LOG}. `encamp node drain -enable {shlex.quote(node.name)}` moves its tasks away.",
            )


def _private_network(facts: Facts) -> Found:
    """Only notes: a pair that carries work is a warning of its nodes, and a node may be left out on purpose."""
    status = facts.private_network
    if status is None or not status.is_enabled:
        return
    pairs = pairs_of(status.nodes)
    connected = sum(pair.state is PairState.CONNECTED for pair in pairs)
    text = f"{connected} of {many(len(pairs), 'pair')} connected in the private network"
    if connected == len(pairs):
        yield "ok", text, ""
    else:
        yield "note", text, _SEE_PAIRS
    names: dict[str, list[str]] = {}
    for node in troubled(status.nodes):
        if not node.subnet:
            names.setdefault(node.problem or "it has not joined yet", []).append(node.name)
    for problem in list(names)[:LISTED_MAX]:
        yield (
            "note",
            f"not in the private network: {some_names(names[problem])}: {problem}",
            "Such a node gets no groups of that network. It joins as soon as it can.",
        )


def _routes(facts: Facts) -> Found:
    alerts = {each.id for each in facts.alerts or ()}
    # a job that was scaled to 0, or whose only instance is being replaced, leaves its route empty without an alert
    empty = {
        each.id
        for each in facts.routes
        if facts.alerts is not None and not (each.instances or each.redirect_to) and len(each.problems) == 1
        if f"route/{each.id}/unavailable" not in alerts
    }
    if broken := [each.id for each in facts.routes if each.problems and each.id not in empty]:
        yield (
            "warning",
            f"problems with {some_names(broken)}",
            f"`encamp route status {broken[0]}` explains them.",
        )
    elif pending := [each.id for each in facts.routes if each.status == "pending" or each.id in empty]:
        yield "note", f"not ready: {some_names(pending)}", f"See `encamp route status {pending[0]}`."
    elif facts.routes:
        yield "ok", f"{many(len(facts.routes), 'route')} without a problem", ""
    if len(facts.ingress_nodes) == 1 and sum(node.status == "ready" for node in facts.nodes) > 1:
        yield (
            "note",
            f"only {facts.ingress_nodes[0]} serves routes, so they are down whenever it is",
            "On other nodes, set `client { ingress { enabled = true } }` and restart the agent. Then run "
            "`encamp ingress approve NODE`, and add them to DNS.",
        )


def _namespaces(facts: Facts) -> Found:
    if jobs := {job for agent in facts.agents for job in agent.said.exempt_jobs}:
        yield (
            "warning",
            f"older than some limits of their restricted namespaces, and exempt from them: {some_names(list(jobs))}",
            "Submit each job again with any change, such as a new key in `meta`. All limits then apply.",
        )


def _notifiers(facts: Facts) -> Found:
    if facts.notifiers:
        yield "ok", f"alerts are sent to {some_names(list(facts.notifiers))}", ""
    elif facts.notifiers is not None:
        yield "note", "nobody is notified of failures", "`encamp help alerts` shows how to add a notifier."
    for name, problem in (facts.notifiers or {}).items():
        if problem:
            advice = f"Check its URL and its receiver, then run `encamp notifier test {name}`."
            yield "warning", f"notifier {name} is failing: {problem}", advice


def _alerts(facts: Facts) -> Found:
    """The other checks judge the cluster's own failures, and those of jobs do not change the exit code."""
    if facts.alerts:
        critical = sum(each.critical for each in facts.alerts)
        text = f"{many(critical, 'critical alert')}, and {many(len(facts.alerts) - critical, 'warning')}"
        yield "note", text, "`encamp alerts` lists them."
    elif facts.alerts is not None:
        yield "ok", "no alerts", ""


def _spreads(facts: Facts) -> Found:
    if facts.spreads.groups:
        yield "note", f"the spread of {some_names(facts.spreads.groups)} is not met", REPAIR_ADVICE
    if facts.spreads.is_partial:
        yield (
            "note",
            "there are too many spreads to check them all",
            "`encamp job why JOB` checks those of one job.",
        )


_MAY_DIFFER = ("server.retry_join_wan", "http.hosts", "http.networks", "http.origins", "tls.auto_ttl")
_RULES: dict[str, Callable[[Facts], Found]] = {
    "Quorum": _quorum,
    "Nodes": _nodes,
    "Crashes": _crashes,
    "Agents": _agents,
    "Hosts": _hosts,
    "Versions": _versions,
    "Clocks": _clocks,
    "Ports": _ports,
    "Disks": storage_rules.disks,
    "Volumes": storage_rules.unavailable_volumes,
    "Certificates": _certificates,
    "Settings": _settings,
    "Backups": storage_rules.state_backups,
    "Uploads": storage_rules.uploads,
    "Drivers": _drivers,
    "Networks": _networks,
    "Tunnels": _private_network,
    "Routes": _routes,
    "Spreads": _spreads,
    "Namespaces": _namespaces,
    "Notifiers": _notifiers,
    "Alerts": _alerts,
}
