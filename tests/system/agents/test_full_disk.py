"""A full state disk under a real agent: writes are refused in words, reads go on, nothing acknowledged is lost."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.agent_fixtures import BOTH_ROLES, WITH_RAW_EXEC, AgentFactory
from tests.support.disks import Disk, disk
from tests.support.harness import Agent, wait_for
from tests.support.jobs import service

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0, reason="mounting a small disk needs root"),
]


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Disk]:
    """A disk of 32 MB where the server keeps its state."""
    with disk(tmp_path / "agent" / "data" / "server", 32) as made:
        yield made


def test_a_full_disk_refuses_writes_and_serves_reads(make_agent: AgentFactory, small_disk: Disk) -> None:
    agent: Agent = make_agent(BOTH_ROLES + WITH_RAW_EXEC, dev=False).start()
    agent.run("job", "run", agent.job(service("before", count=2)))
    kept = {alloc["ID"] for alloc in agent.running("before")}
    small_disk.fill()

    def refused() -> str:
        text = service("refused", task='meta {\n  filler = "' + "x" * 200_000 + '"\n}')
        done = agent.run("job", "run", "-detach", agent.job(text), check=False)
        return done.stderr if done.returncode == 1 else ""

    said = wait_for("a write to be refused", refused, 60)
    assert "disk" in said or "space" in said, said
    assert "before" in agent.run("job", "status").stdout
    assert {alloc["ID"] for alloc in agent.running("before")} == kept

    small_disk.free()
    wait_for(
        "writes to be taken again",
        lambda: agent.run("job", "eval", "before", check=False).returncode == 0,
        60,
    )
    agent.kill()
    agent.start()
    wait_for(
        "the same allocations", lambda: {a["ID"] for a in agent.running("before")} == kept, detail=agent.tail
    )
    agent.run("job", "stop", "-yes", "before")
