"""`encamp cluster status`."""

import time
from collections.abc import Sequence
from typing import Any

import click

from daemon.api.operation import Operation
from daemon.checkup import Checkup, Response, check_up
from daemon.cli.connection import connect
from daemon.cli.connection.session import Session
from daemon.cli.framework import command, json_option, option, settings_of
from daemon.cli.terminal.console import Console
from daemon.cli.terminal.text import Cell, Report, Styled, clean, table
from daemon.health.findings import THIS_MACHINE, Finding, crash_finding
from daemon.model.errors import DeadlineExceeded, InvariantBroken, Unavailable
lazy from daemon.cli.cluster.local_crashes import local_crashes

_STYLES = {"ok": "green", "note": "", "warning": "yellow", "critical": "red"}


@command("status", example="encamp cluster status\nencamp cluster status -json")
@option(
    "-all", "everything", is_flag=True, help="Examine every node, and not only as many as respond in 5 s."
)
@json_option
def status(everything: bool, as_json: bool) -> int:
    """Check the quorum, nodes, versions, clocks, ports, disks, certificates, settings, backups, drivers and alerts.

    Each finding says what to do. The exit code is 2 if there is a warning or a critical finding.
    """
    settings = settings_of(click.get_current_context())
    try:
        with connect.session(settings) as session:
            checkup = _check_up(session, everything=everything)
    except Unavailable, DeadlineExceeded:
        finding = crash_finding(THIS_MACHINE, local_crashes(settings.address), time.time_ns())
        if finding is None:
            raise
        checkup = Checkup(level=finding.level, findings=[finding])
    console = Console(settings.color)
    if as_json:
        console.json(checkup)
    else:
        console.lines(_report(checkup.findings))
    return 2 if checkup.level in ("warning", "critical") else 0


def _check_up(session: Session, *, everything: bool) -> Checkup:
    """A session's calls block, so the coroutine runs to its end in one step, without an event loop."""

    def begin[A](operation: Operation[Any, A], /, **fields: Any) -> Response[A]:
        sent = session.begin(operation, **fields)

        async def response() -> A:
            return sent()

        return response

    try:
        check_up(begin, everything=everything, local=lambda: local_crashes(session.settings.address)).send(
            None
        )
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
