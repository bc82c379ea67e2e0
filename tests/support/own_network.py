"""A machine of the test's own, as far as the network goes: this process moves into a new network namespace for a while.

The test and all threads and processes that it starts are there, so that the machine's own interfaces and rules stay as
they are. `neighbour` is a second machine, on a cable to the first one.
"""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

#: the addresses on the cable.
HERE, THERE = "10.98.0.1", "10.98.0.2"

#: sends a word to HOST PORT by tcp or udp, and prints the answer.
_ASK = """
import socket, sys
kind = socket.SOCK_DGRAM if sys.argv[3] == "udp" else socket.SOCK_STREAM
with socket.socket(socket.AF_INET6 if ":" in sys.argv[1] else socket.AF_INET, kind) as asking:
    asking.settimeout(float(sys.argv[4]))
    try:
        asking.connect((sys.argv[1], int(sys.argv[2])))
        asking.send(b"?")
        told = asking.recv(100)
        while kind == socket.SOCK_STREAM and (more := asking.recv(100)):
            told += more
        print(told.decode().strip(), end="")
    except OSError as error:
        print(type(error).__name__, end="")
"""

needs_networks = pytest.mark.skipif(
    os.geteuid() != 0 or not all(map(shutil.which, ("ip", "nft", "unshare"))),
    reason="needs root, ip (Debian: iproute2) and nft (Debian: nftables)",
)


def run(*words: str) -> str:
    """Run a program on this machine. It must succeed."""
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{' '.join(words)}: {done.stderr}"
    return done.stdout


def ask(host: str, port: int, protocol: str = "tcp", timeout_s: float = 3, *, at: str = "") -> str:
    """What a program at that port answers, or the name of the error. `at`: the namespace that asks."""
    where = ("nsenter", f"--net={at}") if at else ()
    return run(*where, sys.executable, "-c", _ASK, host, str(port), protocol, str(timeout_s))


@contextmanager
def own_network() -> Iterator[None]:
    """Move this thread, and what it starts, to a machine without any network but the loopback interface."""
    before = os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)
    try:
        os.unshare(os.CLONE_NEWNET)
        run("ip", "link", "set", "lo", "up")
        yield
    finally:
        os.setns(before, os.CLONE_NEWNET)
        os.close(before)


@contextmanager
def neighbour() -> Iterator[str]:
    """Another machine, on a cable to this one. Gives its namespace."""
    name = f"encamp{os.getpid()}-neighbour"
    run("ip", "netns", "add", name)
    try:
        run("ip", "link", "add", "cable0", "type", "veth", "peer", "name", "eth0", "netns", name)
        run("ip", "address", "add", f"{HERE}/24", "dev", "cable0")
        run("ip", "link", "set", "cable0", "up")
        inside = ("ip", "-n", name)
        run(*inside, "address", "add", f"{THERE}/24", "dev", "eth0")
        run(*inside, "link", "set", "eth0", "up")
        yield f"/run/netns/{name}"
    finally:
        run("ip", "netns", "delete", name)
