"""Members survive a firewall that blocks one of their two protocols."""

from __future__ import annotations

import os
import random
import subprocess
import time

import pytest

from tests.support.socketkit import run_processes, until


@pytest.fixture
def namespace() -> object:
    name = f"gossip-{os.getpid()}-{random.randrange(1 << 20)}"
    subprocess.run(["ip", "netns", "add", name], check=True)
    try:
        subprocess.run(["ip", "-n", name, "link", "set", "lo", "up"], check=True)
        yield name
    finally:
        subprocess.run(["ip", "netns", "del", name], check=True)


@pytest.mark.root
@pytest.mark.parametrize("blocked", ["udp", pytest.param("tcp", marks=pytest.mark.long)])
async def test_a_firewall_blocks_one_protocol(namespace: str, blocked: str) -> None:
    """Packets or streams to one member are dropped by the kernel for 10 s; nobody is buried."""
    inside = ("ip", "netns", "exec", namespace)
    processes = run_processes(4, 17946, inside)
    try:
        everybody = [f"p{number}" for number in range(4)]

        def joined() -> bool:
            return all(
                process.has(event="join", member=name)
                for number, process in enumerate(processes)
                for name in everybody
                if name != f"p{number}"
            )

        await until(joined, 20.0)
        rule = ["INPUT", "-p", blocked, "-d", "127.0.2.2", "--dport", "17946", "-j", "DROP"]
        subprocess.run([*inside, "iptables", "-A", *rule], check=True)
        started = time.monotonic()
        await until(lambda: time.monotonic() - started > 10.0, 15.0)
        for process in processes:
            for name in everybody:
                assert not process.has(event="failed", member=name)
        subprocess.run([*inside, "iptables", "-D", *rule], check=True)
    finally:
        for process in processes:
            process.close()
