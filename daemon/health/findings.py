"""The rules of `encamp cluster status` and of alerts: from facts about a cluster to findings with advice. Pure."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC
from typing import Literal

from daemon.api.diagnosis import Diagnosis, Disk, HostNote
from daemon.api.ingress import RouteStatus
from daemon.api.node_list import NodeStub
from daemon.api.rebalance import UnmetSpreadsResponse
from daemon.jobspec.cron import next_launch_ns
from daemon.model.alert import Alert
from daemon.model.backup import BackupRepository, BackupTarget
from daemon.model.base import NS_PER_S, Wire
from daemon.model.policies import PeriodicConfig
from daemon.model.rebalance import REPAIR_ADVICE
from daemon.model.server import ServerHealth
from daemon.model.snapshots import BackupWriter
from daemon.model.volume import UNAVAILABLE, DynamicVolume
from daemon.model.wording import iso, many, size, span

#: a note is a choice that the operator may have made on purpose.
Level = Literal["ok", "note", "warning", "critical"]
LEVELS: tuple[Level, ...] = ("ok", "note", "warning", "critical")
_Found = Iterator[tuple[Level, str, str]]
_HOUR_NS = 3600 * NS_PER_S
_DAY_NS = 24 * _HOUR_NS
_SKEW_S = 5.0
_LISTED_MAX = 20
AGENT_LOG = "the agent's log there (`journalctl -u encamp`)"


class Finding(Wire, frozen=True, kw_only=True):
    """One result of a check."""

    check: str
    level: Level
    text: str
    advice: str


@dataclass(frozen=True)
class Examined:
    """One agent. `ahead_s`: its clock against that of the command's machine."""

    name: str
    is_server: bool
    said: Diagnosis
    ahead_s: float = 0.0


@dataclass
class Facts:
    """What is known about a cluster, or about a part of it."""

    now_ns: int
    servers: Sequence[ServerHealth] = ()
    has_leader: bool = True
    nodes: Sequence[NodeStub] = ()
    #: the leader first.
    agents: list[Examined] = field(default_factory=list)
    #: name of an agent -> why it could not be examined.
    silent: dict[str, str] = field(default_factory=dict)
    #: ready nodes that were not asked.
    skipped: int = 0
    ca_expires_ns: int = 0
    targets: Sequence[BackupTarget] = ()
    repositories: Sequence[BackupRepository] = ()
    writer: BackupWriter | None = None
    volumes: Sequence[DynamicVolume] = ()
    #: name -> why it fails, or "". None: not known.
    notifiers: dict[str, str] | None = None
    routes: Sequence[RouteStatus] = ()
    spreads: UnmetSpreadsResponse = field(default_factory=UnmetSpreadsResponse)
    #: None: not known.
    alerts: Sequence[Alert] | None = None
    #: whose clock the `ahead_s` of the agents refers to, if they are to be compared with that and not with the first.
    reference_clock: str = ""

    def ago(self, time_ns: int) -> str:
        return f"{span(max(0, self.now_ns - time_ns) / NS_PER_S)} old"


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


def _names(names: Sequence[str]) -> str:
    return ", ".join(sorted(names)[:5]) + (f" and {len(names) - 5} more" if len(names) > 5 else "")


def _quorum(facts: Facts) -> _Found:
    if not facts.has_leader:
        yield (
            "critical",
            "there is no leader, so nothing can change; running tasks continue",
            f"Start a majority of the servers "
            f"({_names([each.name or each.raft_address for each in facts.servers])}). If their disks are lost, "
            f"run `encamp operator recover` on a survivor.",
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
                f"See {AGENT_LOG}. If it is gone for good, run `encamp operator raft remove-peer {each.id[:8]}`, and "
                f"add another.",
            )
        elif not each.voter:
            yield (
                "note",
                f"the server {each.name} is not a voter yet",
                "New servers become voters one at a time, within a minute.",
            )


