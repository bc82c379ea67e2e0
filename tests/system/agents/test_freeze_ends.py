"""No container stays frozen, whatever happens to the agent in the freeze of a backup."""

import json
import shutil
import signal
import time
from contextlib import suppress

import psutil
import pytest

from plugins.cgroups import freezer
from tests.support.harness import wait_for
from tests.system.agents.test_compose_mounts import IDLE, Project
from tests.system.docs.test_compose_page import (
    agent,
    make_agent,
    private_engine,
    private_runtime_directory,
    pytestmark,
)

__all__ = ["agent", "make_agent", "private_engine", "private_runtime_directory", "pytestmark"]

#: each freeze has to compare this file, and so lasts long enough to be seen.
BUSY = "dd if=/dev/zero of=/named/big bs=1M count=100; while touch /named/big; do sleep 0.2; done"
START_TIME = "cut -d' ' -f22 /proc/1/stat"


def operation(agent):
    return agent.json("volume", "status", "-json", "shop-named")["Operation"]


def suspend_in_freeze(agent):
    """Begin a backup. Returns the frozen cgroup, or None if the freeze has passed unseen."""
    wait_for("the end of the last backup", lambda: not (operation(agent) or {}).get("Steps"))
    agent.run("volume", "backup", "-detach", "shop-named")
    until_s = time.monotonic() + 20
    while time.monotonic() < until_s:
        for record in agent.data_dir.glob("*/frozen/*"):
            with suppress(OSError, ValueError):
                [cgroup] = json.loads(record.read_text())
                if freezer.is_held(cgroup):
                    agent.process.send_signal(signal.SIGSTOP)
                    if freezer.is_held(cgroup):
                        return cgroup
                    agent.process.send_signal(signal.SIGCONT)
        time.sleep(0.002)
    return None


@pytest.mark.skipif(not shutil.which("restic"), reason="needs restic")
@pytest.mark.parametrize(
    "fate",
    ["killed", *(pytest.param(fate, marks=pytest.mark.long) for fate in ("hung", "killed with guard"))],
)
def test_a_freeze_ends_without_its_agent(agent, private_engine, tmp_path, fate):
    (tmp_path / "backups").mkdir()
    target = f'name = "nas"\nrepository = "{tmp_path}/backups"\nlocal = true'
    agent.run("backup-target", "apply", agent.job(target))
    project = Project(agent, private_engine, tmp_path / "shop", ["named:/named"])
    project.settings = {"backup": {"target": "nas"}}
    project.others = {"app": IDLE | {"command": ["sh", "-c", BUSY], "volumes": project.mounts}}
    project.run()
    started = project.shell(START_TIME)

    cgroup = wait_for("a freeze", lambda: suspend_in_freeze(agent), 120)
    if fate == "killed with guard":
        children = psutil.Process(agent.process.pid).children()
        [guard] = (child for child in children if freezer.__name__ in child.cmdline())
        guard.kill()
    if fate != "hung":
        agent.kill()
    if fate == "killed with guard":
        agent.start()
    wait_for("the thaw", lambda: not freezer.is_held(cgroup))

    if fate == "killed":
        agent.start()
    agent.process.send_signal(signal.SIGCONT)
    wait_for("the end of the backup", lambda: not operation(agent).get("Steps"), 120)
    assert not operation(agent).get("Error") and project.shell(START_TIME) == started
    assert not list(agent.data_dir.glob("*/frozen/*")) + list(agent.data_dir.glob("*/stills/*"))
