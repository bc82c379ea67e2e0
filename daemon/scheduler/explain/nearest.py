"""Explains why a group found no node: the nearest miss, and which single changes would help. Pure.

Theory: every check is a mask over the nodes, so a sum gives the number of failed checks per node. A single change helps
exactly those nodes that fail one check. The nearest miss is a node with the fewest failed checks; among several, it is
the one that lacks the smallest share of a resource. The texts contain the figures.
"""

from dataclasses import dataclass

import numpy as np
from msgspec.structs import replace

from daemon.fleet.columns import Ints, Mask
from daemon.fleet.deltas import STATE_WORDS
from daemon.fleet.fleet import RESOURCES
from daemon.model.node import PRIVATE_NETWORK_PROBLEM
from daemon.model.policies import Constraint
from daemon.model.resources import PRIVATE_MODE
from daemon.model.scheduling.metrics import AllocMetric, NearestMiss
from daemon.model.wording import many
from daemon.scheduler.explain.report import GroupView, build_metric, capacity_checks, distinct_checks
from daemon.scheduler.explain.unit_lack import core_words, device_words
from daemon.scheduler.fit.feasible import Check
from daemon.scheduler.fit.operators import holds
from daemon.scheduler.fit.targets import column_of
from daemon.scheduler.fit.unit_ask import UnitAsk, would_offer

_UNITS = {"cpu": "MHz", "memory": "MB", "disk": "MB", "allocations": "allocations"}
_MOST = 6
#: how to make a node accept new work again, by its state; in any other state the node must come back.
_REMEDIES = {
    "ineligible": "make {name} eligible",
    "quarantined": "end the quarantine of {name} by making it eligible",
    "out of disk space": "free disk space on {name}",
}


