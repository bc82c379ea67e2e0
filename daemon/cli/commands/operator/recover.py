"""`encamp operator recover`."""

import time

from daemon.api.autopilot import OPERATOR_RECOVER, RecoverResponse
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.terminal.confirm import confirm
from daemon.cli.terminal.text import age, iso
from daemon.cli.views import servers as view

RECOVER_S = 120.0


@command("recover", example="encamp operator recover")
@option("-yes", is_flag=True, help="Do not ask for confirmation.")
@json_option
@with_session
def recover(session: Session, yes: bool, as_json: bool) -> None:
    """Let the server that this command reaches continue alone, when most servers are permanently lost.

    Without -yes, it first shows what would be lost, and asks. The lost servers can never return as they were: their
    machines join as new servers, with an empty data_dir.
    """
    if not yes:
        _confirm(session, session.call(OPERATOR_RECOVER, timeout_s=RECOVER_S))
    answer = session.call(OPERATOR_RECOVER, confirmed=True, timeout_s=RECOVER_S)
    report = [
        f"This server is the leader and only member of cluster {answer.cluster_id}, starting at index "
        f"{answer.index}.",
        "Now start new servers that join it: a single server cannot fail over.",
    ]
    session.show(answer, report, as_json=as_json)


def _confirm(session: Session, found: RecoverResponse) -> None:
    console = session.console
    console.lines(view.survivors(found.servers))
    console.lines(
        [
            "",
            f"The last change on this server is from {iso(found.time_ns)} ({age(found.time_ns, time.time_ns())})."
            if found.time_ns
            else "This server has not applied its log since it started; the recovery will apply it.",
            "Later writes that only the lost servers stored will be lost. Those servers cannot rejoin with their data.",
        ]
    )
    refusal = "nothing was changed; use -yes to recover with this server alone"
    confirm("Recover with this server alone?", refusal, to_stderr=False)
