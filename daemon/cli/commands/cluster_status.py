"""`encamp cluster status`: gathers the facts for the checks in daemon/health/findings.py."""

from __future__ import annotations

import random
import time
from collections.abc import Sequence
from contextlib import suppress

from daemon.api.alerts import ALERT_LIST, NOTIFIER_LIST
from daemon.api.autopilot import SERVER_MEMBERS
from daemon.api.backups import REPOSITORY_LIST, TARGET_LIST
from daemon.api.diagnosis import NODE_DIAGNOSE, SERVER_DIAGNOSE
from daemon.api.https import HTTPS_ROOT
from daemon.api.ingress import ROUTE_LIST
from daemon.api.node_list import NODE_LIST
from daemon.api.private_network import ASKING_NODES_S, NETWORK_STATUS
from daemon.api.rebalance import REBALANCE_UNMET_SPREADS
from daemon.api.volumes import VOLUME_LIST
from daemon.cli.framework import command, json_option, option
from daemon.cli.session import Session
from daemon.cli.text import Cell, Report, Styled, clean, table
from daemon.cli.with_session import with_session
from daemon.health.facts import LEVELS, Examined, Facts
from daemon.health.findings import Finding, findings
from daemon.model.base import NS_PER_S
from daemon.model.errors import DeadlineExceeded, NotFound, NotLeader, Unavailable

#: without -all, nodes are examined in random order for this long.
_NODES_S = 5.0
_STYLES = {"ok": "green", "note": "", "warning": "yellow", "critical": "red"}
_FAILURES = (Unavailable, NotLeader, DeadlineExceeded, NotFound)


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
    results = findings(_gather(session, everything=everything))
    worst = max((finding.level for finding in results), key=LEVELS.index)
    session.show({"Level": worst, "Findings": results}, _report(results), as_json=as_json)
    return 2 if worst in ("warning", "critical") else 0


def _gather(session: Session, *, everything: bool) -> Facts:
    """Ask the servers and nodes for their facts. Without a leader, only the servers are examined."""
    try:
        facts = Facts(time.time_ns(), session.call(SERVER_MEMBERS, allow_stale=False).servers)
    except _FAILURES as error:
        # a removed server has no leader either, but recovering its quorum would split the cluster
        if error.details.get("removed"):
            raise
        facts = Facts(
            time.time_ns(), session.call(SERVER_MEMBERS, allow_stale=True).servers, has_leader=False
        )
    leader_first = sorted(facts.servers, key=lambda server: not server.leader)
    for server in leader_first:
        # a server that has restarted without a quorum may know only the ids of the others
        if server.status != "failed" and server.name:
            _examine(session, facts, server.id, server.name, is_server=True)
    if not facts.has_leader:
        return facts
    facts.nodes = [node for page in session.pages(NODE_LIST) for node in page.nodes]
    _examine_nodes(session, facts, everything=everything)
    facts.volumes = [each for page in session.pages(VOLUME_LIST, namespace="*") for each in page.volumes]
    # older servers do not offer these operations
    with suppress(Unavailable):
        facts.ca_expires_ns = session.call(HTTPS_ROOT).root_expires_ns
        facts.targets = session.call(TARGET_LIST).targets
        backups = session.call(REPOSITORY_LIST, namespace="*")
        facts.repositories, facts.writer = backups.repositories, backups.writer
        facts.notifiers = {each.name: each.problem for each in session.call(NOTIFIER_LIST).notifiers}
        facts.routes = session.call(ROUTE_LIST, namespace="*").routes
        facts.alerts = [each for page in session.pages(ALERT_LIST, namespace="*") for each in page.alerts]
        facts.spreads = session.call(REBALANCE_UNMET_SPREADS, namespace="*")
        facts.private_network = session.call(NETWORK_STATUS, timeout_s=ASKING_NODES_S)
    return facts


def _examine_nodes(session: Session, facts: Facts, *, everything: bool) -> None:
    """Examine the ready nodes in random order: all of them, or as many as `_NODES_S` allows."""
    # a node with the name and host of a server was examined together with that server
    servers = {(server.name, server.address.rpartition(":")[0].strip("[]")) for server in facts.servers}
    others = [
        node for node in facts.nodes if node.status == "ready" and (node.name, node.address) not in servers
    ]
    until = time.monotonic() + _NODES_S
    for node in random.sample(others, len(others)):
        if everything or time.monotonic() < until:
            _examine(session, facts, node.id, node.name, is_server=False)
        else:
            facts.skipped += 1


def _examine(session: Session, facts: Facts, id_: str, name: str, *, is_server: bool) -> None:
    try:
        if is_server:
            diagnosis = session.call(SERVER_DIAGNOSE, id=id_, allow_stale=not facts.has_leader)
        else:
            diagnosis = session.call(NODE_DIAGNOSE, id=id_, timeout_s=_NODES_S)
    except _FAILURES as error:
        facts.silent[name] = (
            "it, or the leader, needs an upgrade" if error.details.get("too_old") else error.message
        )
    else:
        clock_ahead_s = (diagnosis.wall_ns - time.time_ns()) / NS_PER_S
        facts.agents.append(Examined(name, is_server, diagnosis, clock_ahead_s))


def _report(results: Sequence[Finding]) -> Report:
    rows: list[list[Cell]] = []
    for finding in results:
        rows.append([finding.check, Styled(finding.level, _STYLES[finding.level]), clean(finding.text)])
        for line in finding.advice.splitlines():
            rows.append([" ", " ", Styled(clean(line), "dim")])
    return table(["Check", "Status", "Finding"], rows)
