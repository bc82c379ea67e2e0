"""The client that takes all times. It asks no product where the instances are, but tries the machines' open ports."""

import socket
import time
from contextlib import suppress

from tests.chaos.programs import Failure, pause

#: all products choose higher ports for containers, and listen on lower ones themselves.
_FIRST_PORT = 20000
_LISTENING = "0A"
_POLL_S = 0.05
_DEADLINE_S = 420


def wait_for_instances(machines, version, count, ports=()):
    """Returns when so many different instances of a version have responded. Raises: Failure."""
    deadline_s = time.monotonic() + _DEADLINE_S
    found = {}
    while True:
        for machine in machines:
            for port in ports or _open_ports(machine):
                address = machine.private_address, port
                if address not in found and (page := _fetch(address)).startswith(f"version {version} "):
                    found[address] = page
        if len(set(found.values())) >= count:
            return
        if time.monotonic() > deadline_s:
            raise Failure(f"only {len(found)} of {count} instances of version {version} have responded")
        pause(_POLL_S)


def _open_ports(machine):
    ports = set()
    with open(f"/proc/{machine.pid}/net/tcp") as table:
        next(table)
        for line in table:
            _, local, _, state, *_ = line.split()
            # the listeners come first, and the rest is slow to read
            if state != _LISTENING:
                break
            ports.add(int(local.partition(":")[2], 16))
    return [port for port in ports if port >= _FIRST_PORT]


def _fetch(address):
    """The body of the response, or ""."""
    with suppress(OSError), socket.create_connection(address, timeout=0.05) as connection:
        connection.settimeout(0.5)
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        with connection.makefile("rb") as response:
            return response.read().partition(b"\r\n\r\n")[2].decode(errors="replace")
    return ""
