"""The client that takes all times. It asks no product where the instances are, but tries the machines' open ports."""

import re
import socket
import time
from contextlib import suppress

from tests.chaos.programs import Failure, pause, run

#: all products choose higher ports for containers, and listen on lower ones themselves.
_FIRST_PORT = 20000
_LISTENING = "0A"
_POLL_S = 0.05
_DEADLINE_S = 420
#: a port is mapped before its container starts, which takes longer than this.
_MAPS_POLL_S = 0.3


def wait_for_instances(machines, version, count, ports=(), *, reads_maps=False):
    """Returns when so many different instances of a version have responded. Raises: Failure.

    `reads_maps`: also try the ports that the kernel forwards without a listener.
    """
    deadline_s = time.monotonic() + _DEADLINE_S
    found = {}
    mapped = dict.fromkeys(machines, ())
    maps_due_s = 0.0
    while True:
        if reads_maps and time.monotonic() > maps_due_s:
            mapped = {machine: _mapped_ports(machine) for machine in machines}
            maps_due_s = time.monotonic() + _MAPS_POLL_S
        for machine in machines:
            for port in ports or (*_open_ports(machine), *mapped[machine]):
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


def _mapped_ports(machine):
    maps = run("nsenter", "--net", f"--target={machine.pid}", "nft", "list", "maps", "ip")
    return [int(port) for port in re.findall(r"tcp \. (\d+) :", maps)]


def _fetch(address):
    """The body of the response, or ""."""
    with suppress(OSError), socket.create_connection(address, timeout=0.05) as connection:
        connection.settimeout(0.5)
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        with connection.makefile("rb") as response:
            return response.read().partition(b"\r\n\r\n")[2].decode(errors="replace")
    return ""
