"""Tasks of the last release go on under the next agent, and after a restart still write what they wrote before."""

import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from daemon.model.levels import OLDEST_LEVEL
from tests.released.sources import unpack
from tests.support import harness
from tests.support.agent_fixtures import BOTH_ROLES, WITH_RAW_EXEC
from tests.support.harness import Agent, wait_for
from tests.support.jobs import service

pytestmark = [pytest.mark.root, pytest.mark.runc]

#: nobody but the task's user can write these files.
SCRIPT = (
    "umask 077; for d in $NOMAD_TASK_DIR $NOMAD_ALLOC_DIR/data; do echo start >> $d/log; done;"
    "while true; do echo on >> $NOMAD_TASK_DIR/log; sleep 0.1; done"
)
JOBS = {"jail": ("exec", ""), "plain": ("raw_exec", 'user = "nobody"')}


@pytest.fixture
def agent() -> Iterator[Agent]:
    """Not below pytest's directory, which other users cannot pass through."""
    directory = Path(tempfile.mkdtemp())
    directory.chmod(0o711)
    made = Agent(directory / "agent", BOTH_ROLES + WITH_RAW_EXEC, dev=False)
    made.directory.chmod(0o711)
    try:
        yield made
    finally:
        made.clean_up()
        shutil.rmtree(directory, ignore_errors=True)


def test_tasks_of_the_last_release(agent: Agent, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    released = unpack(tmp_path, OLDEST_LEVEL)
    if released is None:
        pytest.skip("this clone has no history: `git fetch --unshallow` brings the releases")
    with monkeypatch.context() as before:
        before.setattr(harness, "ROOT", released)
        agent.start()
        for name, (driver, task) in JOBS.items():
            agent.run(
                "job", "run", agent.job(service(name, driver=driver, task=task, args=f'["-c", "{SCRIPT}"]'))
            )
        assert agent.stop() == 0
    root = agent.data_dir / "alloc"

    def log_of(name: str) -> Path:
        return root / allocs[name] / "t/local/log"

    agent.start()
    allocs = {name: agent.running(name)[0]["ID"] for name in JOBS}
    for name in JOBS:
        size = log_of(name).stat().st_size
        wait_for(f"{name} to go on", lambda name=name, size=size: log_of(name).stat().st_size > size)
        assert log_of(name).read_text().count("start") == 1, "it was restarted"
        agent.run("alloc", "restart", allocs[name])
        wait_for(
            f"{name} to write after its restart",
            lambda name=name: log_of(name).read_text().count("start") == 2,
            detail=agent.tail,
        )
        shared = log_of(name).parents[2] / "alloc/data/log"
        assert shared.read_text() == "start\n" * 2
