"""`python -m daemon.ingress DIR`: keeps Caddy running with the agent's latest routes. It exits when there are none."""

import asyncio
import logging
import os
import shutil
import socket
import sys
from contextlib import closing
from pathlib import Path
from time import monotonic, time_ns

from msgspec.structs import replace

import encamp
from daemon.aio.futures import first
from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.config.settings import IngressNodeSettings
from daemon.ingress import caddy, handover, reloads
from daemon.ingress.access_log import AccessLog
from daemon.ingress.certificates import CertificateServer
from daemon.ingress.config import base_config
from daemon.ingress.departures import Departures
from daemon.ingress.error_rates import ErrorWindow
from daemon.ingress.first_probes import FirstProbes
from daemon.ingress.forwarding import CLIENT_FILE, instance_name, without_kind
from daemon.ingress.gate import HEAD_BYTES_MAX, Gate
from daemon.ingress.loader import CertificateFilter, Loader
from daemon.ingress.outliers import TICK_S, Outliers
from daemon.ingress.probe import ask, send_probe
from daemon.ingress.recent import RecentRequests
from daemon.ingress.site import Site
from daemon.ingress.table import Report, Table
from daemon.ingress.upstreams import Upstreams
from daemon.model.base import decode
from daemon.model.networking.ingress import ErrorRate, Frontend
from daemon.model.networking.route_log import LogPage, LogQuery
from daemon.proxy import control
from plugins.helpers.kinds import CADDY
from plugins.helpers.watchdog import Watchdog
from plugins.signals import signal_text

log = logging.getLogger("encamp.ingress")
#: a new route and its certificate arrive within this time, and share a reload.
_BATCH_S = 0.25
_RETRY_S = 2.0
_DEPARTURES_S = 0.05
#: the instances of a route are watched for so long after a request has arrived.
_WATCHED_S = 10.0
_REJECTED_CERTIFICATE = "Caddy rejects the certificate; replace it with one from another tool"


