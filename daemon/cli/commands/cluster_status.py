"""`encamp cluster status`."""

from collections.abc import Sequence
from typing import Any

from daemon.api.operation import Operation
from daemon.checkup import Checkup, check_up
from daemon.cli.framework import command, json_option, option
from daemon.cli.session import Session
from daemon.cli.text import Cell, Report, Styled, clean, table
from daemon.cli.with_session import with_session
from daemon.health.findings import Finding
from daemon.model.errors import InvariantBroken

_STYLES = {"ok": "green", "note": "", "warning": "yellow", "critical": "red"}


@command("status", example="encamp cluster status\nencamp cluster status -json")
@option(
    "-all", "everything", is_flag=True, help="Examine every node, and not only as many as respond in 5 s."
)
@json_option
@with_session
def status(session: Session, everything: bool, as_json: bool) -> int:
    """Check the quorum, nodes, versions, clocks, ports, disks, certificates, settings, backups, drivers and alerts.

    Each finding says what to do. The exit code is 2 if there is a warning or a critical finding.
    """
    checkup = _check_up(session, everything=everything)
    session.show(checkup, _report(checkup.findings), as_json=as_json)
    return 2 if checkup.level in ("warning", "critical") else 0


def _check_up(session: Session, *, everything: bool) -> Checkup:
    """A session's calls block, so the coroutine runs to its end in one step, without an event loop."""

    async def ask[A](operation: Operation[Any, A], /, **fields: Any) -> A:
        return session.call(operation, **fields)

    try:
        check_up(ask, everything=everything).send(None)
    except StopIteration as end:
        checkup: Checkup = end.value
        return checkup
    raise InvariantBroken("the checkup has waited for something else than a call")


def _report(results: Sequence[Finding]) -> Report:
    rows: list[list[Cell]] = []
    for finding in results:
        rows.append([finding.check, Styled(finding.level, _STYLES[finding.level]), clean(finding.text)])
        for line in finding.advice.splitlines():
            rows.append([" ", " ", Styled(clean(line), "dim")])
    return table(["Check", "Status", "Finding"], rows)
