"""Shows one node, for `encamp node status NODE`. The list of nodes starts faster without these imports."""

import time

from daemon.api.allocs import ALLOC_STATS
from daemon.api.nodes import NODE_GET, NODE_STATS, NodeResponse
from daemon.cli.connection.session import Session
from daemon.cli.terminal.text import size, table
from daemon.cli.views import devices
from daemon.cli.views import nodes as view
from daemon.cli.views.jobs import alloc_table
from daemon.model.alloc import Allocation
from daemon.model.errors import EncampError


def print_node(session: Session, node_id: str, stats: bool, verbose: bool, as_json: bool) -> None:
    """Print the node with its allocations. Raises: EncampError."""
    answer = session.call(NODE_GET, id=node_id)
    allocs = session.allocations(node=node_id, namespace="*")
    console = session.console
    if as_json:
        console.json({"Node": answer.node, "Allocations": allocs})
        return
    _details(session, answer, verbose)
    if stats:
        _stats(session, answer, allocs, verbose)
    shown = allocs if verbose else [each for each in allocs if not each.terminal]
    rows = alloc_table(shown, time.time_ns(), verbose=verbose, by_node=True)
    console.section("Allocations", rows or ["No allocations placed"])


def _details(session: Session, answer: NodeResponse, verbose: bool) -> None:
    console = session.console
    console.lines(
        view.node_pairs(
            answer.node, volumes=answer.volumes, private_subnet=answer.private_subnet, time_ns=time.time_ns()
        )
    )
    console.section("Drivers", view.drivers(answer.node))
    console.section("Devices", devices.devices(answer.node))
    console.section("Plugin Problems", view.plugin_problems(answer.node))
    console.section("Node Events", view.node_events(answer.node))
    console.section("Allocated Resources", view.allocated(answer))
    if verbose:
        console.section("Device Group Attributes", devices.attributes(answer.node))
        console.section("Attributes", view.facts(answer.node.attributes))
        console.section("Meta", view.facts(answer.node.meta))


def _stats(session: Session, answer: NodeResponse, allocs: list[Allocation], verbose: bool) -> None:
    console = session.console
    try:
        usage = session.call(NODE_STATS, id=answer.node.id)
    except EncampError as error:
        console.warn(f"cannot read the resource usage of node {answer.node.id[:8]}: {error}")
        return
    console.section("Host Resource Utilization", view.host_usage(usage))
    measured = devices.usage(usage.devices, verbose=verbose)
    console.section("Device Resource Utilization", measured)
    rows: list[list[str]] = []
    for alloc in allocs:
        if alloc.client_status != "running":
            continue
        try:
            tasks = session.call(ALLOC_STATS, id=alloc.id, namespace=alloc.namespace).tasks
        except EncampError as error:
            console.warn(f"cannot read the resource usage of allocation {alloc.id[:8]}: {error}")
            continue
        rows += [
            [alloc.id[:8], name, f"{used.cpu_mhz:.0f} MHz", size(used.memory_rss_bytes), str(used.pids)]
            for name, used in sorted(tasks.items())
        ]
    header = ("Alloc ID", "Task", "CPU", "Memory", "Processes")
    console.section("Allocation Resource Utilization", table(header, rows) if rows else [])
