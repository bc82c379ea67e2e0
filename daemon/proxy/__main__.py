"""`python -m daemon.proxy DIR`: the proxy of one node. It exits when its table has no allocation left."""

import socket
import sys
from functools import partial
from pathlib import Path

from daemon.model.base import decode
from daemon.proxy import control
from daemon.proxy.members import Members
from daemon.proxy.table import Table


async def _load(members: Members, path: str) -> bool:
    """Returns False when nothing is left to do."""
    try:
        table = decode(Path(path).read_bytes(), Table)
    except FileNotFoundError:
        table = Table()
    await members.load(table)
    return table.is_needed


async def _serve(agent: socket.socket) -> None:
    members = Members()
    await control.serve(
        agent, partial(_load, members), lambda statistics: members.report(with_traffic=statistics)
    )


if __name__ == "__main__":
    sys.exit(control.main(sys.argv[1], _serve))