@dataclass
class Shortfall:
    """All checks of one group, and how many of them each node fails."""

    view: GroupView

    def __post_init__(self) -> None:
        ranker = self.view.ranker
        self.fleet = self.view.fleet
        only = self.view.only
        self.alive: Mask = self.fleet.alive if only is None else self.fleet.alive & only
        for pool in set(self.view.forbidden_pools) - {self.view.job.node_pool}:
            self.alive = self.alive & (self.fleet.pool.codes != self.fleet.pool.code(pool))
        self.checks = [
            *self.view.location,
            *self.view.feasibility,
            *distinct_checks(ranker, ranker.working),
            *capacity_checks(ranker),
        ]
        self.failing: Ints = np.zeros(self.fleet.length, dtype=np.int64)
        for check in self.checks:
            self.failing += ~check.mask

    def nearest(self) -> NearestMiss | None:
        """The node with the fewest failing checks; None without nodes."""
        rows = np.flatnonzero(self.alive)
        if not len(rows):
            return None
        fewest = rows[self.failing[rows] == self.failing[rows].min()]
        row = int(fewest[np.argmin(self._shortage(fewest))])
        return NearestMiss(
            node_id=self.fleet.ids[row], node_name=self.fleet.names[row], lacks=self.lacks(row)
        )

    def lacks(self, row: int) -> tuple[str, ...]:
        """Why one node cannot take the group."""
        return tuple(self._lack(check, row) for check in self.checks if not check.mask[row])

    def suggestions(self) -> tuple[str, ...]:
        """One sentence for each single change that would make one more fit, the most helpful change first."""
        if not self.fleet.alive.any():
            return ("start a node: none has joined",)
        one = self.alive & (self.failing == 1)
        found: list[tuple[int, int, str]] = []
        for position, check in enumerate(self.checks):
            opened = one & ~check.mask
            parts = [opened]
            if check.kind == "state":
                # each state has its own remedy
                parts = [opened & (self.fleet.state == each) for each in np.unique(self.fleet.state[opened])]
            for part in parts:
                if count := int(np.count_nonzero(part)):
                    # advice that leaves data behind comes last
                    rank = 0 if check.kind in ("volume_elsewhere", "binding") else -count
                    found.append((rank, position, self._change(check, part, count)))
        found.sort()
        return tuple(text for _, _, text in found[:_MOST])

    def _shortage(self, rows: Ints) -> np.ndarray[tuple[int, ...], np.dtype[np.float64]]:
        """For each row, the largest missing share of a resource, relative to the ask."""
        ranker = self.view.ranker
        worst = np.zeros(len(rows), dtype=np.float64)
        for i in range(3):
            if ranker.ask[i] > 0:
                free = self.fleet.capacity[i, rows] - ranker.working.used[i, rows]
                np.maximum(worst, (ranker.ask[i] - free) / ranker.ask[i], out=worst)
        return worst

    def _free(self, kind: str, row: int) -> int:
        i = RESOURCES.index(kind)
        return int(self.fleet.capacity[i, row] - self.view.ranker.working.used[i, row])

    def _lack(self, check: Check, row: int) -> str:
        fleet, kind = self.fleet, check.kind
        if kind == "pool":
            return f'the node is in node pool "{fleet.pool.get(row)}", but the job requires "{check.subject}"'
        if kind == "datacenter":
            asked = ", ".join(check.subject)
            return f'the node is in datacenter "{fleet.datacenter.get(row)}", but the job requires {asked}'
        if kind == "state":
            return f"the node is {STATE_WORDS[int(fleet.state[row])]}"
        if kind == "constraint":
            return f"constraint {check.reason}: {self._has(check.subject, row)}{self._suffix(check.subject, row)}"
        if kind == "driver":
            return f"driver {check.subject} is missing"
        if kind == "driver_health":
            return f"driver {check.subject} is unhealthy"
        if kind == "version":
            return f"the node's agent is too old to support {check.subject}"
        if kind in ("csi", "colocate", "binding"):
            return check.reason
        if kind == "volume":
            return f'the node has no host volume "{check.subject}"'
        if kind == "volume_access":
            return f'host volume "{check.subject}" is read-only, but the group requires write access'
        if kind in _VOLUME_LACKS:
            return _VOLUME_LACKS[kind].format(subject=check.subject)
        if kind == "low_disk":
            return "the node's disk is nearly full"
        if kind == "nat":
            return "the node is behind NAT, and the job names neither it nor its pool"
        if kind == "network" and check.subject == PRIVATE_MODE:
            column = fleet.column(f"attr.{PRIVATE_NETWORK_PROBLEM}")
            why = column.get(row) if column is not None else None
            return "the node is not in the private network" + (f": {why}" if why else "")
        if kind == "network":
            column = fleet.column(f"attr.network.{check.subject}.problem")
            why = column.get(row) if column is not None else None
            return f'the node does not support network mode "{check.subject}"' + (f": {why}" if why else "")
        if kind == "host_network":
            return f'the node has no host network "{check.subject}"'
        if kind == "distinct_hosts":
            return "the node already runs an allocation of the job (distinct_hosts)"
        if kind == "distinct_property":
            return f"the node's value of {check.subject.constraint.l_target} is used up or missing (distinct_property)"
        if kind == "port":
            hint = "; an ingress node keeps it until `client.ingress.enabled = false`"
            return f"port {check.subject} is in use" + (hint if check.subject in (80, 443) else "")
        if kind == "ports":
            free = int(self.view.ranker.working.free_dynamic[row])
            return f"dynamic ports: {free} free, {check.subject} needed"
        if kind in ("cores", "free_cores"):
            return core_words(self.view.ranker.working, row, check.subject)
        if kind in ("device", "free_device"):
            return device_words(self.view.ranker.working, row, check.subject)
        free = max(0, self._free(kind, row))
        return f"{kind}: {free} {_UNITS[kind]} free of {self._whole(kind, row)}, {check.subject} needed"

    def _whole(self, kind: str, row: int) -> int:
        return int(self.fleet.capacity[RESOURCES.index(kind), row])

    def _has(self, constraint: Constraint, row: int) -> str:
        """The node's value for the left side of the constraint."""
        column = column_of(self.fleet, constraint.l_target)
        value = None if column is None else column.get(row)
        return (
            f'{constraint.l_target} is "{value}"'
            if value is not None
            else f"{constraint.l_target} is not set"
        )

    def _suffix(self, constraint: Constraint, row: int) -> str:
        """Why `version` refuses a kernel such as 6.1.0-18-amd64, though its number is high enough."""
        column = column_of(self.fleet, constraint.l_target)
        value = (column.get(row) if column is not None else None) or ""
        is_refused = constraint.operand == "version" and holds("semver", value, constraint.r_target)
        return ', which "version" treats as a pre-release; "semver" does not' if is_refused else ""

    def _change(self, check: Check, opened: Mask, count: int) -> str:
        kind, group = check.kind, self.view.group
        nodes = f"{count} node{'s' if count > 1 else ''}"
        rows = np.flatnonzero(opened)
        name = self._name(int(rows[0]))
        if kind in RESOURCES[:3]:
            i = RESOURCES.index(kind)
            free = self.fleet.capacity[i, rows] - self.view.ranker.working.used[i, rows]
            most, best = int(free.max()), self._name(int(rows[int(free.argmax())]))
            if most <= 0:
                return f"free {check.subject} {_UNITS[kind]} of {kind} on {best}, or add a node"
            ask = f"{check.subject} {_UNITS[kind]}"
            text = f"{_lower(kind, group)}{ask} to at most {most} {_UNITS[kind]} (free on {best})"
            if int(self.fleet.capacity[i, rows].max()) >= check.subject:
                text += f", or free {check.subject - most} {_UNITS[kind]} there: running allocations are not preempted"
            return text
        if kind == "allocations":
            return f"raise the allocation limit on {name}, or add a node"
        if kind == "pool":
            pool = self.fleet.pool.get(int(rows[0]))
            return f'change node_pool from "{check.subject}" to "{pool}" ({nodes} there would be feasible)'
        if kind == "datacenter":
            there = sorted({self.fleet.datacenter.get(row) or "" for row in rows.tolist()})
            named = ", ".join(f'"{word}"' for word in there[:5])
            return f"change datacenters to include {named} ({nodes} there would be feasible)"
        if kind == "state":
            state = STATE_WORDS[int(self.fleet.state[int(rows[0])])]
            remedy = _REMEDIES.get(state, "bring {name} back (it is {state})").format(name=name, state=state)
            return f"{remedy}; that would make {nodes} feasible"
        if kind == "constraint":
            if self._suffix(check.subject, int(rows[0])):
                return f'set operator = "semver" in the constraint {check.reason} ({nodes} would be feasible)'
            return f"drop or relax the constraint {check.reason} ({nodes} would be feasible)"
        if kind == "network" and check.subject == PRIVATE_MODE:
            return f"let {name} join the private network; `encamp cluster network status` shows what it lacks"
        if kind == "free_cores":
            return f"free {many(check.subject, 'core')} on {name}, or add a node"
        if kind == "device":
            return self._device_change(check.subject, opened)
        if kind == "port":
            return f"free port {check.subject} on {name}, or use a dynamic port"
        if kind == "ports":
            return f"widen the dynamic port range of {name}, or request fewer ports"
        return _SIMPLE[kind].format(subject=check.subject, name=name, nodes=nodes)

    def _device_change(self, ask: UnitAsk, opened: Mask) -> str:
        offered = self.fleet.units.devices.items()
        repairable = [row for row, devices in offered if opened[row] and would_offer(devices, ask)]
        if not repairable:
            return "add a node with the devices"
        return (
            f"add a node with the devices, or repair the unhealthy devices of {self._name(min(repairable))} "
            f"({many(len(repairable), 'node')} would be feasible)"
        )

    def _name(self, row: int) -> str:
        return f'node "{self.fleet.names[row] or self.fleet.ids[row][:8]}"'


