"""groups: a job file of 10,000 groups, checked, planned and submitted by the commands that people type."""

import tempfile
import time
from pathlib import Path

from tests.meta.bench.report import Figure
from tests.support.harness import Agent

GROUPS = 10_000
LIMIT_S = 300.0
GROUP = """
  group "g%d" {
    constraint {
      attribute = "${node.class}"
      value     = "none"
    }
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/true"
      }
    }
  }
"""


def run(scale: float) -> list[Figure]:
    """One file, three commands. No node fits, so that no task starts."""
    count = max(1, round(GROUPS * scale))
    took: dict[str, float] = {}
    with tempfile.TemporaryDirectory(prefix="encamp-bench-") as directory:
        file = Path(directory) / "large.nomad.hcl"
        file.write_text(f'job "large" {{\n{"".join(GROUP % number for number in range(count))}}}\n')
        agent = Agent(Path(directory) / "agent")
        try:
            agent.start()
            for name, words in (
                ("validate", ("job", "validate")),
                ("plan", ("job", "plan")),
                ("run", ("job", "run", "-detach")),
            ):
                start = time.monotonic()
                agent.run(*words, str(file), check=False, limit_s=LIMIT_S)
                took[name] = time.monotonic() - start
        finally:
            agent.clean_up()
    return [
        Figure(
            name="groups",
            value=max(took.values()),
            unit="s",
            better="lower",
            includes=f"the slowest of `job validate`, `job plan` and `job run -detach` with a file of {count:,} groups "
            "(aim: under 5 s)",
            leaves_out="placements: no node fits",
            phases={f"{name} (s)": value for name, value in took.items()},
            repeats=list(took.values()),
        )
    ]
