"""soak: an hour of deployments, dispatches and failures on a real server and node, which must stop growing."""

import asyncio
import dataclasses
import itertools
import json
import os
import statistics
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from tests.meta.bench import beside_requests as requests
from tests.meta.bench.beside import ask
from tests.meta.bench.beside_agents import ENCAMP, SLEEP, Running, make_keys, running
from tests.meta.bench.report import Figure

#: at this rate, the server compacts its log several times within the hour.
SECONDS, ROUND_S, DISPATCHES, PERIODS = 3600, 1, 10, 6
#: by default the servers keep history for hours.
_AGES = ("job", "eval", "batch_eval", "deployment")
_SETTINGS = 'job_gc_interval = "30s"\n' + "\n".join(f'{each}_gc_threshold = "2m"' for each in _AGES)


def run(scale: float) -> Iterator[Figure]:
    """Needs root."""
    product = dataclasses.replace(ENCAMP, server_config=_SETTINGS)
    with tempfile.TemporaryDirectory(prefix="encamp-bench-") as folder:
        make_keys(top := Path(folder))
        with running(product, "server", top) as server, running(product, "node", top, server) as node:
            server.until_ready()
            found = ask(
                server, measure({"server": server, "node": node}, SECONDS * scale), SECONDS * scale + 600
            )
    for name, values in found.items():
        growth = (values[-1] / values[-2] - 1) * 100
        phases = {f"median of period {number}": value for number, value in enumerate(values, 1)}
        yield Figure(
            f"soak.{name}", growth, "%", "lower", f"growth in the last of {PERIODS} periods", phases=phases
        )


async def measure(agents: dict[str, Running], seconds: float) -> dict[str, list[float]]:
    await requests.dispatch_one(1, 100)
    found, numbers = defaultdict(list), itertools.count()
    for _ in range(PERIODS):
        samples, end_s = defaultdict(list), time.monotonic() + seconds / PERIODS
        while time.monotonic() < end_s:
            await asyncio.gather(one_round(next(numbers)), asyncio.sleep(ROUND_S))
            for role, agent in agents.items():
                samples[f"{role}.memory_mb"].append(agent.memory_mb())
                samples[f"{role}.descriptors"].append(agent.descriptors())
                for name, size in disk_mb(agent.directory / "data").items():
                    samples[f"{role}.{name}"].append(size)
        for name, values in samples.items():
            found[name].append(statistics.median(values))
        print({name: round(values[-1], 1) for name, values in found.items()}, flush=True)
    return found


async def one_round(number: int) -> None:
    """A new version of a service, every fourth of which crashes; a launch that fails; and some that succeed."""
    program = "/bin/false" if number % 4 == 3 else SLEEP
    update = {"MaxParallel": 3, "MinHealthyTime": 10**8, "AutoRevert": True}
    config = {"command": program, "args": [str(3600 + number)]}
    service = requests.changed_job("service", 3, config, Type="service", Update=update)
    failing = json.loads(
        requests.changed_job(
            "failing", 1, {"command": "/bin/false"}, ParameterizedJob={"Payload": "optional"}
        )
    )
    failing["Job"]["TaskGroups"][0] |= {
        each: {"Attempts": 0} for each in ("RestartPolicy", "ReschedulePolicy")
    }
    client = await requests.connected()
    await client.ask("PUT", "/v1/jobs", service)
    await client.ask("PUT", "/v1/jobs", json.dumps(failing).encode())
    await client.ask("PUT", "/v1/job/failing/dispatch", b"{}")
    client.writer.close()
    assert await requests.dispatch_many(DISPATCHES, 120) < 120_000, "the cluster has stopped working"


def disk_mb(top: Path) -> dict[str, float]:
    """The usage history has its own figure: it is meant to grow for 30 days, or up to its size limit."""
    sizes = defaultdict(float)
    for folder, folders, files in os.walk(top):
        for name in (*folders, *files):
            with suppress(FileNotFoundError):
                size = Path(folder, name).lstat().st_blocks * 512 / 1e6
                sizes["usage_history_mb" if name.startswith("usage.db") else "disk_mb"] += size
    return sizes
