"""Finds the instances of a job's routes. Pure.

Theory: an allocation serves the routes of its own job version, so a service or a port can be renamed in a deployment.
Its node reports only its health. The address comes from the scheduler, so a route cannot reach somebody else's port.
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from typing import NamedTuple

from daemon.model.addresses import parse_ip_without_zone
from daemon.model.alloc import Allocation
from daemon.model.connect import AUTHORITY as MESH
from daemon.model.ingress import Transport, Upstream
from daemon.model.job import Job, TaskGroup
from daemon.model.node import Node
from daemon.model.route import PORT_PREFIX, Claim, Route, backend_name
from daemon.state.state import State


class Backend(NamedTuple):
    """A claim with its healthy instances."""

    claim: Claim
    transport: Transport
    upstreams: tuple[Upstream, ...]

    @property
    def pool(self) -> str:
        """It changes with all that would make the instances wrong for a configuration that Caddy still has."""
        claim = self.claim
        return hashlib.sha256(
            repr((claim.namespace, claim.job_id, claim.route.id, self.transport)).encode()
        ).hexdigest()[:24]


def address_of(node: Node | None) -> str:
    return next((each.ip for each in node.node_resources.networks), "") if node is not None else ""


def backends_of(state: State, job: Job) -> list[Backend]:
    found: defaultdict[str, defaultdict[Transport, list[Upstream]]] = defaultdict(lambda: defaultdict(list))
    for alloc in state.allocs_by_job(*job.key, brief=True):
        offered = state.services.offered(alloc.id)
        version = state.job_version(*job.key, alloc.job_version) if offered and not alloc.terminal else None
        group = version.group(alloc.task_group) if version is not None else None
        if group is None:
            continue
        for task, service, label in group.routed:
            suffix = f"-{service.name}-{service.port_label}"
            own = (each for each in offered if each.task == task and each.id.endswith(suffix))
            if any(each.is_usable for each in own) and (upstream := _upstream(state, alloc, group, label)):
                for route in service.routes:
                    found[route.id][_transport(job, group, route)].append(upstream)
    backends = []
    for claim in job.claims:
        kinds, latest = found[claim.route.id], _transport(job, job.group(claim.group), claim.route)
        # in a deployment that changes the transport, the old one is used until the new one has an instance
        usable = (
            kind for kind in (latest, *kinds) if not all(each.is_canary for each in kinds.get(kind, ()))
        )
        transport = next(usable, latest)
        backends.append(Backend(claim, transport, tuple(sorted(kinds[transport]))))
    return backends


def _transport(job: Job, group: TaskGroup | None, route: Route) -> Transport:
    if group is not None and group.has_own_network:
        return Transport(is_http2=route.protocol == "h2c", authority=MESH, server_name=backend_name(*job.key))
    return Transport(is_http2=route.protocol == "h2c")


def _upstream(state: State, alloc: Allocation, group: TaskGroup, label: str) -> Upstream | None:
    label = PORT_PREFIX + label if group.has_own_network else label
    port = next((each for each in alloc.allocated_resources.shared.ports if each.label == label), None)
    if port is None:
        return None
    address = address_of(state.node(alloc.node_id)) if port.host_ip in ("", "0.0.0.0", "::") else port.host_ip
    is_canary = alloc.deployment_status is not None and alloc.deployment_status.canary
    return Upstream(address, port.value, alloc.node_id, is_canary) if parse_ip_without_zone(address) else None
