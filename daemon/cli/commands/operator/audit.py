"""`encamp operator audit`: shows and follows the audit logs of all servers, merged by time."""

import heapq
import json
from time import sleep
from typing import Any

import click

from daemon.api.audit import AUDIT_LINES_MAX, AUDIT_READ
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.terminal.text import Spans, Styled, clean, render
from daemon.model.errors import DeadlineExceeded, Unavailable
from daemon.model.scopes import NAMESPACE_LIMIT

POLL_S = 1.0


@command("audit", example="encamp operator audit -f")
@option("-f", "follow", is_flag=True, help="Print new lines until Ctrl-C.")
@option(
    "-n",
    "count",
    type=click.IntRange(0, AUDIT_LINES_MAX),
    metavar="N",
    default=50,
    help="Number of lines to begin with. Default: 50.",
)
@json_option
@with_session
def audit(session: Session, follow: bool, count: int, as_json: bool) -> int:
    """Show the latest changes and refusals that the servers of the region have recorded.

    The exit code is 1 if the lines of a server are missing.
    """
    console = session.console
    cursors: dict[str, str] = {}
    problems: dict[str, str] = {}
    is_first = True
    while True:
        try:
            # stale: the log is also needed while there is no leader
            servers = session.call(AUDIT_READ, count=count, after=cursors, allow_stale=True).servers
            now = {f"server {each.name}": each.problem for each in servers if each.problem}
        except (Unavailable, DeadlineExceeded) as error:
            if is_first:
                raise
            servers, now = (), {"all servers": error.message}
        for name in sorted(now.keys() - problems.keys()):
            console.warn(clean(f"the lines of {name} are missing: {now[name]}"))
        for name in sorted(problems.keys() - now.keys()) if servers else ():
            console.note(clean(f"The lines of {name} can be read again"))
        for each in servers:
            if each.is_cut:
                console.warn(
                    f"server {clean(each.name)} has too many lines to send; its files have the older ones"
                )
        # each line begins with its time
        lines = list(heapq.merge(*(each.lines for each in servers)))
        for line in lines[max(0, len(lines) - count) :] if is_first else lines:
            text = (
                line.decode(errors="replace")
                if as_json
                else render([entry_line(json.loads(line))], color=console.color)[0]
            )
            console.write_bytes(f"{text}\n".encode())
        if not follow or (is_first and len(now) == len(servers)):
            return 1 if now or any(each.is_cut for each in servers) else 0
        cursors |= {each.server_id: each.cursor for each in servers if not each.problem}
        problems, is_first = now, False
        sleep(POLL_S)


def entry_line(entry: dict[str, Any]) -> Spans:
    """An entry for people: time, server, outcome, operation, object, caller. Pure."""
    payload = entry.get("payload", {})
    request, auth, response = (payload.get(key, {}) for key in ("request", "auth", "response"))
    head = clean(f"{entry['created_at'][:19]}Z  {request.get('node_meta', {}).get('name', '')}")
    if omitted := payload.get("omitted"):
        counts = ", ".join(f"{who}: {count}" for who, count in omitted.items())
        return Spans(f"{head}  ", Styled("omitted", "yellow"), f"  {clean(counts)}")
    outcome, style = {None: ("began", ""), 200: ("ok", "green"), 403: ("refused", "red")}.get(
        response.get("status_code"), ("failed", "yellow")
    )
    if response.get("error", "").startswith(NAMESPACE_LIMIT):
        outcome, style = "refused", "red"
    what = "/".join(filter(None, (request.get("namespace", {}).get("id"), request.get("object"))))
    if response.get("id") not in (None, request.get("object")):
        what = f"{what} -> {response['id']}".strip()
    if details := request.get("details"):
        what = f"{what} {json.dumps(details)}".strip()
    id_ = auth.get("accessor_id") or auth.get("allocation_id") or auth.get("key")
    named = () if id_ == "anonymous" else (auth.get("name") and f'"{auth["name"]}"', id_ and f"({id_[:8]})")
    address = request.get("request_meta", {}).get("remote_address")
    words = (request.get("rpc"), what, "by", auth.get("kind"), *named, address and f"from {address}")
    said = " ".join(filter(None, words)) + (f": {response['error']}" if "error" in response else "")
    return Spans(f"{head}  ", Styled(f"{outcome:<7}", style), f"  {clean(said)}")
