"""Control groups on this machine's kernel."""

import os
import signal
import subprocess

import pytest

from plugins.cgroups import group
from plugins.cgroups.detect import (
    find_machine,
    why_unusable,
)
from plugins.cgroups.layout import Limits, plan
from plugins.cgroups.sample import Sampler


@pytest.mark.root
def test_on_this_machine():
    machine = find_machine()
    if why_unusable(machine):
        pytest.skip(why_unusable(machine))
    name = f"encamp-test-{os.getpid()}"
    layout = plan(machine, name, "task", Limits(cpu_shares=200, memory_bytes=1 << 26, pids=20))
    assert group.create(layout) == []
    children = []
    try:
        for _ in range(3):
            child = subprocess.Popen(["sleep", "1000"])
            children.append(child)
            for path in layout["dirs"]:
                with open(path + "/cgroup.procs", "w") as file:
                    file.write(str(child.pid))
        assert group.pids(layout) == sorted(child.pid for child in children)
        assert all(group.is_member(layout, child.pid) for child in children)
        assert not group.is_member(layout, os.getpid())
        assert group.remove(layout) is False
        assert Sampler(layout["version"], layout["dirs"]).usage().pids == 3
        for _ in range(200):
            if group.kill(layout):
                break
        assert [child.wait(10) for child in children] == [-signal.SIGKILL] * 3
        assert group.kill(layout) is True
    finally:
        for child in children:
            child.kill()
            child.wait()
        assert group.remove(layout) is True
        group.remove_parents(layout)
    assert not any(os.path.exists(path) for path in layout["parents"])
