"""Connects from the network of any process, and records what passes the switches."""

import os
import re
import selectors
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from tests.chaos import network
from tests.chaos.programs import Failure, pause
from tests.chaos.sandbox import WORK

Target = tuple[str, int]

_WAIT_S = 0.9


def in_network_of[T](pid: int, work: Callable[[], T]) -> T:
    """The sockets that `work` creates belong to that process's network. Raises: OSError, if it has ended."""

    def enter() -> T:
        with open(f"/proc/{pid}/ns/net") as namespace:
            os.setns(namespace.fileno(), os.CLONE_NEWNET)
        return work()

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(enter).result()


def addresses_of(pid: int) -> set[str]:
    """The IPv4 addresses in a process's network, without those of the loopback interface; none if it has ended."""
    try:
        routes = Path(f"/proc/{pid}/net/fib_trie").read_text()
    except OSError:
        return set()
    local = re.findall(r"([\d.]+)\n(?: +/32 .*\n)*? +/32 host LOCAL", routes)
    return {address for address in local if not address.startswith("127.")}


def accepting(pid: int, targets: Collection[Target]) -> set[Target]:
    """The targets that accept a TCP connection from that process's network. Raises: OSError."""
    with ExitStack() as cleanup:
        return set(_connect(pid, targets, cleanup).values())


def replies(pid: int, targets: Collection[Target], request: bytes) -> dict[Target, bytes]:
    """The first bytes with which targets respond to a request from that process's network. Raises: OSError."""
    received = {}
    with ExitStack() as cleanup:
        connections = _connect(pid, targets, cleanup)
        for connection in connections:
            with suppress(OSError):
                connection.send(request)
        for connection in _ready(connections, selectors.EVENT_READ):
            with suppress(OSError):
                received[connections[connection]] = connection.recv(100)
    return received


def _connect(pid: int, targets: Collection[Target], cleanup: ExitStack) -> dict[socket.socket, Target]:
    """All at once, because a firewall that drops packets makes each attempt wait."""
    attempts = in_network_of(pid, lambda: {cleanup.enter_context(socket.socket()): to for to in targets})
    for attempt, target in attempts.items():
        attempt.setblocking(False)
        attempt.connect_ex(target)
    connections = {}
    for attempt in _ready(attempts, selectors.EVENT_WRITE):
        with suppress(OSError):
            attempt.getpeername()
            connections[attempt] = attempts[attempt]
    return connections


def _ready(sockets: Collection[socket.socket], event: int) -> Iterator[socket.socket]:
    deadline_s = time.monotonic() + _WAIT_S
    with selectors.DefaultSelector() as selector:
        for waiting in sockets:
            selector.register(waiting, event)
        while selector.get_map() and time.monotonic() < deadline_s:
            for key, _ in selector.select(deadline_s - time.monotonic()):
                selector.unregister(key.fileobj)
                yield key.fileobj


@contextmanager
def capturing() -> Iterator[bytearray]:
    """Once the block has ended, the result has the packets that both switches have seen. Raises: Failure."""
    packets = bytearray()
    with tempfile.TemporaryDirectory(dir=WORK) as directory:
        with ExitStack() as recorders:
            for switch in network.SUBNETS:
                recorders.enter_context(_recording(switch, Path(directory, switch)))
            yield packets
            # tcpdump gets the packets from the kernel once a second
            pause(2)
        for switch in network.SUBNETS:
            packets += Path(directory, switch).read_bytes()


@contextmanager
def _recording(switch: str, file: Path) -> Iterator[None]:
    command = ["tcpdump", "-n", "-Z", "root", "-B", "32768", "-i", switch, "-w", file]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as tcpdump:
        try:
            first_line = tcpdump.stderr.readline()
            if "listening on" not in first_line:
                raise Failure(f"tcpdump has not started: {first_line}")
            yield
        finally:
            tcpdump.terminate()
