"""Finds out whether a firewall is between this machine and the listeners of another."""

import asyncio
import os
import socket
from collections.abc import Sequence
from contextlib import suppress

from daemon.rpc.address import parse_address

#: long enough for one retransmission of a lost SYN.
PROBE_S = 2.0


async def unreachable(listeners: Sequence[str]) -> dict[str, str]:
    """Each `host:port` that accepts no TCP connection, with the reason. Raises: InvalidInput."""
    reasons = await asyncio.gather(*[_why_not(*each) for each in list(map(_split, listeners))])
    return {address: why for address, why in zip(listeners, reasons, strict=True) if why}


async def _why_not(host: str, port: int) -> str:
    try:
        async with asyncio.timeout(PROBE_S):
            _, writer = await asyncio.open_connection(host, port)
    except (OSError, ValueError) as error:
        number = getattr(error, "errno", None) or 0
        return os.strerror(number).lower() if number > 0 else str(error) or "timed out"
    writer.close()
    return ""


def send_datagrams(listener: str) -> None:
    """Only the receiver can tell whether one arrives. Raises: InvalidInput."""
    with suppress(OSError, ValueError):
        family, *_, to = socket.getaddrinfo(*_split(listener), flags=socket.AI_NUMERICHOST)[0]
        with socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as sender:
            for _attempt in range(3):
                sender.sendto(b"\0", to)


def _split(listener: str) -> tuple[str, int]:
    address = parse_address(f"tcp://{listener}")
    return address.host, int(address.target.rpartition(":")[2])
