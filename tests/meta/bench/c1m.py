"""c1m: a million placements on 5,000 nodes, from the first Job.Register to the last commit, then reopened from disk."""

import asyncio
import time
from collections import Counter
from pathlib import Path

from daemon.consensus.discards import command_of
from daemon.consensus.restoring import restore
from daemon.consensus.sqlite_store import SqliteStore
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.policies import Constraint, EphemeralDisk, LogRotation
from daemon.model.resources import Resources
from daemon.state.state import State
from tests.meta.bench.cluster import make_node
from tests.meta.bench.placing import (
    cluster,
    default_workers,
    fleet_size,
    longest_stall,
    placed,
    register_jobs,
    register_nodes,
    stats,
)
from tests.meta.bench.report import Figure

NODES, CLASSES, JOBS, GROUPS, COUNT = 5_000, 5, 1_000, 5, 200


def make_job(number: int) -> Job:
    """One job: five groups, each for one class of nodes."""
    return Job(
        id=f"job-{number:04d}",
        task_groups=tuple(
            TaskGroup(
                name=f"group-{group}",
                count=COUNT,
                constraints=(Constraint(l_target="${node.class}", r_target=f"class-{group}"),),
                ephemeral_disk=EphemeralDisk(size_mb=10),
                tasks=(
                    Task(name="task", driver="mock_driver", config={"run_for": "1h"},
                         log_config=LogRotation(max_files=1, max_file_size_mb=1),
                         resources=Resources(cpu=20, memory_mb=15)),
                ),
            )
            for group in range(GROUPS)
        ),
    )  # fmt: skip


def run(scale: float) -> list[Figure]:
    """Measure."""
    return asyncio.run(measure(scale))


async def measure(scale: float) -> list[Figure]:
    """One server, its own disk the quorum."""
    return [await placements("c1m", max(1, round(JOBS * scale)), 1, fleet_size(NODES, scale))]


async def placements(
    name: str, jobs: int, servers: int, fleet: int = NODES, *, has_teams: bool = False
) -> Figure:
    """Register nodes, then measure the jobs; verify on disk at the end."""
    wanted = jobs * GROUPS * COUNT
    workers = default_workers()
    phases: dict[str, float] = {}
    async with cluster(workers, servers, has_teams=has_teams) as running:
        client = running.client
        nodes = [
            make_node(n, classes=CLASSES, cpu=10_000, memory_mb=8_192, disk_mb=50_000) for n in range(fleet)
        ]
        start = time.monotonic()
        await register_nodes(client, nodes)
        phases["register nodes (s)"] = time.monotonic() - start
        start = time.monotonic()
        await register_jobs(client, [make_job(n) for n in range(jobs)], running.token)
        phases["jobs accepted (s)"] = time.monotonic() - start
        got = await placed(client, wanted, 600)
        seconds = time.monotonic() - start
        figures = await stats(client)
        phases["all placed (s)"] = seconds
        phases["server cpu (s)"] = float(figures["process"]["cpu_s"])  # type: ignore[arg-type]
        phases["longest stall of the loop (ms)"] = await longest_stall(client, start)
        phases["longest garbage collection (ms)"] = float(figures["gc"]["longest_ms"])  # type: ignore[arg-type]
        # a follower, which the loader may speak with, has none of these
        for key, value in figures.get("evaluation", {}).items():
            if key in ("plans", "conflicts"):
                phases[key] = float(value)  # type: ignore[arg-type]
            elif key == "worker_memory_bytes":
                phases["worker memory (MB)"] = max(value) / 1e6  # type: ignore[call-overload]
        await running.stop()
        start = time.monotonic()
        for seat in running.seats:
            await verify(Path(seat.directory), got, is_alone=servers == 1)
        phases["reopen and verify (s)"] = time.monotonic() - start
    return Figure(
        name=name,
        value=got / seconds,
        unit="placements/s",
        better="higher",
        includes=f"{jobs} Job.Register over ZeroMQ/TCP loopback, validation, evaluation by {workers} worker(s) a "
        f"server, re-check, log with fsync on {servers} server(s), apply: {got:,} of {wanted:,} placements committed",
        leaves_out="node agents (nodes are records and send no heartbeats), task starts",
        phases=phases,
    )


async def verify(directory: Path, wanted: int, *, is_alone: bool) -> None:
    """Read the state from disk: all placements are there, and no node holds more than it has."""
    store = SqliteStore(directory)
    store.open()
    try:
        restored = restore(store, State)
        for entry in restored.entries:
            restored.state.apply(entry.index, command_of(entry, restored.state))
    finally:
        store.close()
    per_node: Counter[str] = Counter(alloc.node_id for alloc in restored.state.allocs())
    found = sum(per_node.values())
    # what a follower has on disk may end just before the last entries
    assert found == wanted or (not is_alone and found > wanted * 0.95), (found, wanted)
    fullest = max(per_node.values(), default=0)
    assert fullest * 20 <= 10_000 and fullest * 15 <= 8_192, fullest