def _nodes(facts: Facts) -> _Found:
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
            f"quarantined: {_names(names)}",
            f"`encamp node status {shlex.quote(names[0])}` says why.",
        )
    if names := [each.name for each in ready if each.scheduling_eligibility != "eligible"]:
        yield (
            "note",
            f"accepting no new allocations: {_names(names)}",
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


def _lost_nodes(facts: Facts) -> _Found:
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
        yield "warning", f"down: {_names(names)}", advice
    if names := [name for id_, name in down.items() if id_ not in missed]:
        yield (
            "note",
            f"down after a drain, or dismissed: {_names(names)}",
            "`encamp system gc` deletes their records.",
        )


def _agents(facts: Facts) -> _Found:
    for each in facts.agents:
        for loop, error in each.said.failing_loops.items():
            yield "warning", f"on {each.name}, {loop} keeps failing: {error}", f"See {AGENT_LOG}."


def _hosts(facts: Facts) -> _Found:
    names: dict[HostNote, set[str]] = {}
    for each in facts.agents:
        for note in each.said.host_notes:
            names.setdefault(note, set()).add(each.name)
    # those with commands first, because each machine may have a note about its own address
    notes = sorted(names, key=lambda note: not note.commands)
    for note in notes[:_LISTED_MAX]:
        yield "note", f"on {_names(list(names[note]))}, {note.text}", note.remedy
    if others := {name for note in notes[_LISTED_MAX:] for name in names[note]}:
        yield (
            "note",
            f"there are further notes about {_names(list(others))}",
            "`encamp help hosts` explains them.",
        )


def _versions(facts: Facts) -> _Found:
    names: dict[str, set[str]] = {}
    for name, version in [(each.name, each.version) for each in facts.servers if each.version] + [
        (each.name, each.version) for each in facts.nodes if each.status == "ready"
    ]:
        names.setdefault(version or "unknown", set()).add(name)
    if len(names) == 1:
        yield "ok", f"all agents run {next(iter(names))}", ""
    elif names:
        yield (
            "warning",
            "; ".join(f"{version} on {_names(list(each))}" for version, each in sorted(names.items())),
            "Finish the upgrade: the servers first, one at a time, then the nodes.",
        )


def _clocks(facts: Facts) -> _Found:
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


def _ports(facts: Facts) -> _Found:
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


def _disks(facts: Facts) -> _Found:
    if facts.agents:
        free_of = [(each.said.disk_free_bytes, each.name) for each in facts.agents]
        free_of += [
            (disk.free_bytes, each.name)
            for each in facts.agents
            for disk in each.said.disks
            if disk.total_bytes
        ]
        least, name = min(free_of)
        yield "ok", f"the least free space is {size(least)}, on {name}", ""
    advice = (
        "Free some space on the disk of its data_dir, or enlarge the disk. `df` and `df -i` show its use."
    )
    full = {
        each.name: each.disk_problem for each in facts.nodes if each.disk_problem and each.status == "ready"
    }
    for name, why in full.items():
        yield "critical", f"{name}: {why}", advice
    for each in facts.agents:
        free, total = each.said.disk_free_bytes, each.said.disk_total_bytes
        if free < max(256 << 20, min(total / 10, 20 << 30)) and each.name not in full:
            yield (
                "critical" if free < 100 << 20 else "warning",
                f"{each.name} has {size(free)} of {size(total)} free",
                advice,
            )
        for position, disk in enumerate(each.said.disks):
            if position or each.name not in full:
                yield from _disk(each.name, disk, is_space_checked=not position)


def _disk(name: str, disk: Disk, *, is_space_checked: bool) -> _Found:
    """A volume may have a small file system of its own, so the limits are shares."""
    free, total = disk.free_bytes, disk.total_bytes
    path = shlex.quote(disk.path)
    if disk.problem:
        yield (
            "critical",
            f"{name} cannot use {disk.path}: {disk.problem}",
            f"Check `findmnt -T {path}` and `dmesg` there.",
        )
    elif free < min(total / 10, 20 << 30) and not is_space_checked:
        yield (
            "critical" if free < min(total / 50, 100 << 20) else "warning",
            f"{name} has {size(free)} of {size(total)} free on the disk of {disk.path}",
            f"Free some space, or enlarge the disk; see `df -h {path}` there.",
        )
    elif disk.free_inodes < disk.total_inodes / 20:
        yield (
            "warning" if disk.free_inodes else "critical",
            f"{name} has {disk.free_inodes} of {disk.total_inodes} inodes free on the disk of {disk.path}",
            f"Delete some files; see `df -i {path}` there.",
        )


def _volumes(facts: Facts) -> _Found:
    # a volume on a node that is down is unavailable too, which the node's finding covers
    ready = {each.id for each in facts.nodes if each.status == "ready"}
    for each in [each for each in facts.volumes if each.state == UNAVAILABLE][:_LISTED_MAX]:
        yield (
            "critical" if each.node_id in ready or not facts.nodes else "note",
            f"the volume {each.namespace}/{each.name} is unavailable: {each.state_description}",
            f"See `encamp volume status -namespace {each.namespace} {each.id[:8]}`.",
        )


def _certificates(facts: Facts) -> _Found:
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
        elif left_ns < 14 * _DAY_NS and not each.said.certificate_is_automatic:
            yield "warning", f"the certificate of {each.name} expires in {span(left_ns / NS_PER_S)}", advice
    for each in facts.agents:
        if each.said.http_problem:
            yield "warning", f"{each.name}: {each.said.http_problem}", f"See {AGENT_LOG}."
    if 0 < facts.ca_expires_ns < facts.now_ns + 180 * _DAY_NS:
        yield (
            "warning",
            f"the cluster's CA is valid only until {iso(facts.ca_expires_ns, UTC)}",
            "Run `encamp cluster ca -rotate`, and distribute the new one.",
        )


def _settings(facts: Facts) -> _Found:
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
                f"{each.name} and {servers[0].name} differ in {_names(keys)}",
                "Give all servers the same values, and restart them one at a time.",
            )
    if shared := [
        name for name, count in Counter(each.name for each in facts.servers).items() if name and count > 1
    ]:
        yield "note", f"several servers are named {_names(shared)}", "Give each its own `name`."
    if servers and "acl.enabled" not in servers[0].said.settings:
        yield "note", "ACLs are off", "`encamp help acls` shows how to turn them on."
    elif servers:
        yield "ok", "ACLs are on, and the servers agree", ""


