"""Sends one round of probes from the router to those of its peers. Blocking.

The socket lasts only for the round, because it would keep a deleted namespace alive.

Source: RFC 792; ip(7).
"""

import os
import select
import socket
import struct
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from daemon.node.network import kernel

_ECHO_REQUEST, _ECHO_REPLY = 8, 0
_IP_BYTES = 20
#: type, code, checksum, and in place of id, sequence number and data, what marks the replies of this round.
_ECHO = struct.Struct("!BBH8s")
#: a probe is never fragmented, and may be larger than the MTU of its route.
_IP_MTU_DISCOVER, _IP_PMTUDISC_PROBE = 10, 3
_SO_RCVBUFFORCE = 33
_BUFFER_BYTES = 4 << 20


def ping(
    namespace: Path, source: str, device: str, probes: Mapping[str, Sequence[int]], timeout_s: float
) -> dict[str, dict[int, float]]:
    """`probes`: the sizes for each address. Returns the delays of the replies likewise.

    Raises: OSError, if the namespace or the interface is missing.
    """
    (opened,) = kernel.in_namespaces([(namespace, lambda: _open(source, device))])
    with opened:
        round_ = _Round(opened)
        for address, sizes in probes.items():
            for size in sizes:
                round_.send(address, size)
        round_.finish(timeout_s)
    return round_.delays_s


def _open(source: str, device: str) -> socket.socket:
    socket.if_nametoindex(device)
    opened = socket.socket(socket.AF_INET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMP)
    try:
        opened.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _IP_PMTUDISC_PROBE)
        with suppress(PermissionError):
            opened.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_BYTES)
        opened.bind((source, 0))
    except OSError:
        opened.close()
        raise
    return opened


class _Round:
    def __init__(self, opened: socket.socket) -> None:
        self._socket = opened
        self._token = os.urandom(8)
        self._sent_s: dict[tuple[str, int], float] = {}
        self.delays_s: dict[str, dict[int, float]] = defaultdict(dict)

    def send(self, address: str, size: int) -> None:
        # the zeros that fill the packet add nothing to the checksum
        words = sum(struct.unpack("!6H", _ECHO.pack(_ECHO_REQUEST, 0, 0, self._token)))
        checksum = 0xFFFF - (words % 0xFFFF or 0xFFFF)
        packet = _ECHO.pack(_ECHO_REQUEST, 0, checksum, self._token).ljust(size - _IP_BYTES, b"\0")
        self._sent_s[address, size] = time.monotonic()
        try:
            self._socket.sendto(packet, (address, 0))
        except OSError:
            # WireGuard refuses a packet for a peer without an endpoint
            del self._sent_s[address, size]
        self._receive()

    def finish(self, timeout_s: float) -> None:
        until_s = time.monotonic() + timeout_s
        poller = select.poll()
        poller.register(self._socket, select.POLLIN)
        while self._sent_s and (left_s := until_s - time.monotonic()) > 0:
            poller.poll(left_s * 1000)
            self._receive()

    def _receive(self) -> None:
        """Reads at most as many packets as are awaited, so that a flood cannot keep it."""
        with suppress(OSError):
            for _ in range(len(self._sent_s)):
                packet, (address, _) = self._socket.recvfrom(2048)
                echo = packet[_IP_BYTES : _IP_BYTES + _ECHO.size]
                is_reply = echo[:1] == bytes([_ECHO_REPLY]) and echo.endswith(self._token)
                if is_reply and (sent_s := self._sent_s.pop((address, len(packet)), None)) is not None:
                    self.delays_s[address][len(packet)] = time.monotonic() - sent_s