class Ingress:
    """Runs Caddy, and keeps it in line with the agent's table.

    Instances change at once, and so do certificates if Caddy fetches them. Everything else needs a reload.
    """

    def __init__(
        self, scope: Scope, upstreams: Upstreams, certificates: CertificateServer, gate: Gate, site: Site
    ) -> None:
        self._scope = scope
        self._upstreams = upstreams
        self._certificates = certificates
        self._gate = gate
        self._departures = Departures()
        self._loader = Loader(site, upstreams)
        #: the newest table, that of the latest reload, and the one that Caddy serves.
        self._table = self._loading = self._loaded = Table()
        self._predecessors = handover.other_processes(Path())
        #: the Caddy of a predecessor, and why it runs in place of the configured one.
        self._fallback = self._fallback_reason = ""
        self._outliers = Outliers(scope, lambda: self._table, send_probe)
        self._first_probes = FirstProbes(scope, lambda: self._table, ask)
        self._windows: dict[str, ErrorWindow] = {}
        upstreams.is_ejected = self._outliers.is_ejected
        self._changed = Signal()
        self._recent = RecentRequests(os.urandom(6).hex())
        self._log = AccessLog(self._recent)
        self._log_fd = caddy.log_pipe(self._on_log)
        self._watchdog: Watchdog | None = None
        self._taken_s = monotonic()
        self._problem = ""
        self._crash = ""
        self._filter = CertificateFilter()

    def _on_log(self, data: bytes) -> None:
        self._log.feed(data, monotonic(), time_ns())
        if self._watchdog is not None:
            self._watchdog.note_response()

    async def load(self, path: str) -> bool:
        """Read the agent's new table. Returns False if it has no routes, so that this process should exit."""
        table = self._table = decode(Path(path).read_bytes(), Table)
        # until the reload, Caddy asks for the pools of its configuration
        old = {frontend.pool: self._upstreams.pools.get(frontend.pool, ()) for frontend in self._frontends}
        self._upstreams.pools = old | table.pools
        self._upstreams.awaited = table.awaited
        self._upstreams.in_overtime = {
            instance for each in table.departures if each.has_overtime for instance in each.instances
        }
        self._follow_with_gate()
        self._upstreams.sticky_pools = {
            frontend.pool for frontend in table.config.frontends if frontend.route.sticky
        }
        self._log.routes = {frontend.route.id: frontend.route for frontend in table.config.frontends}
        in_maintenance = {row.key for row in table.config.pages if row.maintenance is not None}
        self._log.in_maintenance = {
            each.route.id
            for each in table.config.frontends
            if (each.namespace, each.job_id) in in_maintenance
        }
        self._recent.follow(table.config.frontends)
        self._first_probes.follow_table()
        self._changed.notify()
        return table.is_needed

    def _follow_with_gate(self) -> None:
        self._gate.follow(self._table, self._frontends, self._upstreams.pools)

    @property
    def _frontends(self) -> list[Frontend]:
        """Those that Caddy has, or will have."""
        tables = (self._loaded, self._loading, self._table)
        return [frontend for table in tables for frontend in table.config.frontends]

    def recent_requests(self, path: str) -> LogPage:
        """The response to the `LogQuery` in a file."""
        return self._recent.read(decode(Path(path).read_bytes(), LogQuery))

    def report(self, with_statistics: bool) -> Report:
        """The status for the agent. Statistics cover the time since they were last asked for."""
        now_s = monotonic()
        config = self._loaded.config
        errors = self._log.errors(now_s)
        rejected = []
        for frontend in config.frontends:
            pair = config.certificates.get(frontend.route.host)
            if pair and self._filter.is_rejected(pair):
                rejected.append(frontend.route.id)
                errors[frontend.route.id] = _REJECTED_CERTIFICATE
        report = Report(
            version=self._loaded.config_version,
            problem=self._problem or self._gate.problem,
            warning=self._fallback_reason,
            errors=errors,
            rejected_certificates=tuple(rejected),
            hanging=self._outliers.hanging(),
            failed_probes=self._outliers.failed_probes(),
            first_probes=self._first_probes.results,
            front_pages=self._first_probes.front_pages,
            released=tuple(sorted(self._departures.released)),
            slow=tuple(sorted(self._departures.slow)),
            release=encamp.__version__,
        )
        if with_statistics:
            requests, unforwarded = self._log.take()
            seconds = now_s - self._taken_s
            report = replace(
                report,
                requests=requests,
                unforwarded=unforwarded,
                error_rates=self._error_rates(now_s),
                seconds=seconds,
                crash=self._crash,
            )
            self._taken_s = now_s
            self._crash = ""
        return report

    def _error_rates(self, now_s: float) -> dict[str, ErrorRate]:
        """Add the finished requests to the window of each route, and judge the routes that have fresh ones."""
        table = self._table
        samples = self._log.take_samples(now_s)
        unproven = table.unproven
        windows = {}
        rates = {}
        for frontend in table.config.frontends:
            route = frontend.route
            window = self._windows.get(route.id)
            if (window is None and route.id not in samples) or frontend.pool in table.suspected:
                continue
            window = windows[route.id] = window or ErrorWindow()
            instances = set(map(instance_name, set(table.pools.get(frontend.pool, ())) - unproven))
            window.update(samples.get(route.id, ()), instances, route.max_error_percent)
            if (rate := window.rate(now_s, route.max_error_percent)) is not None:
                rates[route.id] = rate
        self._windows = windows
        return rates

    async def run(self) -> None:
        """Start Caddy after the first table, and again whenever it ends. Runs for ever."""
        await self._changed.wait_past(0)
        while True:
            began_s = monotonic()
            try:
                await self._choose_program()
                async with caddy.running(
                    self._program, "run", base_config(self._loader.site), self._log_fd
                ) as process:
                    with closing(Watchdog(CADDY, process.pid, caddy.ping)) as self._watchdog:
                        code = await first(process.wait(), self._follow())
                        if code is not None:
                            self._exited(code, self._watchdog.verdict)
            except OSError as error:
                self._fail(f"Caddy cannot be started: {error}")
            self._loaded = Table()
            self._loader.forget()
            await asyncio.sleep(began_s + _RETRY_S - monotonic())

    @property
    def _program(self) -> IngressNodeSettings:
        """The settings with which Caddy is started."""
        settings = self._loader.site.settings
        return replace(settings, caddy=self._fallback) if self._fallback_reason else settings

    async def _choose_program(self) -> None:
        """Use the configured Caddy or, if that is broken, the program of a predecessor, and note its version.

        A predecessor is the ingress process from before an upgrade. It cannot simply keep serving, because
        it gets no new tables. Raises: OSError.
        """
        self._loader.site = self._loader.site._replace(settings=self._table.settings)
        self._fallback_reason = ""
        try:
            version = await caddy.version(self._program)
        except OSError as error:
            self._fallback = self._fallback or handover.program_of(self._predecessors)
            if not self._fallback:
                raise
            self._fallback_reason = (
                f"the new Caddy does not work ({error}), so the previous one serves until a reboot; "
                "install it again, and restart the agent"
            )
            version = await caddy.version(self._program)
        self._loader.site = self._loader.site._replace(version=version)

    async def watch_instances(self) -> None:
        """Tell the outlier detection about the pools that are in use. Runs for ever."""
        while True:
            await asyncio.sleep(TICK_S)
            if self._gate.problem:
                self._follow_with_gate()
            pools = set(self._upstreams.asked_since(monotonic() - _WATCHED_S))
            busy: set[str] = set()
            frontends = []
            if pools:
                busy = set(map(without_kind, await caddy.busy_instances() or ()))
                frontends = [frontend for frontend in self._table.config.frontends if frontend.pool in pools]
            responded, abandoned = self._log.take_instances()
            self._outliers.observe(frontends, busy=busy, responded=responded, abandoned=abandoned)
            self._first_probes.note_responses(responded)

    async def watch_departures(self) -> None:
        """Find out when stopping instances have finished their requests. Runs for ever."""
        while True:
            seen = self._changed.value
            departures = self._table.departures
            now_s = monotonic()
            busy = await caddy.busy_instances() if departures else set()
            if busy is not None:
                pools = self._upstreams.pools
                listed = [each for frontend in self._frontends for each in pools.get(frontend.pool, ())]
                self._departures.observe(departures, listed, busy, now_s, self._outliers.silent())
            is_waiting = any(each.receipt not in self._departures.released for each in departures)
            await self._changed.wait_past(seen, _DEPARTURES_S if is_waiting else None)

    def end_predecessors(self) -> None:
        while self._predecessors:
            handover.kill(self._predecessors.pop())

    def _exited(self, code: int, hang: str) -> None:
        """Record why Caddy has ended.

        Caddy restarts before the agent polls again, so the reason is kept for the next report.
        """
        if hang:
            self._crash = f"Caddy was replaced, because {hang}"
        elif code < 0:
            self._crash = f"Caddy was killed by {signal_text(-code)}"
        else:
            self._crash = f"Caddy has exited with code {code}: {self._log.last_message}"
        self._fail(self._crash)
        for frontend in self._loaded.config.frontends:
            self._log.add_error(frontend.route.id, self._crash, monotonic())

    def _fail(self, problem: str) -> None:
        if problem != self._problem:
            log.warning("%s", problem)
        self._problem = problem

    async def _follow(self) -> None:
        """Reload Caddy after each change, until other settings need a new process."""
        while _process_settings(self._table.settings) == _process_settings(self._loader.site.settings):
            table = self._table
            is_loaded = (
                table.config_version == self._loaded.config_version
                and table.settings == self._loaded.settings
            )
            if is_loaded:
                self._problem = self._loader.site.problem
                await self._changed.wait_past(self._changed.value)
                await asyncio.sleep(_BATCH_S)
                continue
            self._loading = table
            try:
                await self._reload(table)
                self._loaded = table
            except OSError as error:
                self._fail(f"Caddy cannot load the routes: {str(error) or 'it does not respond'}")
                if "address already in use" in str(error):
                    self.end_predecessors()
                await asyncio.sleep(_RETRY_S)
                continue
            while self._predecessors:
                ports = table.settings.http_port, table.settings.https_port
                self._scope.spawn(handover.retire(self._predecessors.pop(), ports), "predecessor")

    async def _reload(self, table: Table) -> None:
        """Give Caddy the routes and certificates of a table. Raises: OSError."""
        self._loader.site = self._loader.site._replace(settings=table.settings)
        is_first_load = not self._loaded.is_needed
        if is_first_load and not self._predecessors:
            _check_ports(table)
        config = await self._filter.apply(table.config, self._program)
        self._certificates.config = config
        if config.client is not None and config.client != self._loaded.config.client:
            caddy.write(CLIENT_FILE, config.client.chain + config.client.key, table.settings)
        await self._loader.load(config)
        if is_first_load:
            try:
                for port in (table.settings.http_port, table.settings.https_port):
                    reloads.prefer_newer_listener(port, table.settings)
            except OSError as error:
                log.warning("a change of routes can drop new connections: %s", error)


