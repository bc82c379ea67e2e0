"""A leader whose event loop and consensus work, but whose I/O thread for RPC gets no CPU."""

import ctypes
import os
import re
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.harness import wait_for
from tests.support.hosts import hosts
from tests.support.jobs import service

pytestmark = [pytest.mark.root, pytest.mark.timeout(300)]

PTRACE_DETACH = 17
PTRACE_SEIZE = 0x4206
PTRACE_INTERRUPT = 0x4207


def rpc_thread(site, server):
    """The id of the thread that polls the server's RPC port; None while it is not waiting in that call."""
    process = Path(f"/proc/{site.cluster.servers[server].process.pid}")
    command = [*site.net.at(site.address(server)), "ss", "-Hltnp", "sport", "4647"]
    listening_fd = re.search(r"fd=(\d+)", subprocess.check_output(command, text=True))[1]
    for thread in (process / "task").iterdir():
        try:
            first_argument = int((thread / "syscall").read_text().split()[1], 16)
            polled = (process / "fdinfo" / str(first_argument)).read_text()
        except IndexError, FileNotFoundError, ProcessLookupError:
            continue
        if listening_fd in re.findall(r"tfd:\s+(\d+)", polled):
            return int(thread.name)
    return None


def ptrace(request, thread):
    libc = ctypes.CDLL(None, use_errno=True)
    assert libc.ptrace(request, thread, None, None) == 0, os.strerror(ctypes.get_errno())


@contextmanager
def suspended(thread):
    """Unlike SIGSTOP, this leaves the other threads of the process running."""
    ptrace(PTRACE_SEIZE, thread)
    ptrace(PTRACE_INTERRUPT, thread)
    try:
        yield
    finally:
        ptrace(PTRACE_DETACH, thread)


def test_the_silence_is_reported_but_only_the_dead_node_is_marked_as_down(tmp_path):
    def job_status():
        return site.cluster.run("job", "status", "web", server=leader).stdout

    with hosts(tmp_path / "hosts", nodes=3) as site:
        leader = wait_for("a leader", site.leader, 30, site.told)
        site.run_job(service("web", type_="system"))
        wait_for("a healthy job", lambda: re.search(r"Health += healthy", job_status()), 60, job_status)
        thread = wait_for("the I/O thread", lambda: rpc_thread(site, leader))
        with suspended(thread):
            site.cluster.nodes["node1"].kill()
            time.sleep(20)  # sleep: twice as long as a node may be silent
            wait_for("the report", lambda: "0 of 3 instances available" in job_status(), 20, job_status)
        wait_for("the dead node to be down", lambda: site.status_of("node1") == "down", 90, site.told)
        logged = (site.cluster.servers[leader].place / "agent.log").read_text()
        assert re.findall(r"\((\w+)\) is down: ", logged) == ["node1"]
        assert logged.count("the RPC port is overloaded") == 1