def _backups(facts: Facts) -> _Found:
    servers = [each for each in facts.agents if each.is_server]
    if newest_ns := max((each.said.newest_snapshot_ns for each in servers), default=0):
        yield "ok", f"the newest snapshot on a server is {facts.ago(newest_ns)}", ""
    for each in servers:
        if each.said.snapshot_problem:
            yield "warning", f"{each.name} {each.said.snapshot_problem}", "Check that directory and its disk."
    intervals = {each.name: each.snapshot_interval_ns for each in facts.targets if each.snapshot_interval_ns}
    if servers and facts.has_leader and not intervals:
        has_local = any(each.said.writes_snapshots for each in servers)
        text = (
            "no backup of the state is kept outside the servers"
            if has_local
            else "the cluster's state is not backed up"
        )
        yield (
            "note" if has_local else "warning",
            text,
            "`encamp help backups` shows how to add a backup target.",
        )
    advice = "Check the target's storage and credentials; the leader's log has the details."
    for row in facts.repositories:
        if not row.volume_name and row.target in intervals:
            yield _backup(
                facts, f"the state in {row.target}", row, row.newest_ns + 2 * intervals[row.target], advice
            )
    yield from _volume_backups(facts)
    if facts.writer is not None:
        yield from _inheritance(facts.writer, facts.targets)


def _inheritance(writer: BackupWriter, targets: Sequence[BackupTarget]) -> _Found:
    if writer.is_rehearsal:
        text = "this cluster is a rehearsal: it takes no backups, and notifies nobody"
        yield "warning", text, "To make it real, restore the state without -rehearsal."
    elif writer.predecessors and (
        names := [each.name for each in targets if each.name not in writer.took_over_ns]
    ):
        text = f"the snapshots of cluster {writer.predecessors[0]} are never removed from {_names(names)}"
        yield "note", text, "If that cluster is gone for good, run `encamp backup-target take-over TARGET`."


def _volume_backups(facts: Facts) -> _Found:
    rows = {
        (each.target, each.namespace, each.volume_name): each
        for each in sorted(facts.repositories, key=lambda each: each.newest_ns)
    }
    own = {(each.target, each.volume_id): each for each in facts.repositories}
    without, waiting, current = [], [], 0
    for each in (each for each in facts.volumes if not (each.copy_of or each.superseded_by)):
        advice = f"`encamp volume backup -namespace {each.namespace} {shlex.quote(each.name)}` tries again."
        if (policy := each.backup) is None or not policy.cron:
            without.append(each.name)
            if policy and (row := own.get((policy.target, each.id))) and (row.error or row.shrunk):
                yield _backup(facts, f"the volume {each.name}", row, 0, advice)
        elif row := own.get((policy.target, each.id)) or rows.get((policy.target, each.namespace, each.name)):
            due_ns = next_launch_ns(
                PeriodicConfig(specs=(policy.cron,), time_zone=policy.time_zone), row.newest_ns
            )
            found = _backup(facts, f"the volume {each.name}", row, due_ns, advice)
            current += found[0] == "ok"
            yield from [found] if found[0] != "ok" else ()
        else:
            waiting.append(each.name)
    if current:
        yield "ok", f"{many(current, 'volume')} backed up on schedule", ""
    if waiting:
        yield (
            "note",
            f"volumes without a backup so far: {_names(waiting)}",
            "`encamp volume backup VOLUME` takes one now.",
        )
    if without:
        yield (
            "note",
            f"volumes without scheduled backups: {_names(without)}",
            "`encamp help backups` shows the `backup` block.",
        )


