"""beside: the same commands and HTTP requests for encamp and for Nomad, in turn, with the ratio of each figure."""

from __future__ import annotations

import asyncio
import json
import os
import statistics
import tempfile
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

import psutil

from tests.meta.bench.beside_agents import ENCAMP, HTTP_PORT, OTHER, SLEEP, Product, Running, running
from tests.meta.bench.http_api import CLIENTS, Client, job
from tests.meta.bench.report import Figure
from tests.support.own_network import own_network

TASKS, DISPATCHES, JOBS, REPEATS = 200, 1000, 1000, 20
#: seconds until an agent counts as at rest, and for which its CPU time is then measured.
SETTLE_S, REST_S = 32.0, 10.0
#: what Nomad's helper processes take for each task that runs or starts, with a margin.
TASK_BYTES = 35 * 2**20
LIMIT_S = 900.0

#: name -> unit, and what it includes. Lower is better in every row.
ROWS = {
    "start": ("ms", "`agent -dev` until `node status` shows its node ready"),
    "dev.memory": ("MB", "a development agent at rest: all its processes"),
    "dev.cpu": ("% of a core", "a development agent at rest"),
    "dev.memory_http": ("MB", "a development agent after its first HTTP request"),
    "server.memory": ("MB", "a server with one node, at rest"),
    "server.cpu": ("% of a core", "a server with one node, at rest"),
    "node.memory": ("MB", "a node without tasks, at rest"),
    "node.cpu": ("% of a core", "a node without tasks, at rest"),
    "tasks": ("ms", "{tasks} `raw_exec` tasks, from the request until all are reported as running"),
    "tasks.memory": ("MB", "the agent and its helpers with those tasks, without the tasks' own processes"),
    "job_status": ("ms", "`job status` of that job, as a process"),
    "node_status": ("ms", "`node status`"),
    "alloc_logs": ("ms", "`alloc logs` of one of those tasks"),
    "job_validate": ("ms", "`job validate` of a small file"),
    "job_run": ("ms", "`job run -detach` of that file, which has count 0"),
    "dispatch": (
        "ms",
        "one dispatched job on an idle agent, from the request until it is reported as complete",
    ),
    "dispatches": (
        "ms",
        "{dispatches} of them from 16 clients, until all are complete; {tasks} fit at a time",
    ),
    "register": ("ms", "{jobs} jobs with count 0 from 16 clients, to disk"),
    "list": ("ms", "a page of at most 1,000 jobs"),
}

SMALL_JOB = """
job "small" {
  type = "batch"
  group "g" {
    count = 0
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/true"
      }
    }
  }
}
"""

Rows = Iterator[tuple[str, float]]


def run(scale: float) -> list[Figure]:
    """Measure each group of rows for one product and then for the other. Prints a table of the ratios."""
    sizes = {
        name: max(2, round(size * scale))
        for name, size in (("tasks", TASKS), ("dispatches", DISPATCHES), ("jobs", JOBS))
    }
    if advice := obstacle(sizes["tasks"]):
        print(f"beside is skipped: {advice}")
        return []
    found: dict[Product, dict[str, float]] = {ENCAMP: {}, OTHER: {}}
    with own_network(), tempfile.TemporaryDirectory(prefix="encamp-bench-") as top:
        for part in (at_rest, with_tasks, with_dispatches):
            for product, rows in found.items():
                rows.update(part(product, Path(top), scale, sizes))
    print(f"{'':<18}{'encamp':>10}{'Nomad':>10}{'':<13}encamp/Nomad (lower is better)")
    figures = []
    for name, (unit, includes) in ROWS.items():
        ours, theirs = found[ENCAMP][name], found[OTHER][name]
        ratio = {"encamp/Nomad": ours / theirs} if theirs else {}
        print(f"{name:<18}{ours:>10,.1f}{theirs:>10,.1f} {unit:<12}", *(f"{x:.2f}" for x in ratio.values()))
        phases = {"Nomad": theirs, **ratio}
        figures.append(Figure(f"beside.{name}", ours, unit, "lower", includes.format(**sizes), phases=phases))
    return figures


def obstacle(tasks: int) -> str:
    """Why the comparison cannot run here, and what to do; "" if it can."""
    if not OTHER.program.exists():
        return f"there is no {OTHER.program}; `make test-interop` installs it from conda-forge"
    if os.geteuid() != 0:
        return "run it as root, so that Nomad can be kept in a network namespace"
    if psutil.virtual_memory().available < tasks * TASK_BYTES:
        return f"Nomad needs {tasks * TASK_BYTES / 2**30:.1f} GB of free memory; try SCALE=0.1"
    return ""


def at_rest(product: Product, top: Path, scale: float, sizes: dict[str, int]) -> Rows:
    """The start, and what each role uses while nothing happens."""
    with running(product, "dev", top) as agent:
        yield "start", agent.until_ready() * 1000
        yield from rest({"dev": agent}, scale)
        asyncio.run(ask_all("GET", "/v1/jobs", [b""]))
        yield "dev.memory_http", agent.memory_mb()
    with running(product, "server", top) as server, running(product, "node", top) as node:
        server.until_ready()
        yield from rest({"server": server, "node": node}, scale)


def rest(agents: dict[str, Running], scale: float) -> Rows:
    seconds = max(2.0, REST_S * scale)
    time.sleep(max(1.0, SETTLE_S * scale))
    before = {role: agent.cpu_s() for role, agent in agents.items()}
    time.sleep(seconds)
    for role, agent in agents.items():
        yield f"{role}.cpu", (agent.cpu_s() - before[role]) / seconds * 100
        yield f"{role}.memory", agent.memory_mb()


