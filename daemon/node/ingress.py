"""The agent's part of an ingress node: passes the leader's routes to the ingress process, and its statistics back.

While no leader responds, the last routes stay in effect, also after a restart or a reboot.
"""

import asyncio
import logging
import os
from collections.abc import Callable
from itertools import chain
from math import inf
from pathlib import Path
from time import monotonic

from msgspec.structs import replace

from daemon.aio.futures import first
from daemon.aio.signal import Signal
from daemon.api.ingress import NODE_WATCH_INGRESS, IngressWatchRequest, IngressWatchResponse
from daemon.api.route_logs import NODE_ROUTE_LOGS, NodeRouteLogsRequest, NodeRouteLogsResponse
from daemon.config.settings import IngressNodeSettings
from daemon.ingress.table import Report, Table
from daemon.model.errors import EncampError, Unavailable
from daemon.model.monitoring.usage import Bucket, route_series
from daemon.model.networking.addresses import host_port, is_loopback
from daemon.model.networking.ingress import FirstProbe, IngressReport, Upstream
from daemon.model.networking.route_log import LogPage
from daemon.node.detached import DetachedProcess
from daemon.node.identity import Identity
from daemon.node.network.detours import Detours
from daemon.node.ports import ServerPort
from daemon.node.usage.core import Key
from daemon.rpc.dispatch import Call, handles
from plugins.helpers.kinds import INGRESS
from plugins.python_command import find_program
lazy from daemon.ingress import handover

log = logging.getLogger("encamp.ingress")
#: between two reports to the leader: with routes, without any, and while Caddy reloads.
_REPORT_S, _IDLE_S, _RELOADING_S = 3.0, 60.0, 0.1
_CALL_S, _RETRY_S = 5.0, 0.5
#: a deployment waits for the first response of a new instance, so for a while there are more reports.
_PROBING_S, _PROBING_FOR_S = 0.2, 30.0
#: requests are held while the signal of a departing instance waits for this node's report.
_DEPARTING_S = 0.05


def _place(instance: Upstream) -> str:
    return host_port(instance.address, instance.port)


