"""One name, one process: what takes the place of something that is still ending waits for it, wherever that is."""

from pathlib import Path

from tests.support.agent_fixtures import AgentFactory
from tests.support.harness import Agent, wait_for
from tests.support.jobs import service
from tests.system.agents.test_drain_nodes import joined, own_id


def slow(agent: Agent, notes: Path) -> str:
    """A job for that agent's node whose task takes three seconds to end, and notes both moments."""
    script = f"trap 'sleep 3; echo end >> {notes}; exit 0' INT; echo start >> {notes}; while true; do sleep 0.1; done"
    here = f'constraint {{\n  attribute = "${{node.unique.id}}"\n  value = "{own_id(agent)}"\n}}'
    job = service("slow", args=f'["-c", "{script}"]', group=here)
    return agent.job(job.replace('kill_timeout = "2s"', 'kill_timeout = "10s"'))


def test_a_job_that_is_stopped_and_started_again_never_runs_twice(
    make_agent: AgentFactory, tmp_path: Path
) -> None:
    server = make_agent(name="server").start()
    first, second = (joined(make_agent, server, name) for name in ("first", "second"))
    notes = tmp_path / "notes"

    def noted(count: int) -> list[str]:
        lines = notes.read_text().split() if notes.exists() else []
        return lines if len(lines) >= count else []

    server.run("job", "run", slow(first, notes))
    wait_for("the first start", lambda: noted(1), detail=first.tail)
    server.run("job", "stop", "-detach", "slow")
    server.run("job", "start", "-detach", "slow")
    wait_for("the second start", lambda: noted(3), detail=first.tail)
    server.run("job", "run", "-detach", slow(second, notes))
    assert wait_for("the third start", lambda: noted(5), detail=second.tail) == ["start", "end"] * 2 + [
        "start"
    ]
    server.run("job", "stop", "-purge", "slow")
    assert noted(6) == ["start", "end"] * 3, "purged when it has ended"