def with_tasks(product: Product, top: Path, scale: float, sizes: dict[str, int]) -> Rows:
    """Start many tasks, and time the commands while they run."""
    with running(product, "both", top) as agent:
        agent.until_ready()
        taken_ms, alloc_id = asyncio.run(start_tasks(sizes["tasks"]))
        yield "tasks", taken_ms
        time.sleep(max(1.0, 10 * scale))
        yield "tasks.memory", agent.memory_mb()
        (agent.directory / "small.hcl").write_text(SMALL_JOB)
        for name, command in {
            "job_status": "job status many",
            "node_status": "node status",
            "alloc_logs": f"alloc logs {alloc_id}",
            "job_validate": "job validate small.hcl",
            "job_run": "job run -detach small.hcl",
        }.items():
            times = [command_ms(agent, command) for _ in range(max(3, round(REPEATS * scale)))]
            yield name, statistics.median(times)
        asyncio.run(stop_tasks())


def command_ms(agent: Running, command: str) -> float:
    start = time.perf_counter()
    done = agent.run(*command.split())
    assert done.returncode == 0, f"{agent.product.name} {command}: {done.stdout}{done.stderr}"
    return ms_since(start)


def with_dispatches(product: Product, top: Path, scale: float, sizes: dict[str, int]) -> Rows:
    """Short batch jobs, and then the registration of jobs."""
    with running(product, "both", top) as agent:
        agent.until_ready()
        yield from asyncio.run(dispatch(sizes, max(3, round(REPEATS * scale)))).items()
    with running(product, "both", top) as agent:
        agent.until_ready()
        yield from asyncio.run(register(sizes["jobs"])).items()


def ms_since(start: float) -> float:
    return (time.perf_counter() - start) * 1000


async def connected() -> Client:
    """A client whose first request, which starts encamp's HTTP process, is over."""
    client = await Client().connect(HTTP_PORT)
    await client.ask("GET", "/v1/jobs")
    return client


async def ask_all(method: str, path: str, bodies: Iterable[bytes]) -> list[bytes]:
    """Send the requests from CLIENTS connections."""
    queue, answers = iter(bodies), []

    async def ask() -> None:
        client = await Client().connect(HTTP_PORT)
        answers.extend([await client.ask(method, path, body) for body in queue])

    await asyncio.gather(*(ask() for _ in range(CLIENTS)))
    return answers


async def until(client: Client, job_id: str, state: str, count: int, pause_s: float) -> None:
    """Poll a job's summary until `count` of its allocations are in the state."""
    async with asyncio.timeout(LIMIT_S):
        while True:
            counts = json.loads(await client.ask("GET", f"/v1/job/{job_id}/summary"))["Summary"].get("g", {})
            if counts.get(state) == count:
                return
            assert not counts.get("Failed"), f"{job_id}: {counts}"
            await asyncio.sleep(pause_s)


def changed_job(id_: str, count: int, config: dict, memory_mb: int = 32, **fields: object) -> bytes:
    whole = json.loads(job(id_, count))
    whole["Job"].update(fields)
    group = whole["Job"]["TaskGroups"][0]
    group["EphemeralDisk"] = {"SizeMB": 10}
    group["Tasks"][0].update(Config=config, LogConfig={"MaxFiles": 1, "MaxFileSizeMB": 1})
    group["Tasks"][0]["Resources"]["MemoryMB"] = memory_mb
    return json.dumps(whole).encode()


async def start_tasks(count: int) -> tuple[float, str]:
    """The time until all tasks run, and the id of one allocation."""
    client, start = await connected(), time.perf_counter()
    await client.ask("PUT", "/v1/jobs", changed_job("many", count, {"command": SLEEP, "args": ["3600"]}))
    await until(client, "many", "Running", count, 0.05)
    return ms_since(start), json.loads(await client.ask("GET", "/v1/job/many/allocations"))[0]["ID"]


async def stop_tasks() -> None:
    client = await connected()
    await client.ask("DELETE", "/v1/job/many")
    await until(client, "many", "Running", 0, 0.2)


async def dispatch(sizes: dict[str, int], repeats: int) -> dict[str, float]:
    client, path, alone = await connected(), "/v1/job/short/dispatch", []
    # the node's 100,000 MB limit how many run at a time, and so the memory of Nomad's helpers
    memory_mb = 99_000 // sizes["tasks"]
    short = changed_job(
        "short", 1, {"command": "/bin/true"}, memory_mb, ParameterizedJob={"Payload": "optional"}
    )
    await client.ask("PUT", "/v1/jobs", short)
    for _ in range(repeats):
        await asyncio.sleep(0.5)
        start = time.perf_counter()
        child = json.loads(await client.ask("PUT", path, b"{}"))["DispatchedJobID"]
        await until(client, child, "Complete", 1, 0.005)
        alone.append(ms_since(start))
    start = time.perf_counter()
    for answer in await ask_all("PUT", path, [b"{}"] * sizes["dispatches"]):
        await until(client, json.loads(answer)["DispatchedJobID"], "Complete", 1, 0.05)
    return {"dispatch": statistics.median(alone), "dispatches": ms_since(start)}


async def register(count: int) -> dict[str, float]:
    client, bodies = await connected(), [job(f"job-{number:05d}") for number in range(count)]
    start = time.perf_counter()
    await ask_all("PUT", "/v1/jobs", bodies)
    taken_ms = ms_since(start)
    async with asyncio.timeout(LIMIT_S):
        while json.loads(await client.ask("GET", "/v1/evaluations?status=pending&per_page=1")):
            await asyncio.sleep(0.2)
    return {"register": taken_ms, "list": await client.median_ms("/v1/jobs?per_page=1000", 30)}
