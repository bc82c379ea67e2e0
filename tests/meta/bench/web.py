"""web: how soon each view of the web page shows its content, with 10,000 nodes and 10,000 jobs."""

import asyncio
import random
import statistics
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.job import Job
from daemon.model.resources import Resources
from tests.meta.bench.cluster import make_node
from tests.meta.bench.list import make_job
from tests.meta.bench.placing import cluster, free_ports, placed, register_jobs, register_nodes
from tests.meta.bench.report import Figure
from tests.support.browser import chromium

NODES = JOBS = 10_000
LOADS = 3
#: the path of a view -> an element of its content. `{alloc}` is the id of an allocation.
VIEWS = {
    "": "tbody tr",
    "jobs": "tbody tr",
    "jobs?search=job-0001&sort=running": "tbody tr",
    "jobs/job-00000@default": "tbody tr",
    "allocations": "tbody tr",
    "allocations/{alloc}": ".facts",
    "deployments": ".card",
    "evaluations": "tbody tr",
    "services": ".card",
    "variables": ".card",
    "clients": "tbody tr",
    "clients/node-00001": ".facts",
    "topology": "canvas, .machine",
}


def run(scale: float) -> list[Figure]:
    """Measure."""
    return asyncio.run(_measure(scale))


def varied_job(number: int) -> Job:
    """Jobs of several sizes; one in 500 fits nowhere."""
    job, chance = make_job(number), random.Random(number)
    group = job.task_groups[0]
    memory_mb = 99_000 if number % 500 == 7 else chance.choice((256, 512, 1024, 3072))
    task = replace(
        group.tasks[0], resources=Resources(cpu=chance.choice((250, 500, 2000)), memory_mb=memory_mb)
    )
    return replace(job, task_groups=(replace(group, count=chance.choice((1, 2, 3, 6)), tasks=(task,)),))


@asynccontextmanager
async def large_cluster(scale: float) -> AsyncIterator[tuple[str, str]]:
    """A real server with invented nodes. Gives the URL of its web page, and the id of an allocation."""
    (port,) = free_ports(1)
    async with cluster(1, http_port=port) as running:
        nodes = [
            replace(
                make_node(n, classes=5, cpu=10_000, memory_mb=8_192, disk_mb=50_000),
                datacenter=f"dc{n % 3 + 1}",
            )
            for n in range(max(10, round(NODES * scale)))
        ]
        jobs = [varied_job(n) for n in range(max(20, round(JOBS * scale)))]
        await register_nodes(running.client, nodes)
        await register_jobs(running.client, jobs)
        await placed(running.client, len(jobs), 600)
        await running.quiet()
        listed = await running.client.call(api.ALLOC_LIST, api.AllocListRequest(job="job-00000"))
        yield f"http://127.0.0.1:{port}/ui/", listed.allocations[0].id


async def _measure(scale: float) -> list[Figure]:
    async with large_cluster(scale) as (url, alloc):
        return await asyncio.to_thread(figures, url, alloc, scale)


def figures(url: str, alloc: str, scale: float) -> list[Figure]:
    """Load each view with an empty cache."""
    times, sizes = {}, {}
    with chromium() as browser:
        for path, content in VIEWS.items():
            loads = [_load(browser, url + path.format(alloc=alloc), content) for _ in range(LOADS)]
            times[f"/ui/{path} (ms)"] = statistics.median(each for each, _ in loads)
            sizes[f"/ui/{path} (KB)"] = max(each for _, each in loads)
    size = f"{round(NODES * scale):,} nodes and {round(JOBS * scale):,} jobs"
    return [
        Figure(
            name="web.view",
            value=max(times.values()),
            unit="ms",
            better="lower",
            includes=f"the slowest view, from its URL until its content, in Chromium with an empty cache: {size}",
            leaves_out="the network; the start of the HTTP process",
            phases=times,
        ),
        Figure(
            name="web.load",
            value=max(sizes.values()),
            unit="KB",
            better="lower",
            includes="the largest first load: the files of the page and the data of the view, as they are sent",
            phases=sizes,
        ),
    ]


def _load(browser, url, content) -> tuple[float, float]:  # type: ignore[no-untyped-def]
    """Milliseconds and kilobytes."""
    with browser.new_context(viewport={"width": 1440, "height": 900}) as context:
        page, ended, streamed = context.new_page(), {}, {}
        network = context.new_cdp_session(page)
        network.on(
            "Network.loadingFinished", lambda e: ended.update({e["requestId"]: e["encodedDataLength"]})
        )
        network.on(
            "Network.dataReceived",
            lambda e: streamed.update(
                {e["requestId"]: streamed.get(e["requestId"], 0) + e["encodedDataLength"]}
            ),
        )
        network.send("Network.enable")
        began = time.monotonic()
        page.goto(url, wait_until="commit")
        page.wait_for_function("content => !!document.querySelector(content)", arg=content)
        taken_ms = 1000 * (time.monotonic() - began)
        page.wait_for_timeout(300)
        return taken_ms, sum((streamed | ended).values()) / 1000
