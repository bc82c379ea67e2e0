"""Says where the mapped ports of a job are, in a cluster that does not map them at all addresses."""

from contextlib import suppress

from daemon.api.allocs import ALLOC_LIST
from daemon.api.autopilot import FEATURES
from daemon.cli.connection.session import Session
from daemon.cli.terminal.text import first_of
from daemon.model.errors import EncampError
from daemon.model.job import Job
from daemon.model.networking.addresses import host_port

_LISTED_MAX = 3


def port_lines(session: Session, job: Job, index: int) -> list[str]:
    """Nothing if the caller may not read its allocations. `index`: that of the job's submission."""
    declared = {
        (group.name, port.label): port
        for group in job.task_groups
        if group.has_own_network
        for port in (*group.networks[0].reserved_ports, *group.networks[0].dynamic_ports)
        # only the ingress nodes can use that of a route
        if port.label not in group.route_ports
    }
    places: dict[tuple[str, str], list[str]] = {}
    # an allocation keeps the mappings of its start, when its node may have had other settings
    has_older: set[tuple[str, str]] = set()
    with suppress(EncampError):
        if not (declared and session.call(FEATURES).has_private_ports):
            return []
        for alloc in session.call(ALLOC_LIST, job=job.id, namespace=job.namespace).allocations:
            for port in alloc.allocated_resources.shared.ports:
                key = alloc.task_group, port.label
                if key in declared and not alloc.terminal:
                    places.setdefault(key, []).append(host_port(port.host_ip, port.value))
                    if alloc.create_index < index:
                        has_older.add(key)
    lines = []
    for (group, label), found in sorted(places.items()):
        listed = first_of(sorted(found), _LISTED_MAX)
        if declared[group, label].all_addresses:
            reach = "and at all other addresses"
        elif (group, label) in has_older:
            reach = "as before; `encamp cluster status` lists the ports that are public"
        else:
            reach = "and at no other address"
        lines.append(f"Port {label} of {group}: at {listed}, {reach}")
    return lines
