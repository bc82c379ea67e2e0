"""history: what the histories of usage and failures cost, and how long a chart and a list of jobs take."""

import asyncio
import sqlite3
import statistics
import tempfile
import time
from contextlib import closing
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import psutil
from msgspec.msgpack import encode

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus
from daemon.model.monitoring.usage import HISTORY_S, KEPT_S, MINUTE_S, QUARTER_S, Bucket
from daemon.model.tasks import TaskState
from daemon.node.runner import task_events
from daemon.node.usage.core import Key, Unwritten
from daemon.node.usage.file import UsageFile
from daemon.state.allocs.task_packing import pack_states
from daemon.state.commands import AllocClientUpdate, ClientUpdate
from plugins.driver import ExitResult
from tests.meta.bench.list import COUNT, make_job, make_nodes, median_ms
from tests.meta.bench.placing import cluster, placed, register_jobs, register_nodes
from tests.meta.bench.report import Figure
from tests.support.agent_fixtures import BOTH_ROLES, WITH_RAW_EXEC
from tests.support.harness import Agent, wait_for
from tests.support.jobs import service
from tests.support.state_factory import uid

JOBS, ALLOCS = 5, 100
#: more than a job keeps: while it has its first version, a chart begins there.
VERSIONS = 8


def run(scale: float) -> list[Figure]:
    """All figures."""
    with tempfile.TemporaryDirectory(prefix="encamp-bench-") as directory:
        agent = Agent(Path(directory) / "agent", BOTH_ROLES + WITH_RAW_EXEC, dev=False).start()
        try:
            figures = usage(agent, max(1, round(ALLOCS * scale)), 3 * MINUTE_S if scale >= 1 else MINUTE_S)
        finally:
            agent.clean_up()
    return [
        *figures,
        crash_loop(max(1, round(10_000 * scale))),
        asyncio.run(job_page(max(1, round(1000 * scale)))),
    ]


def crash_loop(tasks: int) -> Figure:
    """The servers derive the failures from the nodes' reports, so only the memory details are new in the log."""

    def size(peak_mb: int, **result: Any) -> int:
        now, total = time.time_ns(), 0
        for number in range(tasks):
            exited = ExitResult(memory_peak_bytes=peak_mb << 20, **result)
            run = (
                task_events.started(now),
                task_events.terminated(now, exited, "error: cannot connect to the database", peak_mb),
                task_events.restarting(now, 15 * 10**9, "Restart within policy"),
            )
            states = pack_states({"server": TaskState(events=run * 3, restarts=3)})
            update = ClientUpdate(
                alloc_id=uid(number), client_status=ClientStatus.RUNNING, task_states=states
            )
            total += len(encode(AllocClientUpdate(time_ns=now, node_id=uid(0), updates=(update,))))
        return total

    def growth(**result: Any) -> float:
        return 100 * (size(256, **result) / size(0, **result) - 1)

    return Figure("failures in the log", growth(exit_code=1), "% more", "less",
                  f"the encoded log entries of {tasks:,} crashing tasks, with and without the memory details",
                  "a running server", {"OOM kills": growth(signal=9, oom_killed=True)})  # fmt: skip


async def job_page(jobs: int) -> Figure:
    """From a real server."""
    async with cluster(1) as running:
        await register_nodes(running.client, make_nodes(jobs / 10_000))
        await register_jobs(running.client, [make_job(n) for n in range(jobs)])
        await placed(running.client, jobs * COUNT, 300)
        await running.quiet()
        read = partial(running.client.call, api.JOB_LIST, api.JobListRequest(per_page=jobs))
        first = await median_ms(read, repeats=1)
        taken = await median_ms(read)
    return Figure(
        "jobs with health",
        taken,
        "ms",
        "less",
        f"a page of {jobs:,} jobs, from request to decoded response",
        phases={"the first time": first},
    )


