"""Whether this machine has room for the workload `fleet`: open files, ports, memory, loopback addresses."""

import math
import socket
from collections.abc import Iterable
from pathlib import Path

import msgspec
import psutil

from daemon.agent.run import allow_files
from daemon.rpc.transport.preauth_limit import files_for_others

#: open files of a node: three signals of ZeroMQ, the connection, and its duplicate that measures silence. It needs as
#: many again while it goes from one server to another.
FILES_PER_NODE = 2 * 5
#: open files of a process for itself.
OWN_FILES = 200
LOADERS_MIN = 4
#: ports of a node: another one while the old one is still in TIME_WAIT. All nodes may come to the same server.
PORTS_PER_NODE = 2
#: memory of all processes: for each node, and for the servers and loaders themselves.
NODE_MB, OWN_MB = 0.4, 1_500


class Room(msgspec.Struct, frozen=True):
    """What the machine has."""

    #: the most open files of a process.
    files: int
    #: how many of them a server leaves to its connections.
    connections: int
    ports: int
    memory_mb: int

    def loaders(self, nodes: int) -> int:
        """How many processes share the nodes."""
        return max(LOADERS_MIN, math.ceil(nodes * FILES_PER_NODE / max(1, self.files - OWN_FILES)))

    def lacks(self, nodes: int) -> list[str]:
        """What is missing for so many nodes, and how to get it."""
        found = []
        if nodes > self.connections:
            found.append(
                f"a server may open {self.files:,} files, which leaves {self.connections:,} for connections: "
                f"raise the hard limit (`ulimit -Hn`, as root)"
            )
        if nodes * PORTS_PER_NODE > self.ports:
            found.append(
                f"there are {self.ports:,} ports for outgoing connections, and {nodes * PORTS_PER_NODE:,} are needed: "
                "widen net.ipv4.ip_local_port_range"
            )
        if nodes * NODE_MB + OWN_MB > self.memory_mb:
            found.append(
                f"{self.memory_mb:,} MB of memory are free, and {nodes * NODE_MB + OWN_MB:,.0f} MB are needed"
            )
        return found


def room() -> Room:
    """Raise the limit of open files as agents do, which the loaders inherit, and look at the rest."""
    files = allow_files()
    low, high = map(int, Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split())
    return Room(
        files=files,
        connections=files_for_others(),
        ports=high - low + 1,
        memory_mb=psutil.virtual_memory().available // 1_000_000,
    )


def taken(addresses: Iterable[str], port: int) -> list[str]:
    """Which addresses a server could not listen on, and why."""
    found = []
    for address in addresses:
        try:
            socket.create_server((address, port)).close()
        except OSError as error:
            found.append(f"nothing can listen on {address}:{port}: {error.strerror}")
    return found
