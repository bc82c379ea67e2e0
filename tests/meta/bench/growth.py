"""growth: how the leader's processor time, memory and traffic grow with the nodes, and with the allocations.

The nodes are those of the workload `fleet`, and the allocations those of `list`. Each size gets a new cluster.
"""

import asyncio
import shutil
import time
from collections.abc import Iterator

from tests.meta.bench.fleet import LIMIT_S, REST_S, SETTLE_S, cancel_on_sigterm
from tests.meta.bench.fleet_site import processor_s, site, traffic
from tests.meta.bench.list import COUNT, make_job, make_nodes, report_running, restart_s
from tests.meta.bench.placing import cluster, placed, register_jobs, register_nodes
from tests.meta.bench.report import Figure

NODES = (10, 1_000, 5_000, 10_000)
ALLOCATIONS = (100_000, 300_000, 1_000_000)


def run(scale: float) -> Iterator[Figure]:
    """Measure."""
    if shutil.which("ss") is None:
        raise SystemExit("growth: counting the traffic needs `ss`; install iproute2")
    for nodes in sorted({max(NODES[0], round(nodes * scale)) for nodes in NODES}):
        yield asyncio.run(with_nodes(nodes, scale))
    for jobs in sorted({max(1, round(allocs * scale / COUNT)) for allocs in ALLOCATIONS}):
        yield asyncio.run(with_allocations(jobs, scale))


async def with_nodes(nodes: int, scale: float) -> Figure:
    """Three servers at rest, with nodes that have a connection each."""
    cancel_on_sigterm()
    async with site(nodes, 1) as here, asyncio.timeout(LIMIT_S):
        await here.let_in()
        await asyncio.sleep(SETTLE_S)
        before, began = here.leader_traffic(), time.monotonic()
        shares = await here.shares(max(5.0, REST_S * scale))
        rate = (here.leader_traffic() - before) / (time.monotonic() - began)
        memory, leader_changes = here.memory_mb(), await here.leader_changes()
    return Figure(
        name=f"growth.nodes.{nodes}",
        value=memory["leader"],
        unit="MB",
        better="lower",
        includes=f"resident memory of the leader of three servers, at rest with {nodes:,} nodes and no job",
        leaves_out="the memory of the evaluation worker; the headers of packets",
        phases={
            "processor (% of a core)": shares["leader"],
            "traffic (KB/s)": rate / 1e3,
            "a follower (MB)": memory["a follower"],
            "a follower (% of a core)": shares["a follower"],
            "changes of leader": float(leader_changes),
        },
    )


async def with_allocations(jobs: int, scale: float) -> Figure:
    """One server that places allocations, and then gets the report of each that it runs."""
    nodes = make_nodes(scale)
    async with cluster(1) as running:
        await register_nodes(running.client, nodes)
        pid = running.processes[0].pid
        empty_mb, empty_s, empty_bytes = running.memory_mb(), processor_s(pid), traffic(pid)
        await register_jobs(running.client, [make_job(number) for number in range(jobs)])
        allocs = await placed(running.client, jobs * COUNT, LIMIT_S)
        await running.quiet()
        placed_s = processor_s(pid)
        await report_running(running.client, nodes)
        await running.quiet()
        memory_mb = running.memory_mb()
        phases = {
            "before the first job (MB)": empty_mb,
            "placing (processor s)": placed_s - empty_s,
            "reports (processor s)": processor_s(pid) - placed_s,
            "traffic for both (MB)": (traffic(pid) - empty_bytes) / 1e6,
            "start, just after (s)": await restart_s(running, allocs),
        }
        await running.stop()
        phases["data directory (MB)"] = sum(path.stat().st_size for path in running.directory.iterdir()) / 1e6
    return Figure(
        name=f"growth.allocations.{allocs}",
        value=memory_mb,
        unit="MB",
        better="lower",
        includes=f"resident memory of one server with {allocs:,} running allocations on {len(nodes):,} nodes",
        leaves_out="the memory of the evaluation worker; connections of the nodes; the log for other servers",
        phases=phases,
    )