_VOLUME_LACKS = {
    "volume_offline": 'host volume "{subject}" is offline for a move, restore or backup',
    "volume_elsewhere": "the data is in the host volume {subject}",
    "volume_sticky": 'host volume "{subject}" is static: sticky needs a dynamic volume',
    "volume_state": 'host volume "{subject}" is not ready',
    "volume_mode": 'host volume "{subject}" does not offer the requested access and attachment mode',
    "volume_writer": 'another group writes to host volume "{subject}"',
    "postgres": "the node already runs an instance of the database",
    "single_writer": "another allocation of the group is the single writer of the host volume",
    "volume_claim": 'the volume "{subject}" that the group has claimed is on another node',
}

_SIMPLE = {
    "csi": "{subject}",
    "colocate": "{subject}",
    "binding": "{subject}",
    "low_disk": "free space on the disk of {name}",
    "volume_offline": (
        "wait for the operation that `encamp volume status {subject}` shows, or end it with `volume cancel`"
    ),
    "volume_sticky": 'drop sticky: host volume "{subject}" on {name} is static',
    "volume_state": 'see why host volume "{subject}" on {name} is not ready',
    "volume_mode": 'request host volume "{subject}" in a mode that it offers on {name}',
    "volume_writer": 'stop the other group that writes to "{subject}" on {name}, or request the volume read-only',
    "postgres": "see `encamp db status`; each instance needs a node of its own",
    "single_writer": "create the volume on another node, lower the count, or request another access_mode",
    "volume_claim": 'free capacity on the node that has the claimed volume "{subject}"',
    "driver": "add a node with driver {subject}, or enable or install it on {name} ({nodes} would be feasible)",
    "driver_health": "repair driver {subject} on {name} ({nodes} would be feasible)",
    "version": "upgrade encamp on {name}: its agent does not support {subject} ({nodes} would be feasible)",
    "volume": 'add host volume "{subject}" on {name} ({nodes} would be feasible)',
    "volume_elsewhere": (
        "move the volume {subject} to {name} with `encamp volume move` or, if its node is lost, `encamp volume "
        "restore -force`"
    ),
    "volume_access": 'request host volume "{subject}" read-only, or make it writable on {name}',
    "cores": "request fewer cores, or add a node that has {subject} ({nodes} would be feasible)",
    "free_device": "free the devices that are in use on {name}, or add a node with more",
    "host_network": 'configure host_network "{subject}" on {name} ({nodes} would be feasible)',
    "nat": "name {name} in a constraint, or give it a node pool and name that: it is behind NAT",
    "network": 'enable network mode "{subject}" on {name}',
    "distinct_hosts": "add a node, lower the count, or drop distinct_hosts (the job is on {nodes} already)",
    "distinct_property": "add a node with a new value, or raise the limit of distinct_property",
}


def _lower(kind: str, group: str) -> str:
    """The beginning of a suggestion that contains the group's name."""
    return f'lower {kind} of group "{group}" from '


def for_group(metric: AllocMetric, group: str, other: str) -> AllocMetric:
    """The metric of one group for another one that asks for the same: only the name in the texts changes."""
    changed = {_lower(kind, group): _lower(kind, other) for kind in RESOURCES[:3]}
    suggestions = []
    for text in metric.suggestions:
        begins = next((each for each in changed if text.startswith(each)), "")
        suggestions.append(changed.get(begins, "") + text.removeprefix(begins))
    return replace(metric, suggestions=tuple(suggestions))


def explained(view: GroupView, coalesced: int) -> AllocMetric:
    """Build the metric of a group that found no node, with the nearest miss and the suggestions."""
    view.ranker.refresh()
    shortfall = Shortfall(view)
    return build_metric(
        view,
        coalesced=coalesced,
        nearest=shortfall.nearest(),
        suggestions=shortfall.suggestions(),
        with_scores=False,
    )
