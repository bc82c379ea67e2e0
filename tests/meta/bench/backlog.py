"""backlog: what a dispatched job costs in queues of several lengths, and what its node keeps afterwards."""

import asyncio
import json
import tempfile
from collections.abc import Iterator
from pathlib import Path

from tests.meta.bench import beside_requests as requests
from tests.meta.bench.beside import ask
from tests.meta.bench.beside_agents import ENCAMP, Running, make_keys, running
from tests.meta.bench.report import Figure

LENGTHS, ROOM = (150, 1_500, 15_000), 4


def run(scale: float) -> Iterator[Figure]:
    """Needs root."""
    for length in sorted({min(each, round(LENGTHS[-1] * scale)) for each in LENGTHS}):
        with tempfile.TemporaryDirectory(prefix="encamp-bench-") as folder:
            make_keys(top := Path(folder))
            with running(ENCAMP, "server", top) as server, running(ENCAMP, "node", top, server) as node:
                server.until_ready()
                yield ask(server, measure(server, node, length), 3600)


async def measure(server: Running, node: Running, length: int) -> Figure:
    await requests.dispatch_one(3, ROOM)
    before = [sum(each.cpu_s().values()) for each in (server, node)]
    phases, held = {"node before (MB)": node.memory_mb()}, 0
    await requests.ask_all("PUT", "/v1/job/short/dispatch", [b"{}"] * length)
    client = await requests.connected()
    while json.loads(await client.ask("GET", "/v1/job/short/summary"))["Children"]["Dead"] < length + 3:
        held = max(held, len(list((node.directory / "data/alloc").iterdir())))
        await asyncio.sleep(0.2)
    server_ms, node_ms = (
        (sum(each.cpu_s().values()) - used_s) * 1000 / length
        for each, used_s in zip((server, node), before, strict=True)
    )
    phases |= {
        "node after (MB)": node.memory_mb(),
        "node CPU for each (ms)": node_ms,
        "most allocations held": held,
    }
    what = f"CPU time of the server's processes for each of {length:,} jobs, with room for {ROOM}"
    return Figure(f"backlog.{length}", server_ms, "ms", "lower", what, phases=phases)
