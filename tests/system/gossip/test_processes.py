"""Members as processes: killed, paused, and behind a firewall that blocks one of their two protocols."""

import asyncio
import os
import random
import signal
import socket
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


def free_port() -> int:
    """A port that is free on the first process's address now."""
    with socket.socket() as probe:
        probe.bind(("127.0.2.1", 0))
        return int(probe.getsockname()[1])


async def test_killed_and_paused_processes() -> None:
    """kill -9 is seen as a failure; SIGSTOP for 20 s buries the sleeper only, and it comes back; SIGTERM leaves."""
    processes = run_processes(5, free_port())
    try:
        everybody = {f"p{number}" for number in range(5)}

        def joined() -> bool:
            return all(
                all(process.has(event="join", member=name) for name in everybody - {f"p{number}"})
                for number, process in enumerate(processes)
            )

        await until(joined, 20.0)
        processes[4].signal(signal.SIGKILL)
        await until(lambda: all(p.has(event="failed", member="p4") for p in processes[:4]), 20.0)
        processes[3].signal(signal.SIGSTOP)
        stopped_at = time.monotonic()
        await until(lambda: all(p.has(event="failed", member="p3") for p in processes[:3]), 19.0)
        await until(lambda: time.monotonic() - stopped_at >= 20.0, 21.0)
        before = [len(process.read()) for process in processes[:3]]
        processes[3].signal(signal.SIGCONT)

        def back() -> bool:
            return all(
                any(line["event"] == "join" and line["member"] == "p3" for line in process.read()[start:])
                for process, start in zip(processes[:3], before, strict=True)
            )

        await until(back, 20.0)
        for process in processes[:4]:
            for name in ("p0", "p1", "p2"):
                assert not process.has(event="failed", member=name), "somebody was buried with the sleeper"
        processes[2].signal(signal.SIGTERM)
        assert await asyncio.to_thread(processes[2].wait, 10.0) == 0
        await until(lambda: all(p.has(event="left", member="p2") for p in (processes[0], processes[1])), 10.0)
    finally:
        for process in processes:
            process.close()