def _process_settings(settings: IngressNodeSettings) -> tuple[object, ...]:
    """The settings whose change needs a new Caddy."""
    return settings.caddy, settings.uid, settings.address, settings.http_port, settings.https_port


def _check_ports(table: Table) -> None:
    """Raise OSError if a port is in use.

    Caddy would share a port with another Caddy of the same user, and each would get some requests.
    """
    settings = table.settings
    for port in (settings.http_port, settings.https_port):
        family = socket.AF_INET6 if ":" in settings.address else socket.AF_INET
        try:
            socket.create_server((settings.address, port), family=family).close()
        except OSError as error:
            raise OSError(
                f"cannot listen on port {port}: {os.strerror(error.errno or 0)}; free it, or choose another in "
                f"client.ingress"
            ) from None


async def _serve(agent: socket.socket) -> None:
    upstreams = Upstreams()
    dns_server = await asyncio.start_server(upstreams.serve, "127.0.0.1", 0, backlog=4096)
    certificates = CertificateServer()
    certificate_server = await asyncio.start_server(certificates.serve, "127.0.0.1", 0, backlog=4096)
    gate = Gate(caddy.HOME)
    gate_server = await asyncio.start_server(gate.serve, "127.0.0.1", 0, backlog=4096, limit=HEAD_BYTES_MAX)
    site = Site(
        IngressNodeSettings(),
        dns_port=dns_server.sockets[0].getsockname()[1],
        certificates_url=f"http://127.0.0.1:{certificate_server.sockets[0].getsockname()[1]}/{certificates.secret}",
        gate_port=gate_server.sockets[0].getsockname()[1],
        gate_secret=gate.secret,
    )
    async with Scope("ingress") as scope:
        ingress = Ingress(scope, upstreams, certificates, gate, site)
        scope.keep("Caddy", ingress.run)
        scope.keep("probes", upstreams.probe)
        scope.keep("instances", ingress.watch_instances)
        scope.keep("departures", ingress.watch_departures)
        await control.serve(agent, ingress.load, ingress.report, ingress.recent_requests)
        ingress.end_predecessors()
    shutil.rmtree(caddy.HOME, ignore_errors=True)


if __name__ == "__main__":
    sys.exit(control.main(sys.argv[1], _serve))
