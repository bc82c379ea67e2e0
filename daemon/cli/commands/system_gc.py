"""`encamp system gc`."""

from daemon.api.operator import SYSTEM_GC
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command

GC_S = 60.0


@command("gc", example="encamp system gc")
@with_session
def gc(session: Session) -> None:
    """Run garbage collection now: delete terminated jobs, evaluations and allocations, and nodes that are down.

    If such a node returns, it stops the tasks that it still runs.
    """
    session.call(SYSTEM_GC, timeout_s=GC_S)
