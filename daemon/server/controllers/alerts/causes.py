"""Decides which alert follows from which. Pure.

Theory: only recorded facts count: where instances and volumes are, and what their nodes report. A job follows from a
machine's alert only if that explains every instance that it lacks, so that an independent failure is paged. Each alert
has one direct cause at most. These form chains such as route -> job -> node, of which each reader sees a part.
"""

from collections import defaultdict
from collections.abc import Callable, Container, Iterator, Mapping
from dataclasses import dataclass, field

from msgspec.structs import replace

from daemon.health.conditions import condition_of
from daemon.health.job_health import Assessment
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobHealth, JobPhase
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring.absence import start_limit_ns
from daemon.model.monitoring.alert import Alert
from daemon.model.monitoring.condition import Phase
from daemon.model.node import BEHIND_NAT, BRIDGE_BLOCKED, CUT_OFF, ENGINE_BLOCKED, VOLUME_PROBLEM, Node
from daemon.model.runs.job_kinds import is_system
from daemon.model.storage.volume import DynamicVolume, source_of
from daemon.server.controllers.alerts.broken_pairs import deepest_causes, network_alert_id
from daemon.server.controllers.alerts.cluster_conditions import (
    backup_alert_id,
    down_alert_id,
    volume_alert_id,
)
from daemon.server.controllers.alerts.conditions import Healths
from daemon.state.job_index import JobKey
from daemon.state.state import State


def with_causes(state: State, alerts: Mapping[str, Alert], healths: Healths, now_ns: int) -> dict[str, Alert]:
    """The same alerts by id, each condition with its direct cause."""
    firing = {id_: alert for id_, alert in alerts.items() if alert.status == "firing"}
    if len(firing) < 2:
        return dict(alerts)
    facts = _Facts(state, firing, healths, now_ns)
    linked = dict(alerts)
    for effect, cause in facts.links():
        if effect in firing and cause in firing:
            linked[effect] = replace(firing[effect], cause=cause)
    return linked


def chain_of(alert: Alert, alerts: Mapping[str, Alert]) -> Iterator[Alert]:
    """The alert's direct cause, then the cause of that, and so on. `alerts`: from `with_causes`."""
    while alert.cause:
        alert = alerts[alert.cause]
        yield alert


def as_listed(
    alert: Alert,
    alerts: Mapping[str, Alert],
    is_heard: Callable[[Alert], bool],
    on_their_own: Container[str] = (),
) -> Alert:
    """The alert for one reader: its `cause` is the deepest one that this reader hears of.

    `on_their_own`: the ids of the alerts that have an open incident. They keep it, so that their end closes it.
    """
    if not alert.cause:
        return alert
    heading = alert
    for cause in chain_of(alert, alerts):
        if heading.id in on_their_own:
            break
        if is_heard(cause):
            heading = cause
    return replace(alert, cause="" if heading is alert else heading.id)


@dataclass
class _Explained:
    """What one alert explains about one job."""

    #: the names of the instances, or their nodes if the job runs on every node.
    instances: set[str] = field(default_factory=set)
    alloc_ids: set[str] = field(default_factory=set)


