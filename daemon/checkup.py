"""Gathers the facts for the checks in daemon/health/findings.py: for `encamp cluster status`, and for the web UI."""

import random
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import batched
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
_NODES_AT_ONCE = 8
_PAGE = 1000
_FAILURES = (Unavailable, NotLeader, DeadlineExceeded, NotFound)

type Response[A] = Callable[[], Awaitable[A]]


class Begin(Protocol):
    """Takes the fields of a request, and perhaps `timeout_s`. It may send that before the response is asked for."""

    def __call__[A](self, operation: Operation[Any, A], /, **fields: Any) -> Response[A]: ...


class Checkup(Wire, frozen=True, kw_only=True):
    """All findings, and the worst level among them."""

    level: Level
    findings: list[Finding]


async def check_up(begin: Begin, *, everything: bool, local: Callable[[], Crashes] = Crashes) -> Checkup:
    """`local`: reads the crashes of the agent on the command's machine."""
    facts = await _gather(begin, everything=everything)
    if not facts.has_leader and not any(each.keeps_crashing for each in facts.agents):
        # it may have crashed again since it has listed the servers
        facts.local_crashes = local()
    results = findings(facts)
    return Checkup(level=max((finding.level for finding in results), key=LEVELS.index), findings=results)


def _begin_pages[A](begin: Begin, operation: Operation[Any, A], **fields: Any) -> Response[list[A]]:
    first = begin(operation, per_page=_PAGE, **fields)

    async def all_pages() -> list[A]:
        pages, before = [await first()], ""
        while (token := getattr(pages[-1], "next_token", "")) not in ("", before):
            pages.append(await begin(operation, per_page=_PAGE, next_token=token, **fields)())
            before = token
        return pages

    return all_pages


async def _gather(begin: Begin, *, everything: bool) -> Facts:
    """Ask the servers and nodes for their facts. Without a leader, only the servers are examined."""
    try:
        facts = Facts(time.time_ns(), (await begin(SERVER_MEMBERS, allow_stale=False)()).servers)
    except _FAILURES as error:
        # a removed server has no leader either, but recovering its quorum would split the cluster
        if error.details.get("removed"):
            raise
        members = await begin(SERVER_MEMBERS, allow_stale=True)()
        facts = Facts(time.time_ns(), members.servers, has_leader=False)
    leader_first = sorted(facts.servers, key=lambda server: not server.leader)
    # a server that has restarted without a quorum may know only the ids of the others
    known = [server for server in leader_first if server.status != "failed" and server.name]
    steps = [_begin_examining(begin, facts, server.id, server.name, is_server=True) for server in known]
    if facts.has_leader:
        steps.append(_begin_lists(begin, facts, everything=everything))
    for step in steps:
        await step()
    return facts


def _begin_lists(begin: Begin, facts: Facts, *, everything: bool) -> Response[None]:
    nodes = _begin_pages(begin, NODE_LIST)
    volumes = _begin_pages(begin, VOLUME_LIST, namespace="*")
    root = begin(HTTPS_ROOT)
    targets = begin(TARGET_LIST)
    repositories = begin(REPOSITORY_LIST, namespace="*")
    notifiers = begin(NOTIFIER_LIST)
    routes = begin(ROUTE_LIST, namespace="*")
    ingress = begin(INGRESS_STATUS)
    alerts = _begin_pages(begin, ALERT_LIST, namespace="*")
    spreads = begin(REBALANCE_UNMET_SPREADS, namespace="*")
    network = begin(NETWORK_STATUS, timeout_s=ASKING_NODES_S)

    async def note() -> None:
        facts.nodes = [node for page in await nodes() for node in page.nodes]
        await _examine_nodes(begin, facts, everything=everything)
        facts.volumes = [volume for page in await volumes() for volume in page.volumes]
        # what is known is reported, also if the leader is lost meanwhile
        with suppress(Unavailable):
            facts.ca_expires_ns = (await root()).root_expires_ns
            facts.targets = (await targets()).targets
            backups = await repositories()
            facts.repositories, facts.writer = backups.repositories, backups.writer
            facts.notifiers = {each.name: each.problem for each in (await notifiers()).notifiers}
            facts.routes = (await routes()).routes
            if facts.routes:
                facts.ingress_nodes = [node.name for node in (await ingress()).nodes if node.approved]
            facts.alerts = [alert for page in await alerts() for alert in page.alerts]
            facts.spreads = await spreads()
            facts.private_network = await network()

    return note


async def _examine_nodes(begin: Begin, facts: Facts, *, everything: bool) -> None:
    """Examine the ready nodes in random order: all of them, or as many as `_NODES_S` allows."""
    # a node with the name and host of a server was examined together with that server
    servers = {(server.name, server.address.rpartition(":")[0].strip("[]")) for server in facts.servers}
    others = [
        node for node in facts.nodes if node.status == "ready" and (node.name, node.address) not in servers
    ]
    until = time.monotonic() + _NODES_S
    for some in batched(random.sample(others, len(others)), _NODES_AT_ONCE, strict=False):
        if everything or time.monotonic() < until:
            for step in [
                _begin_examining(begin, facts, each.id, each.name, is_server=False) for each in some
            ]:
                await step()
        else:
            facts.skipped += len(some)


def _begin_examining(begin: Begin, facts: Facts, id_: str, name: str, *, is_server: bool) -> Response[None]:
    asked_ns = time.time_ns()
    if is_server:
        response = begin(SERVER_DIAGNOSE, id=id_, allow_stale=not facts.has_leader)
    else:
        response = begin(NODE_DIAGNOSE, id=id_, timeout_s=_NODES_S)

    async def note() -> None:
        try:
            diagnosis = await response()
        except _FAILURES as error:
            facts.silent[name] = error.message
        else:
            # it has read its clock at some time in between
            nearest_ns = min(max(diagnosis.wall_ns, asked_ns), time.time_ns())
            facts.agents.append(
                Examined(name, is_server, diagnosis, (diagnosis.wall_ns - nearest_ns) / NS_PER_S)
            )

    return note
