"""leader: the CPU time of a server for the reports of nodes, and for taking over many active deployments."""

import asyncio

from tests.meta.bench.list import COUNT, make_job, make_nodes, report_running, restart_s
from tests.meta.bench.placing import Cluster, cluster, placed, register_jobs, register_nodes, stats
from tests.meta.bench.report import Figure

JOBS = 10_000


def run(scale: float) -> list[Figure]:
    return asyncio.run(measure(scale))


async def cpu_s(running: Cluster) -> float:
    """Of the server and its worker, once both are idle."""
    await running.quiet()
    return sum((await stats(running.client))["process"].values())


async def measure(scale: float) -> list[Figure]:
    jobs, nodes = max(1, round(JOBS * scale)), make_nodes(1)[: max(1, round(5000 * scale))]
    async with cluster(1) as running:
        await register_nodes(running.client, nodes)
        await register_jobs(running.client, [make_job(number) for number in range(jobs)])
        allocs = await placed(running.client, jobs * COUNT, 900)
        before_s = await cpu_s(running)
        await report_running(running.client, nodes)
        rate = allocs / (await cpu_s(running) - before_s)
        await restart_s(running, allocs)
        before_s, after_s = -1.0, await cpu_s(running)
        while after_s - before_s > 0.1:
            await asyncio.sleep(1)
            before_s, after_s = after_s, await cpu_s(running)
        takeover_s = before_s - (await stats(running.client))["elected"]["cpu_s"]
    what = f"CPU time from the election until the server is idle, with {jobs:,} active deployments"
    return [
        Figure("leader.reports", rate, "a second of CPU", "higher", f"{allocs:,} allocations that start"),
        Figure("leader.takeover", takeover_s, "s", "lower", what, "loading the state"),
    ]
