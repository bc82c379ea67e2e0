"""c1m-raft: what three servers cost against one, how long a write takes, and how long nobody leads after a crash.

All in one run, so that the figures can be compared.
"""

import asyncio
import time

from daemon.api import catalog as api
from daemon.model.errors import EncampError
from tests.meta.bench import c1m
from tests.meta.bench.placing import Cluster, cluster, has_leader
from tests.meta.bench.report import Figure

WRITES, CRASHES = 2_000, 5


def run(scale: float) -> list[Figure]:
    """Measure."""
    return asyncio.run(measure(scale))


async def measure(scale: float) -> list[Figure]:
    """c1m on one server and on three, in turn; then single writes, then crashes of the leader."""
    jobs = max(1, round(c1m.JOBS * scale))
    three = await c1m.placements("c1m-raft", jobs, 3)
    one = await c1m.placements("c1m-raft.one_server", jobs, 1)
    three.phases["share of one server (%)"] = 100 * three.value / one.value
    writes = max(50, round(WRITES * scale))
    return [
        three,
        one,
        await latency(writes, 1),
        await latency(writes, 3),
        await failover(max(1, round(CRASHES * scale))),
    ]


async def latency(writes: int, servers: int) -> Figure:
    """One write after the other, from the call to the answer."""
    async with cluster(1, servers) as running:
        took: list[float] = []
        for number in range(writes):
            start = time.perf_counter()
            await running.client.call(
                api.SCHEDULER_SET_CONFIG, api.SchedulerConfigRequest(scheduler_config=_config(number))
            )
            took.append((time.perf_counter() - start) * 1000)
    took.sort()
    return Figure(
        name=f"c1m-raft.write_{servers}",
        value=took[len(took) // 2],
        unit="ms (p50)",
        better="lower",
        includes=f"{writes} writes one after the other, each acknowledged when it is on the disks of a quorum of "
        f"{servers} server(s) and applied; loopback, through whichever server the client speaks with",
        phases={"p99 (ms)": took[int(len(took) * 0.99)], "slowest (ms)": took[-1]},
    )


def _config(number: int) -> object:
    from daemon.model.scheduling.scheduler_config import SchedulerConfig

    return SchedulerConfig(memory_oversubscription_enabled=bool(number % 2))


async def failover(crashes: int) -> Figure:
    """kill -9 of the leader, until another one has taken a write."""
    took: list[float] = []
    async with cluster(1, 3) as running:
        for _ in range(crashes):
            number = await leader_number(running)
            running.processes[number].kill()
            start = time.monotonic()
            await running.processes[number].wait()
            while not await writes_again(running):
                await asyncio.sleep(0.005)
            took.append(time.monotonic() - start)
            running.processes[number] = await running.spawn(running.seats[number])
            await running._address(running.processes[number], 60)
            while not await has_leader(running.client):
                await asyncio.sleep(0.05)
    return Figure(
        name="c1m-raft.failover",
        value=sorted(took)[len(took) // 2],
        unit="s (median)",
        better="lower",
        includes=f"{crashes} times kill -9 of the leader of three servers, until a write is acknowledged again",
        phases={"longest (s)": max(took)},
        repeats=took,
    )


async def leader_number(running: Cluster) -> int:
    """Which process leads."""
    answer = await running.client.call(api.STATUS_LEADER, api.Query())
    port = int(answer.leader.rpartition(":")[2])
    return next(number for number, seat in enumerate(running.seats) if seat.port == port)


async def writes_again(running: Cluster) -> bool:
    """Whether a write is acknowledged."""
    try:
        await running.client.call(
            api.SCHEDULER_SET_CONFIG, api.SchedulerConfigRequest(scheduler_config=_config(0)), timeout_s=20
        )
    except EncampError:
        return False
    return True
