"""`python -m daemon.ingress DIR`: keeps Caddy running with the agent's latest routes. It exits when there are none."""

from __future__ import annotations

import asyncio
import logging
import os
import shutil
import socket
import sys
from contextlib import closing
from pathlib import Path
from time import monotonic

from msgspec.structs import replace

import encamp
from daemon.aio.futures import first
from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.ingress import caddy
from daemon.ingress.access_log import AccessLog
from daemon.ingress.config import BASE, CLIENT_FILE, MODERN_OPTIONS, Site, caddy_config, tls_app
from daemon.ingress.table import Report, Table
from daemon.ingress.upstreams import Upstreams
from daemon.model.base import decode
from daemon.model.ingress import KeyPair
from daemon.model.route import TLS_MODES
from daemon.proxy import control
from plugins.helpers.kinds import CADDY
from plugins.helpers.watchdog import Watchdog

log = logging.getLogger("encamp.ingress")
#: a new route and its certificate arrive within this time, and share a reload.
_BATCH_S = 0.25
_RETRY_S = 2.0


class Ingress:
    """Instances change at once. Everything else waits for a reload."""

    def __init__(self, upstreams: Upstreams, dns_port: int) -> None:
        self._upstreams = upstreams
        self._table = self._loaded = Table()
        self._site = Site(self._table.settings, dns_port)
        self._changed = Signal()
        self._log = AccessLog()
        self._log_fd = caddy.log_pipe(self._on_log)
        self._watchdog: Watchdog | None = None
        self._taken_s = monotonic()
        self._problem = self._crash = ""
        #: whether Caddy accepts each certificate of a variable. One that it rejects would fail the whole reload.
        self._accepted: dict[KeyPair, bool] = {}

    def _on_log(self, data: bytes) -> None:
        self._log.feed(data, monotonic())
        if self._watchdog is not None:
            self._watchdog.note_response()

    async def load(self, path: str) -> bool:
        """Take a table. Returns False when nothing is left to do."""
        table = self._table = decode(Path(path).read_bytes(), Table)
        # until the reload, Caddy asks for the pools of its configuration
        old = {each.pool: self._upstreams.pools.get(each.pool, ()) for each in self._loaded.config.frontends}
        self._upstreams.pools = old | table.pools
        self._changed.notify()
        return table.is_needed

    def report(self, with_statistics: bool) -> Report:
        now_s, config = monotonic(), self._loaded.config
        errors = self._log.errors(now_s) | {
            each.route.id: "Caddy rejects the certificate; replace it with one from another tool"
            for each in config.frontends
            if (pair := config.certificates.get(each.route.host)) and not self._accepted.get(pair, True)
        }
        report = Report(
            version=self._loaded.config_version,
            problem=self._problem,
            errors=errors,
            release=encamp.__version__,
        )
        if with_statistics:
            requests, unforwarded = self._log.take()
            seconds = now_s - self._taken_s
            report = replace(
                report,
                requests=requests,
                unforwarded=unforwarded,
                abandoned=self._log.take_abandoned(),
                succeeded=self._log.take_succeeded(),
                missing_pages=self._log.take_missing_pages(),
                asked_pools=self._upstreams.asked_since(self._taken_s),
                seconds=seconds,
                crash=self._crash,
            )
            self._taken_s, self._crash = now_s, ""
        return report

    async def run(self) -> None:
        """Runs for ever."""
        await self._changed.wait_past(0)
        while True:
            self._site, began_s = Site(self._table.settings, self._site.dns_port), monotonic()
            try:
                async with caddy.running(self._site.settings, "run", BASE, self._log_fd) as process:
                    with closing(Watchdog(CADDY, process.pid, caddy.ping)) as self._watchdog:
                        if (code := await first(process.wait(), self._follow())) is not None:
                            self._exited(code, self._watchdog.verdict)
            except OSError as error:
                self._fail(f"Caddy cannot be started: {error}")
            self._loaded = Table()
            await asyncio.sleep(began_s + _RETRY_S - monotonic())

    def _exited(self, code: int, hang: str) -> None:
        """Caddy restarts before the agent polls again, so the reason is kept for the next report."""
        if hang:
            self._crash = f"Caddy was replaced, because {hang}"
        elif code < 0:
            self._crash = f"Caddy was killed by signal {-code}"
        else:
            self._crash = f"Caddy has exited with code {code}: {self._log.last_message}"
        self._fail(self._crash)
        for each in self._loaded.config.frontends:
            self._log.add_error(each.route.id, self._crash, monotonic())

    def _fail(self, problem: str) -> None:
        if problem != self._problem:
            log.warning("%s", problem)
        self._problem = problem

    async def _follow(self) -> None:
        """Reload Caddy after each change, until other settings need a new process."""
        while (table := self._table).settings == self._site.settings:
            if table.config_version == self._loaded.config_version:
                self._problem = ""
                await self._changed.wait_past(self._changed.value)
                await asyncio.sleep(_BATCH_S)
                continue
            try:
                await self._reload(table)
                self._loaded = table
            except OSError as error:
                self._fail(f"Caddy cannot load the routes: {str(error) or 'it does not respond'}")
                await asyncio.sleep(_RETRY_S)

    async def _reload(self, table: Table) -> None:
        """Raises: OSError."""
        config, settings = table.config, table.settings
        if not self._loaded.is_needed:
            _check_ports(table)
        if config.client is not None and config.client != self._loaded.config.client:
            caddy.write(CLIENT_FILE, config.client.chain + config.client.key, settings)
        own = {
            config.certificates.get(each.route.host)
            for each in config.frontends
            if each.route.tls not in TLS_MODES
        }
        self._accepted = {pair: is_good for pair, is_good in self._accepted.items() if pair in own}
        while True:
            usable = {
                host: pair for host, pair in config.certificates.items() if self._accepted.get(pair, True)
            }
            try:
                return await caddy.load(caddy_config(replace(config, certificates=usable), self._site))
            except caddy.Refused as error:
                if self._site.is_modern and any(each in str(error) for each in MODERN_OPTIONS):
                    self._site = self._site._replace(is_modern=False)
                elif suspects := [each for each in own if each is not None and each not in self._accepted]:
                    for pair in suspects:
                        self._accepted[pair] = await caddy.is_valid(
                            settings, {"apps": {"tls": tls_app(pair)}}
                        )
                else:
                    raise


def _check_ports(table: Table) -> None:
    """Caddy would share a port with another Caddy of the same user, and each would get some requests."""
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
    names = await asyncio.start_server(upstreams.serve, "127.0.0.1", 0, backlog=4096)
    ingress = Ingress(upstreams, names.sockets[0].getsockname()[1])
    async with Scope("ingress") as scope:
        scope.keep("Caddy", ingress.run)
        scope.keep("probes", upstreams.probe)
        await control.serve(agent, ingress.load, ingress.report)
    shutil.rmtree(caddy.HOME, ignore_errors=True)


if __name__ == "__main__":
    sys.exit(control.main(sys.argv[1], _serve))
