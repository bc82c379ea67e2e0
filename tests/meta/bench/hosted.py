"""What it costs a start that the driver runs in a process of its own, as all drivers of third parties do."""

import asyncio
import logging
import statistics
import tempfile
import time
from pathlib import Path
from typing import Any

from plugins.driver import Driver
from plugins.hosts.driver import hosted_driver
from plugins.hosts.hosts import Hosts
from plugins.kit import Bench, ShellContract
from tests.meta.bench.report import Figure
from tests.support.third_party_plugins.plain import Plain


def hosted(count: int) -> Figure:
    """Starts of the same command by the same driver, in turn here and in a plugin's process."""
    with tempfile.TemporaryDirectory(prefix="encamp-bench-") as directory:
        hosts = Hosts(Path(directory) / "plugins", logging.getLogger("encamp.bench"))
        try:
            plugin = hosts.open({"plain": Plain.__module__})["plain"]
            away = hosted_driver(plugin, plugin.description.drivers[0])
            differences = asyncio.run(_differences(Path(directory), away, count))
        finally:
            hosts.close()
    return Figure(
        name="node.hosted",
        value=statistics.median(differences),
        unit="ms",
        better="lower",
        includes="what a start takes longer in a plugin's own process than in the agent's (aim: at most 5 ms)",
        repeats=differences,
    )


async def _differences(directory: Path, away: type[Driver], count: int) -> list[float]:
    class Here(ShellContract):
        driver_class = Plain

    class There(ShellContract):
        driver_class = away
        needs_supervisor = True

    benches = [Bench(Here(), directory / "here"), Bench(There(), directory / "there")]
    for bench in benches:
        await bench.open()
    try:
        found = []
        for _ in range(count + 1):
            here, there = [await _start(bench) for bench in benches]
            found.append(1000 * (there - here))
        return found[1:]
    finally:
        for bench in benches:
            await bench.close()


async def _start(bench: Any) -> float:
    task = bench.task({"command": "/bin/sleep", "args": ["600"]})
    began = time.perf_counter()
    await bench.driver.start(task)
    seconds = time.perf_counter() - began
    await bench.driver.destroy(task.id)
    return seconds
