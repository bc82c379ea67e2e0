"""tui: the terminal UI with 10,000 nodes, and what 20 people who watch 100,000 allocations cost the leader."""

import asyncio
import json
import os
import pty
import signal
import subprocess
import sys
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

from daemon.api.views import VIEW_STREAM, ViewRequest, ViewSpec
from daemon.rpc.client import Client
from tests.meta.bench.cluster import make_node
from tests.meta.bench.list import COUNT, make_job
from tests.meta.bench.placing import cluster, placed, register_jobs, register_nodes
from tests.meta.bench.report import Figure

NODES, JOBS, WATCHERS = 10_000, 1_000, 20
SPAN_S = 15.0
STARTS = 7
TABLES = ("jobs", "allocs", "nodes", "evals")


def run(scale: float) -> list[Figure]:
    """Measure both sides."""
    return [_screen(scale), asyncio.run(_watched(scale))]


def _screen(scale: float) -> Figure:
    nodes = max(10, round(NODES * scale))
    words = [sys.executable, "-m", "tests.meta.bench.tui_screen", str(nodes)]
    done = subprocess.run(words, capture_output=True, text=True, check=True)
    found = json.loads(done.stdout)
    return Figure(
        name="tui.key",
        value=found["key_95_ms"],
        unit="ms",
        better="lower",
        includes=f"95% of the key presses in a table of {nodes:,} nodes, until the screen is painted",
        leaves_out="the terminal; the way to the server, for which no key waits",
        phases={
            "half of them (ms)": found["key_ms"],
            **_start(),
            "processor at rest (%)": found["rest_percent"],
            "memory (MB)": found["memory_mb"],
        },
    )


def _start() -> dict[str, float]:
    """How long a terminal is empty after `encamp tui` was typed, without an agent."""
    times = sorted(map(_first_frame, range(STARTS)))
    title_s, frame_s = times[len(times) // 2]
    return {"start until the title (ms)": 1000 * title_s, "start until the whole frame (ms)": 1000 * frame_s}


def _first_frame(_: int) -> tuple[float, float]:
    began = time.monotonic()
    pid, terminal = pty.fork()
    if pid == 0:
        os.environ.update(TERM="xterm-256color", ENCAMP_ADDR="ipc:///nobody", COLUMNS="120", LINES="40")
        os.execv(sys.executable, [sys.executable, "-m", "daemon.cli.main", "tui"])
    try:
        seen = os.read(terminal, 65536)
        title_s = time.monotonic() - began
        # the names of the keys are at the foot of the screen
        while b"menu" not in seen:
            seen += os.read(terminal, 65536)
        return title_s, time.monotonic() - began
    finally:
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
        os.close(terminal)


async def _watched(scale: float) -> Figure:
    nodes, jobs = max(10, round(NODES * scale)), max(1, round(JOBS * scale))
    async with cluster(1) as running:
        made = [make_node(n, classes=5, cpu=10_000, memory_mb=8_192, disk_mb=50_000) for n in range(nodes)]
        await register_nodes(running.client, made)
        await register_jobs(running.client, [make_job(n) for n in range(jobs)])
        await placed(running.client, jobs * COUNT, 300)
        pid = running.processes[0].pid
        alone = await _share(pid, running.client)
        async with _watchers(running.client):
            watched = await _share(pid, running.client)
    return Figure(
        name="tui.watched",
        value=watched - alone,
        unit="% of a core",
        better="lower",
        includes=f"what {WATCHERS} watchers add to a server with {nodes:,} nodes and {jobs * COUNT:,} allocations, "
        "while something changes every 100 ms",
        phases={"without watchers": alone, "with watchers": watched},
    )


@asynccontextmanager
async def _watchers(client: Client) -> AsyncIterator[None]:
    """People who look at different tables, each at another place."""
    async with AsyncExitStack() as stack:
        tasks = []
        for number in range(WATCHERS):
            spec = ViewSpec(
                table=TABLES[number % len(TABLES)], start=100 * (number // len(TABLES)), count=100
            )
            stream = await stack.enter_async_context(client.stream(VIEW_STREAM, ViewRequest(spec=spec)))

            async def read(stream=stream) -> None:  # type: ignore[no-untyped-def]
                while await stream.recv() is not None:
                    pass

            tasks.append(asyncio.create_task(read()))
        try:
            yield
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)


async def _share(pid: int, client: Client) -> float:
    """Percent of a core that the server uses while small jobs are changed."""
    await asyncio.sleep(2.0)
    before, began = _cpu_s(pid), time.monotonic()
    while time.monotonic() - began < SPAN_S:
        await register_jobs(client, [make_job(0)])
        await asyncio.sleep(0.1)
    return 100 * (_cpu_s(pid) - before) / (time.monotonic() - began)


def _cpu_s(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / 100
