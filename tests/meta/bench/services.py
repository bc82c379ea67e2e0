"""services: 10,000 services on 100 nodes: the leader at rest, all nodes coming back, and 1,000 programs that follow."""

import asyncio
import time
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from pathlib import Path

import psutil
from msgspec.structs import replace

from daemon.agent.http_listener import HttpListener
from daemon.api import catalog as api
from daemon.config.settings import AgentConfig, Ports
from daemon.model.job import Job
from daemon.model.networking.service import Check, Service
from daemon.model.scheduling.scheduler_config import SPREAD, SchedulerConfig
from daemon.rpc.dispatch import Dispatcher
from tests.meta.bench import consul
from tests.meta.bench.fleet_site import Site, processor_s, site
from tests.meta.bench.list import COUNT, make_job
from tests.meta.bench.placing import register_jobs
from tests.meta.bench.report import Figure
from tests.support.harness import with_word

NODES, JOBS, FOLLOWERS, CHANGES = 100, 100, 1_000, 200
REST_S, BACK_S, SETTLE_S, LIMIT_S = 30.0, 60.0, 5.0, 600.0
_S = 1_000_000_000


def run(scale: float) -> list[Figure]:
    """Measure."""
    return asyncio.run(measure(scale))


async def measure(scale: float) -> list[Figure]:
    """Fill the cluster with services, and look at it in several ways."""
    jobs = max(8, round(JOBS * scale))
    count = jobs * COUNT
    async with site(NODES, 1) as here, asyncio.timeout(LIMIT_S):
        await here.let_in()
        # else a few nodes would get all of them
        config = api.SchedulerConfigRequest(scheduler_config=SchedulerConfig(scheduler_algorithm=SPREAD))
        await here.client.call(api.SCHEDULER_SET_CONFIG, config)
        await register_jobs(here.client, [_with_service(number) for number in range(jobs)])
        await _offered(here, count)
        await asyncio.sleep(SETTLE_S)
        shares = await here.shares(max(5.0, REST_S * scale))
        rest = Figure(
            name="services",
            value=shares.pop("leader"),
            unit="% of a core",
            better="lower",
            includes=f"the leader at rest: {count:,} services on {NODES} nodes",
            leaves_out="the checks: nodes make them, and report changes only",
            phases={f"{name} (% of a core)": share for name, share in shares.items()},
        )
        followed = await _followed(here, min(FOLLOWERS, count // 2), jobs)
        # those of the last jobs are gone by now
        names = [f"job-{at // COUNT:05d}-{at % COUNT}" for at in range(count - 2 * CHANGES)]
        for_consul = await consul.measure(here, names[::-1], max(5.0, REST_S * scale), scale)
        return [rest, followed, *for_consul, await _back(here, max(10.0, BACK_S * scale))]


def _with_service(number: int) -> Job:
    job = make_job(number)
    check = Check(name="alive", type="tcp", interval_ns=10 * _S, timeout_ns=_S)
    service = Service(name=f"{job.id}-${{NOMAD_ALLOC_INDEX}}", port_label="80", checks=(check,))
    return replace(job, task_groups=(replace(job.task_groups[0], services=(service,)),))


async def _offered(here: Site, count: int) -> None:
    """Wait until the servers know so many services."""
    while True:
        found, token = 0, ""
        while True:
            page = await here.client.call(api.SERVICE_LIST, api.Query(per_page=1_000, next_token=token))
            found, token = found + len(page.services), page.next_token
            if not token:
                break
        if found >= count:
            return
        await asyncio.sleep(0.5)


async def _followed(here: Site, followers: int, jobs: int) -> Figure:
    """Compare what changes of other services cost, without and with programs that wait."""
    door = HttpListener(AgentConfig(ports=Ports(http=0)))
    # its process calls the leader, which runs elsewhere
    door._rpc_socket = lambda: asyncio.sleep(0, here.socket)
    door.open(Dispatcher(), Path())
    try:
        last = [f"job-{jobs - 1 - at // COUNT:05d}-{at % COUNT}" for at in range(2 * CHANGES)]
        async with _waiting(here, door.port, ["job-00000-0"]):
            alone_s = await _change(here, last[:CHANGES])
        names = [f"job-{at // COUNT:05d}-{at % COUNT}" for at in range(followers)]
        async with _waiting(here, door.port, names) as waiting:
            with_them_s = await _change(here, last[CHANGES:])
            woken = sum(each.done() for each in waiting)
    finally:
        await door.close()
    return Figure(
        name="services.followers",
        value=1000 * (with_them_s - alone_s) / CHANGES,
        unit="ms",
        better="lower",
        includes=f"processor time that {followers:,} parked HTTP calls add to the change of another service, in the "
        "leader and in the process that answers HTTP",
        phases={"without them (ms)": 1000 * alone_s / CHANGES, "calls that were answered": float(woken)},
    )


@asynccontextmanager
async def _waiting(here: Site, port: int, names: Iterable[str]) -> AsyncIterator[list[asyncio.Task[bytes]]]:
    """HTTP calls, each of which waits for a change of one service."""
    calls, writers = [], []
    for name in names:
        index = (await here.client.call(api.SERVICE_GET, api.ServiceGetRequest(name=name))).index
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        words = f"GET /v1/service/{name}?index={index}&wait=5m HTTP/1.1\r\nHost: localhost\r\n\r\n"
        writer.write(words.encode())
        writers.append(writer)
        calls.append(asyncio.create_task(reader.read(1)))
    await asyncio.sleep(SETTLE_S)
    try:
        yield calls
    finally:
        for call in calls:
            call.cancel()
        for writer in writers:
            writer.close()


async def _change(here: Site, names: Iterable[str]) -> float:
    """Remove the only instance of each service. Returns the processor time of all who have to do with it."""
    http = with_word("daemon.http", psutil.Process().children())[0]
    before = here.processor_s()["leader"] + processor_s(http.pid)
    for name in names:
        (found,) = (await here.client.call(api.SERVICE_GET, api.ServiceGetRequest(name=name))).instances
        await here.client.call(api.SERVICE_DELETE, api.ServiceDeleteRequest(name=name, id=found.id))
    return here.processor_s()["leader"] + processor_s(http.pid) - before


async def _back(here: Site, seconds: float) -> Figure:
    """Let all nodes come back at the same time, and count those that are taken for down."""
    await here.restart()
    began, down = time.monotonic(), set[str]()
    before = here.processor_s()["leader"]
    while time.monotonic() < began + seconds:
        nodes = (await here.client.call(api.NODE_LIST, api.Query(per_page=1_000), timeout_s=60)).nodes
        down.update(node.id for node in nodes if node.status != "ready")
        await asyncio.sleep(0.5)
    used_s, span_s = here.processor_s()["leader"] - before, time.monotonic() - began
    return Figure(
        name="services.back",
        value=float(len(down)),
        unit="nodes",
        better="lower",
        includes=f"nodes that were taken for down in the first {seconds:.0f} s after all servers had lost their power",
        phases={"the leader meanwhile (% of a core)": 100 * used_s / span_s},
    )
