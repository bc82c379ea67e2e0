"""Listens for HTTP requests, and starts the process that answers them when the first one comes.

Theory: most agents are never asked over HTTP, so they pay for a socket only. The process (daemon.http) has an event
loop of its own: thousands of programs that follow services do not delay the agent's heartbeats. If it ends by itself,
the next request starts another. It calls the agent over a socket of its own, where it has only the rights that the
servers give to HTTP.
"""

import logging
import socket
from contextlib import suppress
from pathlib import Path

import msgspec
lazy from cryptography import x509

from daemon.agent.advertise import advertised
from daemon.agent.http_channel import Channel
from daemon.agent.http_setup import HttpSetup
from daemon.agent.socket_claim import socket_path
from daemon.aio.activation import Activation
from daemon.aio.scope import Scope
from daemon.api.access import Role
from daemon.config.http import sent_headers, server_context
from daemon.config.keys import reachable, split
from daemon.config.settings import AgentConfig, TlsSettings
from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput, Unavailable
from daemon.model.networking.addresses import host_port
from daemon.node.ports import ServerPort
from daemon.rpc.address import Address
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.transport.listener import Listener
from plugins.helpers.kinds import HTTP
from plugins.helpers.spawn import attached
lazy from daemon.agent.certificate import Renewal

log = logging.getLogger("encamp.http")

#: time for the end of a process.
_END_S = 5.0
_LOOPBACK = "127.0.0.1"


