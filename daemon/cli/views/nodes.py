"""Nodes: the list, and one node with drivers, resources and events. Pure."""

from collections.abc import Mapping, Sequence

from daemon.api.node_list import NodeStub
from daemon.cli.terminal.text import Cell, Report, clean, iso, pairs, short, size, span, status, table
from daemon.model.node import (
    BEHIND_NAT,
    PLUGIN_PROBLEM,
    PRIVATE_NETWORK_PROBLEM,
    DrainMetadata,
    Node,
    NodeQuarantine,
)
lazy from daemon.api.nodes import HostStatsResponse, NodeResponse
lazy from daemon.cli.following.drain_watch import deadline_words


def node_list(stubs: Sequence[NodeStub], *, verbose: bool = False) -> Report:
    if not stubs:
        return ["No nodes registered"]
    header = ["ID", "Node Pool", "DC", "Name", "Class", "Drain", "Eligibility", "Status"]
    rows: list[list[Cell]] = [
        [
            short(stub.id, verbose),
            stub.node_pool,
            stub.datacenter,
            stub.name,
            stub.node_class,
            str(stub.drain).lower(),
            status(_eligibility(stub)),
            status(stub.status),
        ]
        for stub in stubs
    ]
    if verbose:
        header[5:5] = ["Address", "Version"]
        for row, stub in zip(rows, stubs, strict=True):
            row[5:5] = [stub.address, stub.version]
    return table(header, rows)


def _eligibility(stub: NodeStub) -> str:
    """Whether the node gets new work, or why not."""
    if stub.quarantine:
        return "quarantined"
    is_full = stub.disk_problem and stub.scheduling_eligibility == "eligible"
    return "disk-full" if is_full else stub.scheduling_eligibility


def node_pairs(
    node: Node, *, volumes: Sequence[str] = (), private_subnet: str = "", time_ns: int = 0
) -> Report:
    """The facts of a node; `volumes` are its dynamic ones, and `time_ns` is the current time."""
    drivers = ",".join(sorted(name for name, info in node.drivers.items() if info.healthy))
    items: list[tuple[str, Cell]] = [
        ("ID", node.id),
        ("Name", node.name),
        ("Node Pool", node.node_pool),
        ("Class", node.node_class),
        ("DC", node.datacenter),
        ("Drain", str(node.drain_strategy is not None).lower()),
        ("Eligibility", status(node.scheduling_eligibility)),
        ("Status", status(node.status)),
    ]
    if node.status_description:
        items.append(("Status Description", node.status_description))
    if node.restart is not None:
        items.append(("Agent", "restarting; its tasks continue, and the node accepts no new allocations"))
    if node.disk_problem:
        items.append(
            (
                "Storage",
                clean(f"{node.disk_problem}; its tasks continue, and the node accepts no new allocations"),
            )
        )
    if node.network_problem:
        items.append(("Network", clean(node.network_problem)))
    if problem := node.attributes.get(PRIVATE_NETWORK_PROBLEM):
        items.append(("Private Network", f"it takes no part: {problem}"))
    elif private_subnet:
        where = ", behind NAT" if BEHIND_NAT in node.attributes else ""
        items.append(("Private Network", private_subnet + where))
    mark = node.quarantine
    if mark is not None:
        items.append(("Quarantine", clean(_quarantine(mark))))
    if node.drain_strategy is not None:
        items.append(("Drain Deadline", deadline_words(node.drain_strategy, time_ns)))
    if node.last_drain is not None:
        items.append(("Last Drain", _last_drain(node.last_drain)))
    networks = node.node_resources.host_networks
    if networks:
        items.append(
            ("Host Networks", ",".join(f"{name}={networks[name].addresses[0]}" for name in sorted(networks)))
        )
    items += [
        ("Host Volumes", ",".join(sorted({*node.host_volumes, *volumes}))),
        ("Healthy Drivers", drivers),
    ]
    return pairs(items)


def _quarantine(mark: NodeQuarantine) -> str:
    """Whether the quarantine is in effect, since when, and why."""
    word = f"no ({mark.held_back}), but suspect since" if mark.held_back else "since"
    return f"{word} {iso(mark.since_ns)}: {mark.reason}"


def _last_drain(last: DrainMetadata) -> str:
    text = f"{last.status}, from {iso(last.started_at_ns)}"
    if last.status != "draining":
        text += f" to {iso(last.updated_at_ns)}"
    notes = ", ".join(f"{key}={value}" for key, value in sorted(last.meta.items()))
    return clean(f"{text} ({notes})" if notes else text)


def drivers(node: Node) -> Report:
    """All drivers, and why a driver is not available."""
    rows: list[list[Cell]] = [
        [
            name,
            str(info.detected).lower(),
            str(info.healthy).lower(),
            info.health_description,
        ]
        for name, info in sorted(node.drivers.items())
    ]
    return table(("Driver", "Detected", "Healthy", "Message"), rows) if rows else []


def plugin_problems(node: Node) -> list[str]:
    """Fingerprinters and device plugins that fail, and plugins that are not used."""
    return [clean(text) for key, text in sorted(node.attributes.items()) if key.startswith(PLUGIN_PROBLEM)]


def node_events(node: Node) -> Report:
    """The events of a node, newest first."""
    rows: list[list[Cell]] = [
        [iso(event.timestamp_ns), event.subsystem, event.message]
        for event in sorted(node.events, key=lambda event: -event.timestamp_ns)
    ]
    return table(("Time", "Subsystem", "Message"), rows) if rows else []


def allocated(answer: NodeResponse) -> Report:
    """The resources that allocations use, and the total available to them."""
    total, kept = answer.node.node_resources, answer.node.reserved
    row: list[Cell] = [
        f"{answer.allocated_cpu}/{total.cpu_shares - kept.cpu_shares} MHz",
        f"{answer.allocated_memory_mb}/{total.memory_mb - kept.memory_mb} MiB",
        f"{answer.allocated_disk_mb}/{total.disk_mb - kept.disk_mb} MiB",
        str(answer.allocations),
    ]
    return table(("CPU", "Memory", "Disk", "Alloc Count"), [row])


def host_usage(stats: HostStatsResponse) -> Report:
    """The current resource usage of the machine."""
    row: list[Cell] = [
        f"{stats.cpu_percent:.1f}%",
        f"{size(stats.memory_used_bytes)}/{size(stats.memory_total_bytes)}",
        f"{size(stats.disk_used_bytes)}/{size(stats.disk_total_bytes)}",
        span(stats.uptime_s),
    ]
    return table(("CPU", "Memory", "Disk", "Uptime"), [row])


def facts(items: Mapping[str, str]) -> Report:
    """Attributes or meta values, sorted."""
    return pairs(sorted(items.items()))
