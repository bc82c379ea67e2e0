"""Reads `[LOCAL:]REMOTE`. Pure."""

import re
from typing import NamedTuple

from daemon.model.errors import InvalidInput

_PAIR = re.compile(r"(?:([0-9]{1,5}):)?([\w.-]{1,255})(?:/(tcp|udp))?", re.ASCII)
_PORT_MAX = 65535


class PortPair(NamedTuple):
    #: 0: any free port; None: the number of the remote port.
    local: int | None
    #: a number or a label.
    remote: str


def parse(text: str) -> PortPair:
    """Raises: InvalidInput."""
    match = _PAIR.fullmatch(text)
    if match is None:
        raise InvalidInput(f"{text!r} is not a port; write REMOTE or LOCAL:REMOTE, as in 5432 or 8080:http")
    local, remote, protocol = match.groups()
    if protocol == "udp":
        raise InvalidInput(f"{text}: only TCP is forwarded")
    if int(local or 0) > _PORT_MAX or (remote.isdecimal() and not 0 < int(remote) <= _PORT_MAX):
        raise InvalidInput(f"{text}: a port is a number from 1 to {_PORT_MAX}")
    return PortPair(None if local is None else int(local), remote)
