"""What the agent tells the process that answers HTTP. Pure."""

import ipaddress

import msgspec

from daemon.config.settings import TlsSettings
from daemon.model.networking.addresses import parse_ip

#: the largest order on the channel.
ORDER_BYTES_MAX = 64 * 1024


class HttpSetup(msgspec.Struct, frozen=True, kw_only=True):
    """Which requests are answered, and by whom."""

    #: the ipc socket on which the agent serves this process.
    agent: str
    #: file descriptors of the sockets that listen.
    sockets: tuple[int, ...]
    #: those of them that never use TLS.
    plain: tuple[int, ...] = ()
    #: file descriptor of the socket over which the agent sends orders.
    channel: int = -1
    #: IP address of the API; a socket at another address is for metrics only.
    address: str
    #: networks from which requests may come, besides this machine.
    networks: tuple[str, ...] = ()
    #: the API is served at 127.0.0.1 as well.
    has_loopback: bool = False
    serves_metrics: bool = False
    metrics_need_token: bool = False
    metrics_as_json: bool = False
    serves_ui: bool = True
    #: these three are as in `HttpSettings`; names are in lower case.
    hosts: tuple[str, ...] = ()
    origins: tuple[str, ...] = ()
    behind_tls_proxy: bool = False
    #: host names that end in `.consul` are answered too.
    has_consul_names: bool = False
    #: added to every answer.
    headers: dict[str, str] = {}
    tls: TlsSettings = TlsSettings()

    def may_ask(self, client: str) -> bool:
        """Whether a client with this IP address may use the API."""
        found = parse_ip(client)
        if found is None:
            return False
        found = getattr(found, "ipv4_mapped", None) or found
        return found.is_loopback or any(
            found in ipaddress.ip_network(network, strict=False) for network in self.networks
        )


class Order(msgspec.Struct, frozen=True, kw_only=True):
    """One message on the channel."""

    #: serve the socket of this task, which comes with the message; if none does, stop serving it.
    task: int = 0
    #: use these settings for new connections.
    tls: TlsSettings | None = None


def host_name(host: str) -> str:
    """The name or address in a Host header."""
    name = host.rpartition(":")[0] if host.rpartition(":")[2].isdigit() else host
    return name.strip("[]").lower()


def is_plain_host(host: str) -> bool:
    """Whether a Host header names this machine by its address, or as localhost. A page that was loaded from elsewhere
    would have its own name there."""
    name = host_name(host)
    return name in ("localhost", "") or parse_ip(name) is not None