class HttpListener:
    """Owned by the agent."""

    def __init__(self, config: AgentConfig) -> None:
        self._config = config
        self._activation = Activation(HTTP.name, log)
        self._dispatcher = Dispatcher()
        self._rpc_path = Path()
        #: the socket over which the process calls the agent.
        self._rpc: Listener | None = None
        self._scope = Scope("http", on_failure=self._failed)
        #: port of the API; 0: it is not served.
        self.port = 0
        self._addresses: list[str] = []
        self.channel = Channel(self._activation.wake)
        self._tls = config.tls
        #: the certificate as it was loaded last; its file may have been replaced since.
        self._pem = b""
        self._plain: list[int] = []
        self._listen_problem = ""
        self.renewal: Renewal | None = None

    @property
    def problem(self) -> str:
        """Why the API has no listener, or no current certificate."""
        return self._listen_problem or (self.renewal.problem if self.renewal is not None else "")

    def certificate_expires_ns(self) -> int:
        """0: there is no certificate."""
        if self._pem:
            with suppress(ValueError):
                return (
                    int(x509.load_pem_x509_certificate(self._pem).not_valid_after_utc.timestamp()) * NS_PER_S
                )
        return 0

    def _is_plain(self, address: str) -> bool:
        """No local program has the cluster's CA, and loopback needs no encryption."""
        tls = self._tls
        return tls.auto and not tls.verify_https_client and address == _LOOPBACK != self._config.http_address

    def _url(self, address: str, port: int) -> str:
        scheme = "https" if self._tls.http and not self._is_plain(address) else "http"
        return f"{scheme}://{host_port(address, port)}"

    def page_url(self) -> str:
        """Where the web page is served; "" if it is not."""
        return next(iter(self.urls()), "") if self._config.http.serves_ui else ""

    def urls(self) -> tuple[str, ...]:
        """Where the API is served: at its address, and perhaps on loopback."""
        return tuple(self._url(address, self.port) for address in self._addresses)

    def open(self, dispatcher: Dispatcher, data_dir: Path) -> None:
        """Listen for HTTP requests.

        Raises: Unavailable, when the metrics cannot be served where the configuration wants them.
        """
        self._dispatcher = dispatcher
        self._rpc_path = socket_path(data_dir, "http.sock")
        http, metrics, port = self._config.http, self._config.telemetry, self._config.ports.http
        address = self._config.http_address
        self._load(self._tls)
        wanted = (
            [address, _LOOPBACK] if http.loopback and address not in (_LOOPBACK, "0.0.0.0") else [address]
        )
        for each in wanted if http.enabled else ():
            try:
                self.port = self._listen(each, self.port or port)
                self._addresses.append(each)
                log.info("HTTP API listening on %s", self._url(each, self.port))
            except OSError as error:
                why = f"{each}:{port}: {error.strerror}"
                log.info("cannot serve HTTP: %s; another agent may use it: set ports.http", why)
                if each == http.address:
                    self._listen_problem = f"cannot listen on {why}"
        if metrics.prometheus_metrics:
            shared = not {metrics.address, "0.0.0.0"}.isdisjoint(self._addresses)
            try:
                at = self.port if shared else self._listen(metrics.address, port)
            except OSError as error:
                raise Unavailable(
                    f"cannot serve metrics at {metrics.address}:{port}: {error.strerror}; another agent (or Nomad, "
                    "whose HTTP port is 4646 too) may use it: set telemetry.address or ports.http in the agent's "
                    "configuration"
                ) from error
            log.info("metrics are served at %s/v1/metrics", self._url(metrics.address, at))
        self._scope.spawn(self._activation.run(self._run, ended=self.channel.disconnect), "process")

    def _listen(self, address: str, port: int) -> int:
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        listening = socket.create_server((address, port), family=family, backlog=4096)
        listening.setblocking(False)
        if self._is_plain(address):
            self._plain.append(listening.fileno())
        return self._activation.add(listening)

    def use_tls(self, tls: TlsSettings) -> None:
        """Read the certificates again; connections that are open stay as they are."""
        if (tls.http or self._tls.http) and not (tls.auto or self._tls.auto):
            self._load(tls)

    def _load(self, tls: TlsSettings) -> None:
        self._tls = tls
        self.channel.use_tls(tls)
        with suppress(OSError):
            self._pem = Path(tls.cert_file).read_bytes() if tls.http and tls.cert_file else b""

    def renew_from(self, server: ServerPort, node_id: str, data_dir: Path) -> None:
        """Serve the certificate that the cluster issues; until it has come, that of the last run."""
        config, path = self._config, data_dir / "https.pem"
        tls = msgspec.structs.replace(self._tls, cert_file=str(path), key_file=str(path))
        with suppress(ValueError):
            server_context(tls)
            self._load(tls)
        names = [config.name, *config.http.hosts, config.http_address, "localhost", _LOOPBACK]
        with suppress(InvalidInput):
            names.append(split(advertised(config, "http", self.port))[0])
        self.renewal = Renewal(
            server, node_id, tuple(filter(reachable, names)), tls.auto_ttl_s, path, lambda: self._load(tls)
        )
        self._scope.keep("certificate renewal", self.renewal.run)

    async def _rpc_socket(self) -> str:
        """Path of the socket for the process, which is bound on first use. Raises: Unavailable."""
        self._rpc = self._rpc or Listener(self._dispatcher, role=Role.HTTP)
        if not self._rpc.address:
            await self._rpc.start(Address("ipc", str(self._rpc_path)))
        return str(self._rpc_path)

    async def _run(self) -> int:
        """Run one process to its end. Returns its exit code. Raises: OSError, Unavailable."""
        config = self._config
        numbers, agent = self._activation.descriptors(), await self._rpc_socket()
        with self.channel.connect() as channel:
            setup = HttpSetup(
                agent=agent,
                sockets=numbers,
                plain=tuple(self._plain),
                channel=channel.fileno(),
                address=config.http_address,
                networks=config.http.networks,
                serves_metrics=config.telemetry.prometheus_metrics,
                metrics_need_token=config.telemetry.require_token,
                metrics_as_json=config.telemetry.default_to_json,
                has_loopback=config.http.loopback,
                serves_ui=config.http.serves_ui,
                hosts=tuple(map(str.lower, config.http.hosts)),
                origins=tuple(map(str.lower, config.http.origins)),
                behind_tls_proxy=config.http.behind_tls_proxy,
                has_consul_names=config.consul.serve,
                headers=sent_headers(config.http),
                tls=self._tls,
            )
            async with attached(HTTP, (*numbers, setup.channel), end_s=_END_S) as process:
                channel.close()
                assert process.stdin is not None
                process.stdin.write(msgspec.json.encode(setup) + b"\n")
                try:
                    return await process.wait()
                finally:
                    self.channel.disconnect()  # which tells it to end

    @staticmethod
    def _failed(task: str, error: BaseException) -> None:
        log.critical("the agent has stopped serving HTTP: %s", error, exc_info=error)

    async def close(self) -> None:
        """End the process and stop listening. Idempotent."""
        await self._scope.close()
        self.channel.close()
        if self._rpc is not None:
            await self._rpc.close()
        self._activation.close()
