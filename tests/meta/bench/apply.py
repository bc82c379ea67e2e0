"""apply: the plan of a folder with 500 unchanged jobs, and a pipeline of 20 steps."""

import statistics
import tempfile
import time
from pathlib import Path

from tests.meta.bench.report import Figure
from tests.support.harness import Agent

JOBS, STEPS, ROUNDS = 500, 20, 3
_GROUP = """
  group "{name}" {{
    count = {count}
    {more}
    task "task" {{
      driver = "raw_exec"
      config {{
        command = "/bin/true"
      }}
      env {{
        MODE = "production"
      }}
      resources {{
        cpu    = 100
        memory = 64
      }}
    }}
  }}
"""
_SERVICE = (
    'network {\n      port "http" {}\n    }\n'
    + '    service {\n      port = "http"\n    }\n    shutdown_delay = "1s"'
)


def run(scale: float) -> list[Figure]:
    """Measure."""
    jobs = max(1, int(JOBS * scale))
    with tempfile.TemporaryDirectory() as scratch:
        agent, folder = Agent(Path(scratch, "agent")), Path(scratch, "jobs")
        folder.mkdir()
        for number in range(jobs):
            group = _GROUP.format(name="web", count=0, more=_SERVICE)
            (folder / f"{number}.nomad.hcl").write_text(f'job "job-{number}" {{{group}}}\n')
        steps = "".join(
            _GROUP.format(name=f"s{at}", count=1, more=f'depends_on {{ group = "s{at - 1}" }}' if at else "")
            for at in range(STEPS)
        )
        try:
            agent.start().run("apply", "-yes", str(folder), limit_s=300)
            plans = [_timed(agent, "apply", "-check", str(folder)) for _ in range(ROUNDS)]
            pipelines = [
                _timed(
                    agent, "job", "run", "-wait", agent.job(f'job "p{at}" {{\n type = "batch"\n{steps}}}\n')
                )
                for at in range(ROUNDS)
            ]
        finally:
            agent.clean_up()
    return [
        Figure(name, statistics.median(times) * 1000, "ms", "less", includes, repeats=times)
        for name, times, includes in (
            ("apply", plans, f"the whole command `apply -check` on {jobs} unchanged job files"),
            (
                "apply.pipeline",
                pipelines,
                f"`job run -wait` of {STEPS} groups that each wait for the one before",
            ),
        )
    ]


def _timed(agent: Agent, *arguments: str) -> float:
    start = time.perf_counter()
    agent.run(*arguments)
    return time.perf_counter() - start
