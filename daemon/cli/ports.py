"""Says where the mapped ports of a job are, and who reaches them."""

from daemon.api.allocs import ALLOC_LIST
from daemon.api.autopilot import FEATURES, Features
from daemon.cli.connection.session import Session
from daemon.cli.terminal.text import first_of
from daemon.model.errors import EncampError
from daemon.model.job import Job
from daemon.model.networking.addresses import host_port
from daemon.model.networking.mapped_ports import is_undecided, mapped_ports
from daemon.model.resources import Port

_LISTED_MAX = 3


def port_lines(session: Session, job: Job, index: int) -> list[str]:
    """Nothing if the caller may not read its allocations. `index`: that of the job's submission."""
    declared = {(group.name, port.label): port for group in job.task_groups for port in mapped_ports(group)}
    if not declared:
        return []
    places: dict[tuple[str, str], list[str]] = {}
    # an allocation keeps the mappings of its start, when its node may have had other settings
    has_older: set[tuple[str, str]] = set()
    try:
        asked_features = session.begin(FEATURES)
        allocs = session.call(ALLOC_LIST, job=job.id, namespace=job.namespace).allocations
        features = asked_features()
    except EncampError:
        return []
    for alloc in allocs:
        for port in alloc.allocated_resources.shared.ports:
            key = alloc.task_group, port.label
            if key in declared and not alloc.terminal:
                host = "127.0.0.1" if declared[key].loopback else declared[key].address or port.host_ip
                places.setdefault(key, []).append(host_port(host, port.value))
                if alloc.create_index < index:
                    has_older.add(key)
    lines = []
    for (group, label), found in sorted(places.items()):
        if reach := _reach(job, declared[group, label], features, is_older=(group, label) in has_older):
            lines.append(f"Port {label} of {group}: at {first_of(sorted(found), _LISTED_MAX)}, {reach}")
    return lines


def _reach(job: Job, port: Port, features: Features, *, is_older: bool) -> str:
    """ "": the port is as the job file says, and as under Nomad."""
    if port.all_addresses:
        return "and at all other addresses"
    if port.private or (features.guards_ports and is_undecided(port)):
        remedy = "an address such as 0.0.0.0:" if job.is_project else "`public = true`"
        return f"for the cluster's nodes and private networks; {remedy} opens it to everybody"
    if port.public:
        return "for everybody"
    if not features.has_private_ports:
        return ""
    return (
        "as before; `encamp cluster status` lists the ports that are public"
        if is_older
        else "and at no other address"
    )