def usage(agent: Agent, allocs: int, watch_s: int) -> list[Figure]:
    """Real tasks, with an invented history of 30 days."""
    for number in range(JOBS):
        text = service(f"job{number}", count=0, memory=10, group="ephemeral_disk {\n  size = 10\n}")
        text = text.replace("cpu    = 20", "cpu    = 1").replace("max_file_size = 5", "max_file_size = 1")
        for version in range(1 if number else VERSIONS):
            agent.run(
                "job", "run", "-detach", agent.job(text.replace("{\n", f"{{\npriority = {version + 1}\n", 1))
            )
        agent.run("job", "scale", "-detach", f"job{number}", str(allocs))
        wait_for("the tasks", lambda job=f"job{number}": len(agent.running(job)) == allocs, 300, agent.tail)
    wait_for("their first readings", lambda: _measured(agent, f"job{JOBS - 1}") == allocs)
    agent.stop()
    path = agent.data_dir / "client" / "usage.db"
    with closing(sqlite3.connect(path)) as db:
        keys = [Key(*row) for row in db.execute(f"SELECT {', '.join(Key._fields)} FROM series")]
    path.unlink()
    _fill(UsageFile(path, 10_000), keys)
    disk_mb = path.stat().st_size / 1e6
    cpu = _cpu_percent(agent.start(), watch_s)
    assert len(agent.json("job", "usage", "-json", "job0")["Series"][0]["Points"]) >= 96
    others = {
        words: _command_ms(agent, words) for words in ("usage -since 3h", "usage -since 30d", "recommend")
    }
    day_ms = _command_ms(agent, "usage")
    agent.stop()
    agent.config.write_text(agent.config.read_text().replace("client {", "client {\n  usage_history_mb = 0"))
    without = _cpu_percent(agent.start(), watch_s)
    tasks = f"{JOBS * allocs} raw_exec tasks"
    return [
        Figure("usage recording", cpu - without, "% of a core", "less", f"{tasks}, and a file of 30 days",
               "the first two minutes of a task, in which it is read more often",
               {"the whole agent": cpu, "without the history": without}),
        Figure("usage file", disk_mb, "MB", "less", f"30 days of {tasks}, without a size limit"),
        Figure("usage chart", day_ms, "ms", "less", f"the command `job usage`: a day of {allocs} allocations",
               "a network: all are on one node", others),
    ]  # fmt: skip


def _measured(agent: Agent, job: str) -> int:
    return sum(each["Allocations"] for each in agent.json("job", "usage", "-json", job)["Series"])


def _fill(file: UsageFile, keys: list[Key]) -> None:
    """With the writes of a node; one for each quarter of an hour where the minutes would have expired."""
    random, now = Random(1), int(time.time()) // MINUTE_S * MINUTE_S
    at = now - HISTORY_S
    while at < now:
        step = MINUTE_S if now - at <= KEPT_S[MINUTE_S] else QUARTER_S
        cpu, kib = random.randrange(100, 1500), random.randrange(200_000, 900_000)
        bucket = Bucket(step, cpu * step, 0, kib * step, 2 * cpu, 0, kib + 50_000, 1000, 0, 1024, 1024)
        file.write(dict.fromkeys(keys, Unwritten({at: bucket})), now)
        at += step


def _cpu_percent(agent: Agent, watch_s: int) -> float:
    """Of the quietest minute. Each has the same readings and writes, but some also have other work of the agent."""
    assert agent.process is not None
    process = psutil.Process(agent.process.pid)
    time.sleep(30)  # sleep: the recovery of the tasks is not measured
    spent = []
    for _ in range(watch_s // MINUTE_S):
        before = sum(process.cpu_times()[:2])
        time.sleep(MINUTE_S)  # sleep: the time that is measured
        spent.append(sum(process.cpu_times()[:2]) - before)
    return 100 * min(spent) / MINUTE_S


def _command_ms(agent: Agent, words: str) -> float:
    times = []
    for _ in range(5):
        start = time.monotonic()
        agent.run("job", *words.split(), "job0")
        times.append(1000 * (time.monotonic() - start))
    return statistics.median(times)