class _Facts:
    """The state at one moment. The cost depends on the troubled nodes and jobs, not on the other allocations."""

    def __init__(self, state: State, firing: Mapping[str, Alert], healths: Healths, now_ns: int) -> None:
        self._state = state
        self._firing = firing
        self._healths = healths
        self._now_ns = now_ns
        self._lost = [
            alert for alert in firing.values() if alert.id == down_alert_id(alert.machine, alert.node_id)
        ]
        #: by node: the id of the alert that it is lost.
        self._down_ids = {alert.node_id: alert.id for alert in self._lost}
        #: by node: the id of the alert that explains why its private network is blocked.
        self._pair_causes = deepest_causes(
            state, {alert.node_id for alert in firing.values()}, self._down_ids
        )
        #: by namespace and name.
        self._volumes: defaultdict[tuple[str, str], list[DynamicVolume]] = defaultdict(list)
        for volume in state.table("volumes").values():
            self._volumes[volume.namespace, volume.name].append(volume)

    def links(self) -> Iterator[tuple[str, str]]:
        """Pairs of the ids of an effect and its cause. Either may not be an alert now."""
        yield from self._of_machines()
        yield from self._of_broken_pairs()
        yield from self._of_volumes()
        yield from self._of_jobs()
        for alert in self._firing.values():
            if alert.kind == "route" and self._follows_from_job(alert):
                yield alert.id, f"job/{alert.namespace}/{alert.job_id}"

    # ---- machines and volumes ----

    def _of_machines(self) -> Iterator[tuple[str, str]]:
        if not self._lost:
            return
        # a reinstalled machine has the name of its lost predecessor
        living = {node.name for node in self._state.nodes() if not node.lost}
        for down in self._lost:
            if down.machine in living:
                continue
            for template in "cluster/server/{}", "cluster/ports/{}", "node/{}/ingress", "node/{}/agent":
                yield template.format(down.machine), down.id

    def _of_broken_pairs(self) -> Iterator[tuple[str, str]]:
        """The alerts of both ends, and those of the routes that lead through the tunnel."""
        for node_id, cause in self._pair_causes.items():
            node = self._state.node(node_id)
            assert node is not None
            if network_alert_id(node) != cause:
                yield network_alert_id(node), cause
            if BEHIND_NAT not in node.attributes:
                continue
            for alloc in self._state.allocs_by_node(node_id):
                job = self._state.job(alloc.namespace, alloc.job_id)
                for claim in job.claims if job is not None and not alloc.terminal else ():
                    if claim.group == alloc.task_group:
                        yield f"route/{claim.route.id}/unreachable", cause

    def _cause_in_tunnel(self, node: Node, group: TaskGroup) -> str:
        """The id of the alert that says that the private network fails on this node, if the group needs it; or ""."""
        is_reached_through_it = BEHIND_NAT in node.attributes and bool(group.routed or group.connects)
        return (
            self._pair_causes.get(node.id, "") if group.uses_private_network or is_reached_through_it else ""
        )

    def _of_volumes(self) -> Iterator[tuple[str, str]]:
        for volumes in self._volumes.values():
            for volume in volumes:
                node = self._state.node(volume.node_id)
                if down_id := self._down_ids.get(volume.node_id):
                    yield volume_alert_id(volume), down_id
                    # volumes of one name share the alert about their backups
                    if len(volumes) == 1:
                        yield backup_alert_id(volume), down_id
                elif node is not None and VOLUME_PROBLEM + volume.host_path in node.attributes:
                    yield volume_alert_id(volume), f"node/{node.name}/disk"

    # ---- routes ----

    def _follows_from_job(self, alert: Alert) -> bool:
        key = alert.namespace, alert.job_id
        health = self._healths.get(key)
        job = self._state.job(*key)
        if health is None or job is None:
            return False
        route_id, _, problem = alert.id.removeprefix("route/").rpartition("/")
        if problem in ("errors", "hanging", "unreachable"):
            return True
        if not _missing(health):
            # the job's health then repeats what is wrong with its routes
            return problem in ("unavailable", "basic-auth")
        groups = {claim.group for claim in job.claims if claim.route.id == route_id}
        return problem == "unavailable" and not groups.isdisjoint(health.down_groups)

    # ---- jobs ----

    def _of_jobs(self) -> Iterator[tuple[str, str]]:
        allocs = self._on_troubled_nodes()
        for alert in self._firing.values():
            key = alert.namespace, alert.job_id
            if alert.id != f"job/{alert.namespace}/{alert.job_id}":
                continue
            job = self._state.job(*key)
            health = self._healths.get(key)
            if job is None or health is None or health.phase is JobPhase.FINISHED:
                continue
            if _missing(health):
                yield alert.id, self._cause_of_shortage(job, health, allocs[key])
            elif health.health is not JobHealth.RESTARTING and health.phase is not JobPhase.DEPLOYMENT_FAILED:
                yield alert.id, self._cause_of_no_traffic(job, allocs[key])

    def _on_troubled_nodes(self) -> defaultdict[JobKey, list[Allocation]]:
        """The allocations, ended ones too, on the nodes that have an alert or an unwritable volume."""
        node_ids = {alert.node_id for alert in self._firing.values() if alert.node_id}
        for volumes in self._volumes.values():
            node_ids.update(volume.node_id for volume in volumes if volume_alert_id(volume) in self._firing)
        allocs: defaultdict[JobKey, list[Allocation]] = defaultdict(list)
        for node_id in sorted(node_ids):
            for alloc in self._state.allocs_by_node(node_id):
                allocs[alloc.namespace, alloc.job_id].append(alloc)
        return allocs

    def _cause_of_shortage(self, job: Job, health: Assessment, allocs: list[Allocation]) -> str:
        """The id of the alert that explains all of the job's missing instances, or ""."""
        explained: defaultdict[str, _Explained] = defaultdict(_Explained)
        for alloc in allocs:
            group = job.group(alloc.task_group)
            if group is None or not self._is_wanted(job, group, alloc):
                continue
            if alloc.terminal and not alloc.next_allocation and alloc.job_version != job.version:
                continue  # a job that was stopped and run anew has other allocations, which do not name this one
            latest = self._state.alloc(alloc.next_allocation) or alloc
            for cause in self._causes_of_alloc(group, alloc, is_failing=alloc.id in health.failing):
                explained[cause].alloc_ids.add(alloc.id)
                if not alloc.next_allocation or self._is_starting(group, latest):
                    explained[cause].alloc_ids.add(latest.id)
                    explained[cause].instances.add(alloc.node_id if is_system(job) else alloc.name)
        for name, cause in self._tied_by_volumes(job):
            explained[cause].instances.add(name)
        for cause, share in explained.items():
            is_complete = len(share.instances) >= _missing(health) and share.alloc_ids >= set(health.failing)
            if is_complete and cause in self._firing:
                return cause
        return ""

    def _is_wanted(self, job: Job, group: TaskGroup, alloc: Allocation) -> bool:
        """Whether the job lacks an instance unless this allocation, or a replacement of it, serves."""
        if alloc.is_canary:
            return False
        if is_system(job):
            # such a job wants no instance on a lost node
            return alloc.node_id not in self._down_ids
        return alloc.index < group.count

    def _is_starting(self, group: TaskGroup, replacement: Allocation) -> bool:
        """Whether it is still on its way. Once it has served or failed, its problems are its own."""
        condition = condition_of(self._state, replacement, group)
        has_history = condition.has_been_ready or condition.crash is not None
        if replacement.terminal or has_history or condition.phase is not Phase.STARTING:
            return False
        return self._now_ns < replacement.create_time_ns + start_limit_ns(group)

    def _causes_of_alloc(self, group: TaskGroup, alloc: Allocation, *, is_failing: bool) -> Iterator[str]:
        """The ids of the alerts of its node that explain why the allocation does not serve."""
        if down_id := self._down_ids.get(alloc.node_id):
            if not alloc.terminal or alloc.client_status is ClientStatus.LOST:
                yield down_id
            return
        node = self._state.node(alloc.node_id)
        has_broken_down = alloc.client_status in (ClientStatus.FAILED, ClientStatus.LOST)
        if node is None or (alloc.terminal and not has_broken_down):
            return
        if _lacks_driver(node, group):
            yield f"node/{node.name}/driver"
        if alloc.id in node.attributes.get(CUT_OFF, "") or (is_failing and _is_blocked(node, group)):
            yield f"node/{node.name}/network"
        elif is_failing and (cause := self._cause_in_tunnel(node, group)):
            yield cause
        for request in group.volumes.values():
            if not request.read_only:
                yield from self._causes_of_volume(node, alloc.namespace, source_of(request, alloc.index))

    def _causes_of_volume(self, node: Node, namespace: str, name: str) -> Iterator[str]:
        """The id of the alert that says that this volume of the node cannot be written."""
        static = node.host_volumes.get(name)
        if static is not None and VOLUME_PROBLEM + static.path in node.attributes:
            yield f"node/{node.name}/disk"
        for volume in self._volumes.get((namespace, name), ()):
            if volume.node_id == node.id and VOLUME_PROBLEM + volume.host_path in node.attributes:
                yield volume_alert_id(volume)

    def _tied_by_volumes(self, job: Job) -> Iterator[tuple[str, str]]:
        """The names of the instances that can run only on a node that cannot run them, each with that node's alert.

        Their allocations may have been garbage-collected, or never placed.
        """
        if is_system(job):
            return
        for group in job.task_groups:
            for request in group.volumes.values():
                for index in range(group.count):
                    volumes = self._volumes.get((job.namespace, source_of(request, index)), ())
                    if len(volumes) != 1:
                        continue
                    name = f"{job.id}.{group.name}[{index}]"
                    node = self._state.node(volumes[0].node_id)
                    if down_id := self._down_ids.get(volumes[0].node_id):
                        yield name, down_id
                    elif node is not None and _lacks_driver(node, group):
                        yield name, f"node/{node.name}/driver"

    def _cause_of_no_traffic(self, job: Job, allocs: list[Allocation]) -> str:
        """For a job that has all its instances: the id of the alert that says why no client reaches them, or ""."""
        for alloc in allocs:
            node = self._state.node(alloc.node_id)
            group = job.group(alloc.task_group)
            if node is None or group is None or alloc.terminal:
                continue
            if _is_blocked(node, group):
                return f"node/{node.name}/network"
            if cause := self._cause_in_tunnel(node, group):
                return cause
        if not job.claims:
            return ""
        outages = [self._ingress_outage(node_id) for node_id in sorted(self._state.routes.settings.approved)]
        return outages[0] if outages and all(outages) else ""

    def _ingress_outage(self, node_id: str) -> str:
        """The id of the alert that says that this ingress node serves no route, or ""."""
        node = self._state.node(node_id)
        if node is None or node.lost:
            return self._down_ids.get(node_id, "")
        alert = self._firing.get(f"node/{node.name}/ingress")
        return alert.id if alert is not None and alert.critical else ""


def _missing(health: Assessment) -> int:
    return max(0, health.wanted - health.available - health.expected)


def _lacks_driver(node: Node, group: TaskGroup) -> bool:
    drivers = (node.drivers.get(task.driver) for task in group.tasks if task.lifecycle is None)
    return any(driver is not None and not driver.healthy for driver in drivers)


def _is_blocked(node: Node, group: TaskGroup) -> bool:
    """Whether the node reports that packets of other machines do not reach the network that the group uses."""
    if BRIDGE_BLOCKED in node.attributes and any(network.is_bridged for network in group.networks):
        return True
    return ENGINE_BLOCKED in node.attributes and group.uses_default_engine_network
