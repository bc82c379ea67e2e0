"""Finds the new instances that ingress nodes must probe, and decides when one has been probed enough. Pure.

Theory: an open port does not show that a program serves, and a check on its own node does not show that an ingress node
can reach it. The list is independent of the routes in use, because a new instance may not be part of one yet.
"""

from collections.abc import Iterable
from typing import NamedTuple

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.job import Job
from daemon.model.monitoring.condition import Phase
from daemon.model.networking.ingress import FirstProbe, IngressReport, ProbeResult, probe_request
from daemon.server.controllers.ingress.backends import transport_of, upstream_of
from daemon.state.state import State

#: with these, an ingress node has at least reached the instance.
_CONNECTED = frozenset({ProbeResult.RESPONDED, ProbeResult.TIMED_OUT, ProbeResult.CLOSED})


class NewInstance(NamedTuple):
    """An allocation that awaits its first probe."""

    alloc_id: str
    #: by route.
    probes: dict[str, FirstProbe]
    #: its tasks have started.
    is_due: bool
    #: it is not ready without a response. Otherwise its HTTP checks show that it serves, and a connection suffices.
    needs_response: bool

    def is_probed(self, reports: Iterable[IngressReport]) -> bool:
        """Whether each of its probes has succeeded on some ingress node."""
        successes = {ProbeResult.RESPONDED} if self.needs_response else _CONNECTED
        open_ids = {probe.id for probe in self.probes.values()}
        for report in reports:
            open_ids = {
                probe_id for probe_id in open_ids if report.first_probes.get(probe_id) not in successes
            }
        return not open_ids


def new_instances(state: State, job: Job) -> list[NewInstance]:
    """The instances that await a first probe, in all versions of the job."""
    ids = [alloc.id for alloc in state.alloc_outlines(*job.key) if alloc.awaits_probe and not alloc.terminal]
    return [_new_instance(state, job, alloc) for alloc in state.allocs_by_id(ids) if alloc is not None]


def _new_instance(state: State, job: Job, alloc: Allocation) -> NewInstance:
    version = state.job_version(*job.key, alloc.job_version) or job
    group = version.group(alloc.task_group)
    if group is None:
        return NewInstance(alloc.id, {}, is_due=False, needs_response=False)
    probes = {}
    for _, service, label in group.probed:
        route = next(route for route in service.routes if route.gets_first_probe)
        if (instance := upstream_of(state, alloc, group, label)) is not None:
            probes[route.id] = FirstProbe(
                id=f"{alloc.id}:{instance.port}",
                instance=instance,
                request=probe_request(route, service),
                transport=transport_of(job, group, route),
            )
    # before that, a static port may still be its predecessor's
    offered = {service.service_name for service in state.services.offered(alloc.id) if service.is_usable}
    is_running = alloc.client_status is ClientStatus.RUNNING
    # the response must come from the tasks that a restart starts
    is_stopping = alloc.condition is not None and alloc.condition.phase is Phase.STOPPING
    is_offered = all(service.name in offered for _, service, _ in group.probed)
    is_due = is_running and is_offered and not is_stopping
    return NewInstance(alloc.id, probes, is_due, group.needs_first_response)
