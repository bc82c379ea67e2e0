"""Rules about keys and addresses: when an agent needs a key file to communicate with other machines. Pure."""

import re

from daemon.config.merge import Layers
from daemon.config.settings import AgentConfig
from daemon.jobspec.diagnostics import Diagnostic, error
from daemon.model.networking.addresses import is_loopback, parse_ip

_HOST = re.compile(r"[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?")


def check_keys(config: AgentConfig, layers: Layers) -> list[Diagnostic]:
    """Check that a key file is set when one is needed, and that the setting contains a path, not a key."""
    if config.key_file:
        if config.key_file.startswith("/"):
            return []
        # without a place: otherwise the message would show the line, which may contain a secret key
        return [
            error(
                "key_file must be the absolute path of a file; do not put the keys themselves in the configuration",
                None,
            )
        ]
    file = "cluster.key" if config.server.enabled else "node.key"
    advice = f'generate keys with `encamp operator keygen`, then set key_file = "/etc/encamp/{file}"'
    found = []
    for key in ("retry_join", "retry_join_wan"):
        if getattr(config.server, key):
            message = "servers need keys to connect to each other, and key_file is missing"
            found.append(error(message, layers.place("server", key), suggestion=advice))
    for key, address in bound(config).items():
        if not is_loopback(address):
            message = f"{key} {address} can be reached from other machines, and key_file is missing"
            found.append(error(message, layers.place(*key.split(".")), suggestion=advice))
    for address in config.client.servers:
        if not config.server.enabled and not is_loopback(split(address)[0]):
            message = f"the server {address} is another machine, and key_file is missing"
            found.append(error(message, layers.place("client", "servers"), suggestion=advice))
            break
    return found


def bound(config: AgentConfig) -> dict[str, str]:
    """The addresses at which other agents may connect, by the name of their setting."""
    own = {"addresses.rpc": config.addresses.rpc, "addresses.serf": config.addresses.serf}
    return {"bind_addr": config.bind_addr, **{key: address for key, address in own.items() if address}}


def split(address: str) -> tuple[str, str]:
    """Split `host`, `host:port`, `[v6]:port` or a bare IPv6 address into (host, port); the port may be empty."""
    if address.startswith("["):
        host, _, port = address[1:].partition("]")
        return host, port.removeprefix(":")
    if address.count(":") > 1:
        return address, ""
    host, _, port = address.partition(":")
    return host, port


def reachable(address: str) -> bool:
    """Whether other machines could use this address: a host, perhaps with a port, and no wildcard."""
    host, port = split(address)
    if port and not (port.isascii() and port.isdigit() and 0 < int(port[:6]) < 65536):
        return False
    if ip := parse_ip(host):
        return not ip.is_unspecified
    return bool(_HOST.fullmatch(host)) and not host.replace(".", "").isdigit()
