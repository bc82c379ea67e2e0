"""Gathers the facts for the checks in daemon/health/findings.py: for `encamp cluster status`, and for the web UI."""

import random
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Protocol

from daemon.api.alerts import ALERT_LIST, NOTIFIER_LIST
from daemon.api.autopilot import SERVER_MEMBERS
from daemon.api.backups import REPOSITORY_LIST, TARGET_LIST
from daemon.api.diagnosis import NODE_DIAGNOSE, SERVER_DIAGNOSE
from daemon.api.https import HTTPS_ROOT
from daemon.api.ingress import INGRESS_STATUS, ROUTE_LIST
from daemon.api.node_list import NODE_LIST
from daemon.api.operation import Operation
from daemon.api.private_network import ASKING_NODES_S, NETWORK_STATUS
from daemon.api.rebalance import REBALANCE_UNMET_SPREADS
from daemon.api.volumes import VOLUME_LIST
from daemon.health.facts import LEVELS, Examined, Facts, Level
from daemon.health.findings import Finding, findings
from daemon.model.base import NS_PER_S, Wire
from daemon.model.errors import DeadlineExceeded, NotFound, NotLeader, Unavailable
from daemon.model.monitoring.crashes import Crashes

#: unless all are wanted, nodes are examined in random order for this long.
_NODES_S = 5.0
_PAGE = 1000
_FAILURES = (Unavailable, NotLeader, DeadlineExceeded, NotFound)


class Ask(Protocol):
    """Calls an operation with these fields of its request, and perhaps `timeout_s`."""

    async def __call__[A](self, operation: Operation[Any, A], /, **fields: Any) -> A: ...


class Checkup(Wire, frozen=True, kw_only=True):
    """All findings, and the worst level among them."""

    level: Level
    findings: list[Finding]


async def check_up(ask: Ask, *, everything: bool, local: Callable[[], Crashes] = Crashes) -> Checkup:
    """`local`: reads the crashes of the agent on the command's machine."""
    facts = await _gather(ask, everything=everything)
    if not facts.has_leader and not any(each.keeps_crashing for each in facts.agents):
        # it may have crashed again since it has listed the servers
        facts.local_crashes = local()
    results = findings(facts)
    return Checkup(level=max((finding.level for finding in results), key=LEVELS.index), findings=results)


async def _pages[A](ask: Ask, operation: Operation[Any, A], **fields: Any) -> list[A]:
    pages, token = [], ""
    while True:
        pages.append(await ask(operation, per_page=_PAGE, next_token=token, **fields))
        before, token = token, getattr(pages[-1], "next_token", "")
        if token in ("", before):
            return pages


async def _gather(ask: Ask, *, everything: bool) -> Facts:
    """Ask the servers and nodes for their facts. Without a leader, only the servers are examined."""
    try:
        facts = Facts(time.time_ns(), (await ask(SERVER_MEMBERS, allow_stale=False)).servers)
    except _FAILURES as error:
        # a removed server has no leader either, but recovering its quorum would split the cluster
        if error.details.get("removed"):
            raise
        facts = Facts(time.time_ns(), (await ask(SERVER_MEMBERS, allow_stale=True)).servers, has_leader=False)
    leader_first = sorted(facts.servers, key=lambda server: not server.leader)
    for server in leader_first:
        # a server that has restarted without a quorum may know only the ids of the others
        if server.status != "failed" and server.name:
            await _examine(ask, facts, server.id, server.name, is_server=True)
    if not facts.has_leader:
        return facts
    facts.nodes = [node for page in await _pages(ask, NODE_LIST) for node in page.nodes]
    await _examine_nodes(ask, facts, everything=everything)
    volume_pages = await _pages(ask, VOLUME_LIST, namespace="*")
    facts.volumes = [volume for page in volume_pages for volume in page.volumes]
    # what is known is reported, also if the leader is lost meanwhile
    with suppress(Unavailable):
        facts.ca_expires_ns = (await ask(HTTPS_ROOT)).root_expires_ns
        facts.targets = (await ask(TARGET_LIST)).targets
        backups = await ask(REPOSITORY_LIST, namespace="*")
        facts.repositories, facts.writer = backups.repositories, backups.writer
        notifiers = (await ask(NOTIFIER_LIST)).notifiers
        facts.notifiers = {notifier.name: notifier.problem for notifier in notifiers}
        facts.routes = (await ask(ROUTE_LIST, namespace="*")).routes
        if facts.routes:
            facts.ingress_nodes = [node.name for node in (await ask(INGRESS_STATUS)).nodes if node.approved]
        alert_pages = await _pages(ask, ALERT_LIST, namespace="*")
        facts.alerts = [alert for page in alert_pages for alert in page.alerts]
        facts.spreads = await ask(REBALANCE_UNMET_SPREADS, namespace="*")
        facts.private_network = await ask(NETWORK_STATUS, timeout_s=ASKING_NODES_S)
    return facts


async def _examine_nodes(ask: Ask, facts: Facts, *, everything: bool) -> None:
    """Examine the ready nodes in random order: all of them, or as many as `_NODES_S` allows."""
    # a node with the name and host of a server was examined together with that server
    servers = {(server.name, server.address.rpartition(":")[0].strip("[]")) for server in facts.servers}
    others = [
        node for node in facts.nodes if node.status == "ready" and (node.name, node.address) not in servers
    ]
    until = time.monotonic() + _NODES_S
    for node in random.sample(others, len(others)):
        if everything or time.monotonic() < until:
            await _examine(ask, facts, node.id, node.name, is_server=False)
        else:
            facts.skipped += 1


async def _examine(ask: Ask, facts: Facts, id_: str, name: str, *, is_server: bool) -> None:
    try:
        if is_server:
            diagnosis = await ask(SERVER_DIAGNOSE, id=id_, allow_stale=not facts.has_leader)
        else:
            diagnosis = await ask(NODE_DIAGNOSE, id=id_, timeout_s=_NODES_S)
    except _FAILURES as error:
        facts.silent[name] = error.message
    else:
        clock_ahead_s = (diagnosis.wall_ns - time.time_ns()) / NS_PER_S
        facts.agents.append(Examined(name, is_server, diagnosis, clock_ahead_s))