class NodeIngress:
    """Owned by the node agent, which runs `watch` and `keep_process`."""

    def __init__(
        self,
        directory: Path,
        settings: IngressNodeSettings,
        node: Identity,
        server: ServerPort,
        record: Callable[[Key, Bucket], None],
        detours: Detours,
    ) -> None:
        self._detours = detours
        #: the state of the detours that the table's instances reflect; None: that of an earlier agent.
        self._detours_seen: int | None = None
        #: for instances that are reached by a detour: that address with its port -> the one that the leader knows.
        self._originals: dict[str, str] = {}
        self._directory = directory
        self._settings = settings
        self._node = node
        self._server = server
        self._record = record
        self._process = DetachedProcess(directory, INGRESS, Table, Report)
        self._table = self._process.stored() if settings.enabled else Table()
        self._loaded_table: Table | None = None
        self._caddy = self._table.settings.caddy
        self._stamp = self._table.caddy_stamp
        self._changed = Signal()
        self._report = IngressReport(
            http_port=settings.http_port, https_port=settings.https_port, public_ports=settings.public_ports
        )
        #: by (namespace, job, route): the `Requests` since the agent has started.
        self.totals: dict[tuple[str, str, str], Bucket] = {}
        self._first_probes_since_s = -inf

    @property
    def _pause_s(self) -> float:
        if not self._report.problem and self._awaits_departure:
            return _DEPARTING_S
        if self._report.version != self._table.config_version and not self._report.problem:
            return _RELOADING_S
        if self._table.first_probes and monotonic() < self._first_probes_since_s + _PROBING_FOR_S:
            return _PROBING_S
        return _REPORT_S if self._table.is_needed else _IDLE_S

    @property
    def _awaits_departure(self) -> bool:
        return self._table.is_needed and any(
            each.receipt not in self._report.released for each in self._table.departures
        )

    async def watch(self) -> None:
        """Follow the leader."""
        while self._settings.enabled:
            table = self._table
            wait_s = self._pause_s
            request = IngressWatchRequest(
                node_id=self._node.node_id,
                secret_id=self._node.secret_id,
                config_version=table.config_version,
                pools_version=table.pools_version
                if self._detours_seen == self._detours.changed.value
                else "",
                report=self._report,
                max_query_time_ns=int(wait_s * 1e9),
            )
            try:
                news = await self._server.call(NODE_WATCH_INGRESS, request, timeout_s=wait_s + _CALL_S)
            except EncampError as error:
                log.debug("cannot read the routes: %s", error)
                await asyncio.sleep(_RETRY_S)
                continue
            if news.config is not None:
                table = replace(table, config=news.config, config_version=news.config_version)
            if news.pools is not None:
                table = self._with_instances(table, news.pools, news)
            if table is not self._table:
                self._table = table
                self._changed.notify()

    def _with_instances(
        self, table: Table, pools: dict[str, tuple[Upstream, ...]], news: IngressWatchResponse
    ) -> Table:
        if not set(news.first_probes).issubset(table.first_probes):
            self._first_probes_since_s = monotonic()
        instances = [*chain(*pools.values()), *(probe.instance for probe in news.first_probes)]
        self._detours_seen = self._detours.changed.value
        self._detours.note_use("routes", (instance.node_id for instance in instances))
        self._originals = {_place(self._detoured(instance)): _place(instance) for instance in instances}
        probes = (probe for probe in news.first_probes if self._can_reach(probe.instance))
        return replace(
            table,
            pools_version=news.pools_version,
            pools={
                name: tuple(map(self._detoured, filter(self._can_reach, pool)))
                for name, pool in pools.items()
            },
            suspected=news.suspected,
            checks=news.checks,
            first_probes=tuple(map(self._detoured_probe, probes)),
            awaited=news.awaited,
            departures=tuple(
                replace(each, instances=tuple(map(self._detoured, each.instances)))
                for each in news.departures
            ),
        )

    def _detoured_probe(self, probe: FirstProbe) -> FirstProbe:
        reference = probe.reference
        return replace(
            probe,
            instance=self._detoured(probe.instance),
            reference=self._detoured(reference)
            if reference is not None and self._can_reach(reference)
            else None,
        )

    def _detoured(self, instance: Upstream) -> Upstream:
        return instance._replace(address=self._detours.address_for(instance.node_id, instance.address))

    def _original(self, place: str) -> str:
        return self._originals.get(place, place)

    @handles(NODE_ROUTE_LOGS)
    async def recent_requests(self, request: NodeRouteLogsRequest, call: Call) -> NodeRouteLogsResponse:
        """Raises: Unavailable."""
        if not self._table.is_needed:
            return NodeRouteLogsResponse()
        try:
            return NodeRouteLogsResponse(page=await self._process.query(request.query, LogPage))
        except OSError:
            raise Unavailable("its ingress process does not respond") from None

    def drop_routes(self) -> None:
        """Close the ports. Clients then try another ingress node, instead of waiting for outdated instances."""
        self._table = Table()
        self._changed.notify()

    def _can_reach(self, instance: Upstream) -> bool:
        """False for the loopback address of another node, which here would lead to somebody else's port."""
        return instance.node_id in ("", self._node.node_id) or not is_loopback(instance.address)

    async def keep_process(self) -> None:
        """Give the process each new table, and start it again if it ends. Runs for ever."""
        statistics_due_s = 0.0
        while True:
            seen = self._changed.value
            try:
                await self._update()
                if self._table.is_needed and monotonic() >= statistics_due_s:
                    self._add_statistics(await self._process.stats())
                    statistics_due_s = monotonic() + _REPORT_S / 2
            except OSError as error:
                problem = str(error) or "the ingress process does not respond"
                if problem != self._report.problem and self._table.is_needed:
                    log.warning("this node cannot serve routes: %s", problem)
                self._loaded_table = None
                self._report = replace(
                    self._report, problem=problem, rates=None, error_rates={}, failed_probes={}
                )
            process_end = [] if self._process.has_ended.is_set() else [self._process.has_ended.wait()]
            await first(self._changed.wait_past(seen, self._pause_s), *process_end)

    async def _update(self) -> None:
        """Give the process the table unless it has it, and copy its status into the report.

        Raises: OSError.
        """
        table = self._table
        process = self._process
        program = find_program(self._settings.caddy)
        not_installed = ""
        if program is None:
            not_installed = f"Caddy is not installed: there is no program {self._settings.caddy!r}"
        process_has_table = (
            table is self._loaded_table and process.is_stored and not process.has_ended.is_set()
        )
        if process_has_table:
            status = await process.status()
        else:
            self._choose_program(program)
            full = replace(
                table, settings=replace(self._settings, caddy=self._caddy), caddy_stamp=self._stamp
            )
            status = await process.load(full)
            self._loaded_table = table
            if not table.is_needed:
                await self._end_predecessors()
        if not table.is_needed:
            status = Report(version=table.config_version, problem=not_installed)
        self._report_status(status, not_installed, is_needed=table.is_needed)

    def _report_status(self, status: Report, not_installed: str, *, is_needed: bool) -> None:
        """Copy the status of the process into the report for the leader, and log what is new.

        `not_installed`: the message that Caddy is missing, or "". `is_needed`: this node has something to serve.
        """
        problem = status.problem
        if problem and not_installed:
            problem = not_installed  # the likely cause
        if is_needed and problem not in ("", self._report.problem):
            log.warning("%s", problem)
        warning = status.warning
        if not_installed and not problem:
            warning = (
                f"{not_installed}. The previous one still serves; install it, or correct client.ingress.caddy"
            )
        if warning not in ("", self._report.warning):
            log.warning("%s", warning)
        self._report = replace(
            self._report,
            version=status.version,
            problem=problem,
            warning=warning,
            errors=status.errors,
            rejected_certificates=status.rejected_certificates,
            hanging={
                route_id: tuple(map(self._original, places)) for route_id, places in status.hanging.items()
            },
            failed_probes={
                route_id: {self._original(place): result for place, result in results.items()}
                for route_id, results in status.failed_probes.items()
            },
            first_probes=status.first_probes,
            front_pages=status.front_pages,
            released=status.released,
            slow=status.slow,
        )

    def _choose_program(self, program: str | None) -> None:
        """Replace the running process if Caddy's path or file has changed. Raises: OSError."""
        if program is None:
            # a running Caddy must get new instances even while its package is being replaced
            return
        facts = os.stat(program)
        stamp = f"{facts.st_size} {facts.st_mtime_ns}"
        # a new file at the same path takes effect when the agent restarts, and not in the middle of a deployment
        if program != self._caddy or (stamp != self._stamp and self._loaded_table is None):
            self._process.replace()
            self._caddy = program
            self._stamp = stamp

    def _add_statistics(self, report: Report) -> None:
        """Add the statistics of the process to the totals, the usage history and the report."""
        if report.crash not in ("", self._report.problem):
            log.warning("%s", report.crash)
        self._add_to_totals(report)
        rates = {
            id_: (requests.total - report.unforwarded.get(id_, 0)) / report.seconds
            for id_, requests in report.requests.items()
        }
        self._report = replace(self._report, rates=rates, error_rates=report.error_rates)

    def _add_to_totals(self, report: Report) -> None:
        """Add the new requests of each route to its total and its usage history. Removed routes are forgotten."""
        totals = {}
        for frontend in self._table.config.frontends:
            key = frontend.namespace, frontend.job_id, frontend.route.id
            totals[key] = self.totals.get(key, Bucket())
            if new := report.requests.get(frontend.route.id):
                totals[key] = totals[key].merged(Bucket(*new))
                self._record(Key(frontend.namespace, route_series(frontend.route.id)), Bucket(*new))
        self.totals = totals

    async def _end_predecessors(self) -> None:
        """Kill the remaining ingress processes.

        A new ingress process normally ends those from before an upgrade, but it may have been killed before it could.
        """
        if self._directory.exists():
            for process in await asyncio.to_thread(handover.other_processes, self._directory):
                handover.kill(process)

    async def close(self, *, stop_serving: bool) -> None:
        if stop_serving:
            await self._process.kill()
            await self._end_predecessors()
        self._process.close()
