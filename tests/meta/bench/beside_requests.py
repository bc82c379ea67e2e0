"""The HTTP requests of `beside`, which are the same for both products."""

import asyncio
import json
import statistics
import time
from collections.abc import Iterable

from tests.meta.bench.beside_agents import HTTP_PORT, SLEEP
from tests.meta.bench.http_api import CLIENTS, Client, job

_DISPATCH = "/v1/job/short/dispatch"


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
        client.writer.close()

    await asyncio.gather(*(ask() for _ in range(CLIENTS)))
    return answers


async def counts(client: Client, job_id: str) -> dict[str, int]:
    """How many allocations of a job are in each state."""
    return json.loads(await client.ask("GET", f"/v1/job/{job_id}/summary"))["Summary"].get("g", {})


async def until(client: Client, job_id: str, state: str, count: int, pause_s: float) -> None:
    """Poll until `count` of a job's allocations are in the state."""
    while (await counts(client, job_id)).get(state) != count:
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


async def dispatch_one(repeats: int, at_a_time: int) -> float:
    """The median time of a job that is dispatched to an idle agent."""
    client, times = await connected(), []
    # the node's 100,000 MB limit how many run at a time, and so the memory of Nomad's helpers
    short = changed_job(
        "short", 1, {"command": "/bin/true"}, 99_000 // at_a_time, ParameterizedJob={"Payload": "optional"}
    )
    await client.ask("PUT", "/v1/jobs", short)
    for _ in range(repeats):
        await asyncio.sleep(0.5)
        start = time.perf_counter()
        child = json.loads(await client.ask("PUT", _DISPATCH, b"{}"))["DispatchedJobID"]
        await until(client, child, "Complete", 1, 0.005)
        times.append(ms_since(start))
    return statistics.median(times)


async def dispatch_many(count: int, limit_s: float) -> float:
    """The time until all are complete. If they take longer than `limit_s`, that is returned as a lower bound."""
    start, failed = time.perf_counter(), 0
    try:
        async with asyncio.timeout(limit_s):
            answers = await ask_all("PUT", _DISPATCH, [b"{}"] * count)
            client = await connected()
            for answer in answers:
                child = json.loads(answer)["DispatchedJobID"]
                while not (found := await counts(client, child)).get("Complete") and not found.get("Failed"):
                    await asyncio.sleep(0.05)
                failed += not found["Complete"]
    except TimeoutError:
        print(f"the dispatched jobs were not complete after {limit_s:g} s: the next figure is a lower bound")
    if failed:
        print(f"{failed} dispatched jobs have failed: the next figure leaves out their further attempts")
    return ms_since(start)


async def register(count: int) -> float:
    """The time until all jobs are on disk."""
    await connected()
    bodies, start = [job(f"job-{number:05d}") for number in range(count)], time.perf_counter()
    await ask_all("PUT", "/v1/jobs", bodies)
    return ms_since(start)


async def list_jobs() -> float:
    """The median time of one page, when no evaluation is pending any more."""
    client = await connected()
    while json.loads(await client.ask("GET", "/v1/evaluations?status=pending&per_page=1")):
        await asyncio.sleep(0.2)
    return await client.median_ms("/v1/jobs?per_page=1000", 30)
