"""Where a command reaches the HTTP API of its agent. Pure."""

from urllib.parse import urlsplit

from daemon.api.access import is_loopback
from daemon.model.errors import Unavailable
from daemon.model.networking.addresses import host_port
from daemon.rpc.address import parse_address


def reachable(served_at: str, rpc_address: str) -> str:
    """The URL for this machine, given the agent's own URL and the way to its RPC. Raises: Unavailable."""
    url, address = urlsplit(served_at), parse_address(rpc_address or "127.0.0.1")
    host = (urlsplit(f"//{address.target}").hostname if address.transport == "tcp" else "") or "127.0.0.1"
    if url.hostname in ("0.0.0.0", "::"):
        return f"{url.scheme}://{host_port(host, url.port or 0)}"
    if is_loopback(url.hostname or "") and not (is_loopback(host) or host == "localhost"):
        raise Unavailable(
            f"the agent at {host} serves HTTP only to its own machine: set http.address and http.networks in its "
            "configuration, or name another way to it with `-address https://HOST:PORT`"
        )
    return served_at
