"""The nodes of the large cluster: those of the benchmarks, with an invented usage. They have no logs and no files.

`python -m contrib.pictures.invented_nodes CROWD` is used like `tests.meta.bench.fleet_nodes`.
"""

import asyncio
import math
import random
import sys
import time

import msgspec

from daemon.api import catalog as api
from daemon.rpc.dispatch import Call, Dispatcher
from tests.meta.bench import fleet_nodes

_MB = 1 << 20


def _share(id_: str, resource: str) -> float:
    """Between 0 and 1: each object has a level of its own, and varies around it."""
    chance = random.Random(id_ + resource)
    return chance.uniform(0.2, 0.8) + 0.1 * math.sin(time.time() / chance.uniform(2, 9))


async def _host(request: api.IdQuery, call: Call) -> api.HostStatsResponse:
    used = round(8192 * _MB * _share(request.id, "memory"))
    return api.HostStatsResponse(
        cpu_percent=100 * _share(request.id, "cpu"),
        cpu_mhz=10_000 * _share(request.id, "cpu"),
        memory_total_bytes=8192 * _MB,
        memory_used_bytes=used,
        memory_available_bytes=8192 * _MB - used,
        disk_total_bytes=50_000 * _MB,
        disk_used_bytes=9_000 * _MB,
        uptime_s=400_000,
        timestamp_ns=time.time_ns(),
    )


async def _alloc(request: api.IdQuery, call: Call) -> api.AllocStatsResponse:
    usage = api.TaskUsage(
        cpu_mhz=250 * _share(request.id, "cpu"),
        memory_rss_bytes=round(256 * _MB * _share(request.id, "memory")),
        timestamp_ns=time.time_ns(),
    )
    return api.AllocStatsResponse(tasks={"task": usage})


if __name__ == "__main__":
    dispatcher = Dispatcher()
    dispatcher.serve(api.NODE_STATS, _host)
    dispatcher.serve(api.ALLOC_STATS, _alloc)
    asyncio.run(fleet_nodes.main(msgspec.json.decode(sys.argv[1], type=fleet_nodes.Crowd), dispatcher))
