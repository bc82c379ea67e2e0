"""Tells when a table of nftables has changed, as `nft monitor` does, but without a process.

Source: netlink(7); linux/netfilter/nfnetlink.h.
"""

import logging
import socket
from collections.abc import AsyncGenerator

from plugins.waits import until_ready

log = logging.getLogger("encamp.node")

_NETLINK_NETFILTER = 12
_NFNLGRP_NFTABLES = 7
_DATAGRAM_MAX = 1 << 16


async def changes_of(table: str) -> AsyncGenerator[None]:
    """Yields when the table may have changed, in any family. Ends at once if the kernel refuses to tell."""
    try:
        events = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, _NETLINK_NETFILTER)
    except OSError as error:
        log.warning("changes of nftables cannot be watched: %s", error)
        return
    with events:
        events.bind((0, 1 << (_NFNLGRP_NFTABLES - 1)))
        while True:
            await until_ready(events.fileno())
            if _drain(events, table.encode()):
                yield


def _drain(events: socket.socket, name: bytes) -> bool:
    """Whether a waiting message has the name, as each one about a table does."""
    is_named = False
    while True:
        try:
            is_named |= name in events.recv(_DATAGRAM_MAX)
        except BlockingIOError:
            return is_named
        except OSError:
            return True  # the buffer has overflowed, so messages were lost