def _backup(
    facts: Facts, what: str, row: BackupRepository, due_ns: int, advice: str
) -> tuple[Level, str, str]:
    text = (
        f"the newest backup of {what} is {facts.ago(row.newest_ns)}"
        if row.newest_ns
        else f"{what} has no backup yet"
    )
    if row.error:
        return "warning", f"{text}; the last attempt has failed: {row.error}", advice
    if row.shrunk:
        return (
            "warning",
            f"{text}; {row.shrinkage}",
            f"See `encamp volume backups {shlex.quote(row.volume_name)}`.",
        )
    if row.warning:
        return "warning", f"{text}; {row.warning}", "`encamp help backups` explains the warnings."
    if row.newest_ns and 0 < due_ns < facts.now_ns - _HOUR_NS:
        return "warning", f"{text}, and the next is overdue", advice
    return "ok" if row.newest_ns else "note", text, ""


def _drivers(facts: Facts) -> _Found:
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
            f"{name} is unhealthy on {_names([each.name for each in nodes])}: {why}",
            f"See `encamp node status -verbose {nodes[0].id[:8]}`.",
        )
    if names := [each.name for each in ready if not any(driver.detected for driver in each.drivers.values())]:
        yield (
            "warning",
            f"no driver can run tasks on {_names(names)}",
            "Install Docker or runc there, or enable raw_exec.",
        )


def _routes(facts: Facts) -> _Found:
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
            f"problems with {_names(broken)}",
            f"`encamp route status {broken[0]}` explains them.",
        )
    elif pending := [each.id for each in facts.routes if each.status == "pending" or each.id in empty]:
        yield "note", f"not ready: {_names(pending)}", f"See `encamp route status {pending[0]}`."
    elif facts.routes:
        yield "ok", f"{many(len(facts.routes), 'route')} without a problem", ""


def _notifiers(facts: Facts) -> _Found:
    if facts.notifiers:
        yield "ok", f"alerts are sent to {_names(list(facts.notifiers))}", ""
    elif facts.notifiers is not None:
        yield "note", "nobody is notified of failures", "`encamp help alerts` shows how to add a notifier."
    for name, problem in (facts.notifiers or {}).items():
        if problem:
            advice = f"Check its URL and its receiver, then run `encamp notifier test {name}`."
            yield "warning", f"notifier {name} is failing: {problem}", advice


def _alerts(facts: Facts) -> _Found:
    """The other checks judge the cluster's own failures, and those of jobs do not change the exit code."""
    if facts.alerts:
        critical = sum(each.critical for each in facts.alerts)
        text = f"{many(critical, 'critical alert')}, and {many(len(facts.alerts) - critical, 'warning')}"
        yield "note", text, "`encamp alerts` lists them."
    elif facts.alerts is not None:
        yield "ok", "no alerts", ""


def _spreads(facts: Facts) -> _Found:
    if facts.spreads.groups:
        yield "note", f"the spread of {_names(facts.spreads.groups)} is not met", REPAIR_ADVICE
    if facts.spreads.is_partial:
        yield (
            "note",
            "there are too many spreads to check them all",
            "`encamp job why JOB` checks those of one job.",
        )


_MAY_DIFFER = ("server.retry_join_wan", "http.hosts", "http.networks", "http.origins", "tls.auto_ttl")
_RULES: dict[str, Callable[[Facts], _Found]] = {
    "Quorum": _quorum,
    "Nodes": _nodes,
    "Agents": _agents,
    "Hosts": _hosts,
    "Versions": _versions,
    "Clocks": _clocks,
    "Ports": _ports,
    "Disks": _disks,
    "Volumes": _volumes,
    "Certificates": _certificates,
    "Settings": _settings,
    "Backups": _backups,
    "Drivers": _drivers,
    "Routes": _routes,
    "Spreads": _spreads,
    "Notifiers": _notifiers,
    "Alerts": _alerts,
}
