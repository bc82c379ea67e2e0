"""Nothing that an agent keeps can be read by other users of its machine."""

import os
from pathlib import Path

from tests.support.agent_fixtures import BOTH_ROLES, WITH_RAW_EXEC, AgentFactory
from tests.support.jobs import service


def readable(path: Path, *, entered: bool = True) -> list[str]:
    """What others could read or list below a directory."""
    found = []
    for entry in os.scandir(path):
        mode = entry.stat(follow_symlinks=False).st_mode
        if entered and mode & 0o004 and not entry.is_symlink():
            found.append(entry.path)
        if entry.is_dir(follow_symlinks=False):
            found += readable(Path(entry.path), entered=entered and bool(mode & 0o001))
    return found


def test_nobody_else_reads_what_an_agent_keeps(make_agent: AgentFactory) -> None:
    agent = make_agent(BOTH_ROLES + WITH_RAW_EXEC, dev=False)
    with agent.config.open("a") as config:
        config.write(f'log_file = "{agent.data_dir}/logs/agent.log"\n')
    for place in ("", "client", "server", "drivers"):
        (agent.data_dir / place).mkdir(mode=0o755)
        (agent.data_dir / place).chmod(0o755)
    agent.start()
    agent.run("job", "run", agent.job(service("secretive")))
    assert readable(agent.data_dir) == []
    assert agent.data_dir.stat().st_mode & 0o777 == 0o711
    agent.kill()
    agent.start()
    assert readable(agent.data_dir) == []
    assert (agent.data_dir / "logs" / "agent.log").exists()
