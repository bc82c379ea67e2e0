"""Purges and shutdown delays with real tasks."""

from pathlib import Path

from tests.support.harness import Agent, wait_for
from tests.support.jobs import service


def with_cleanup(marks: Path, delay: str) -> str:
    script = f"trap 'echo signal >> {marks}' USR1; trap 'echo stop >> {marks}; exit' INT; touch {marks}"
    cleanup = f"""
task "cleanup" {{
  driver = "raw_exec"
  lifecycle {{
    hook = "poststop"
  }}
  config {{
    command = "/bin/sh"
    args    = ["-c", "echo cleanup >> {marks}"]
  }}
}}"""
    args = f'["-c", "{script}; while :; do sleep 0.1; done"]'
    return service(args=args, group=cleanup, task=f'shutdown_delay = "{delay}"')


def test_a_purge_keeps_the_delay_until_it_is_cut_short_and_runs_the_cleanup(
    dev_agent: Agent, tmp_path: Path
) -> None:
    marks = tmp_path / "marks"
    dev_agent.run("job", "run", dev_agent.job(with_cleanup(marks, "1000h")))
    [alloc] = dev_agent.running("web")
    wait_for("the traps", marks.exists)
    dev_agent.run("job", "stop", "-purge", "-detach", "web")
    wait_for("the delay", lambda: "hutdown" in dev_agent.run("alloc", "status", alloc["ID"]).stdout)
    dev_agent.run("alloc", "signal", "-s", "USR1", alloc["ID"])
    wait_for("the signal", lambda: marks.read_text() == "signal\n")
    dev_agent.run("job", "stop", "-no-shutdown-delay", "-detach", "web")
    wait_for("the purge", lambda: dev_agent.run("job", "status", "web", check=False).returncode)
    assert marks.read_text().split() == ["signal", "stop", "cleanup"]
