"""templates: files of 1,000 tasks after one variable has changed, one render, and what variables cost a server."""

import asyncio
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from daemon.api.variables import VARIABLE_PUT, VariablePutRequest
from daemon.template.render import Options, read, render
from tests.meta.bench.placing import cluster
from tests.meta.bench.report import Figure
from tests.support.harness import Agent, wait_for

TASKS, VARIABLES, LINES, RENDERS = 1_000, 10_000, 100, 200
LIMIT_S = 300.0
#: in each variable.
ITEMS = {"user": "app", "password": "x" * 250}
JOB = """
job "many" {
  group "g" {
    count = %d
    ephemeral_disk { size = 10 }
    task "t" {
      driver = "mock_driver"
      config { run_for = "1h" }
      logs {
        max_files     = 1
        max_file_size = 1
      }
      resources {
        cpu    = 1
        memory = 10
      }
      template {
        destination = "local/file"
        change_mode = "noop"
        data        = "{{ with nomadVar \\"nomad/jobs/many\\" }}{{ .step }}{{ end }}"
      }
    }
  }
}
"""


def run(scale: float) -> list[Figure]:
    """Measure all three."""
    return [_rendered_again(scale), _one_render(), asyncio.run(_stored(scale))]


def _rendered_again(scale: float) -> Figure:
    count = max(1, round(TASKS * scale))
    with tempfile.TemporaryDirectory(prefix="encamp-bench-") as directory:
        agent = Agent(Path(directory) / "agent")
        try:
            agent.start()
            agent.run("var", "put", "nomad/jobs/many", "step=one")
            agent.run("job", "run", "-detach", agent.job(JOB % count, "many.hcl"), limit_s=LIMIT_S)
            files = _files(agent, count, "one")
            began = time.monotonic()
            agent.run("var", "put", "-force", "nomad/jobs/many", "step=two")
            for file in files:
                wait_for("the file", lambda file=file: file.read_text() == "two", LIMIT_S)  # type: ignore[misc]
            took = time.monotonic() - began
        finally:
            agent.clean_up()
    return Figure(
        name="templates",
        value=took,
        unit="s",
        better="lower",
        includes=f"`var put` until the files of {count:,} tasks on one node have the new value (aim: under 10 s)",
        leaves_out="telling the tasks",
    )


def _files(agent: Agent, count: int, text: str) -> list[Path]:
    """The files of all tasks, once they are there."""

    def found() -> list[Path]:
        files = list((agent.data_dir / "alloc").glob("*/t/local/file"))
        return files if len(files) == count and all(file.read_text() == text for file in files) else []

    return list(wait_for("all files", found, LIMIT_S))


def _one_render() -> Figure:
    sources: Any = SimpleNamespace(
        env={"A": "b"},
        now=datetime(2026, 1, 1, tzinfo=UTC),
        seed=b"",
        namespace="default",
        region="global",
        metadata=lambda *_: {},
        variable=lambda *_: {"user": "app", "port": "5432"},
    )
    line = '{{ with nomadVar "app/db" }}{{ .user }}@{{ env "A" | toUpper }}:{{ .port }}{{ end }}\n'
    options = Options()
    tree = read(line * LINES, options)
    times = []
    for _ in range(RENDERS):
        began = time.perf_counter()
        render(tree, sources, options)
        times.append(1000 * (time.perf_counter() - began))
    return Figure(
        name="templates.one",
        value=sorted(times)[len(times) // 2],
        unit="ms",
        better="lower",
        includes=f"one render of a template of {LINES} lines, each with a variable and a function (aim: under 5 ms)",
        repeats=times,
    )


async def _stored(scale: float) -> Figure:
    count = max(10, round(VARIABLES * scale))
    async with cluster(1) as running:
        pid = running.processes[0].pid

        async def write(numbers: range) -> None:
            for number in numbers:
                request = VariablePutRequest(path=f"app/{number}", items=ITEMS)
                await running.client.call(VARIABLE_PUT, request, timeout_s=30)

        await write(range(100))
        before = _memory_mb(pid)
        await asyncio.gather(*(write(range(100 + n, 100 + count, 50)) for n in range(50)))
        after = _memory_mb(pid)
    return Figure(
        name="templates.stored",
        value=after - before,
        unit="MB",
        better="lower",
        includes=f"what {count:,} variables of 250 bytes add to the memory of a server (aim: under 20 MB)",
    )


def _memory_mb(pid: int) -> float:
    status = Path(f"/proc/{pid}/status").read_text()
    return int(status.partition("VmRSS:")[2].split()[0]) / 1000
