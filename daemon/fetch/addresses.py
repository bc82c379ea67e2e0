"""Which addresses a download may reach, and connections to them.

Theory: clouds give credentials to whoever asks certain addresses from inside a machine, so a job could read those of
its node by a URL. These addresses are refused always. The name is looked up here, its addresses are checked, and the
connection goes to a checked one: a name that means something else a moment later changes nothing, and neither does a
redirect, because each is a connection of its own.
"""

import ipaddress
import socket

from daemon.fetch.order import FetchError

Address = ipaddress.IPv4Address | ipaddress.IPv6Address
Network = ipaddress.IPv4Network | ipaddress.IPv6Network

#: words for networks in the agent's configuration.
NAMED = {
    "loopback": ("127.0.0.0/8", "::1/128"),
    "private": ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"),
}
_NEVER = {
    "a link-local address, where cloud metadata services expose credentials": ("169.254.0.0/16", "fe80::/10"),
    "an address where cloud metadata services expose credentials": (
        "100.100.100.200/32",
        "168.63.129.16/32",
        "192.0.0.0/24",
        "fd00:ec2::/32",
        "fd20:ce::254/128",
    ),
    "not a unicast address": ("0.0.0.0/8", "::/128", "224.0.0.0/4", "240.0.0.0/4", "ff00::/8"),
}
#: addresses of IPv6 that stand for one of IPv4 in their last bits.
_TRANSLATED = tuple(map(ipaddress.IPv6Network, ("64:ff9b::/96", "::/96")))
_CONNECT_S = 15.0


class Refused(FetchError):
    """An address that may not be reached."""


def networks_of(text: str) -> list[Network]:
    """The networks that a word or a range names. Raises: ValueError."""
    return [ipaddress.ip_network(each, strict=False) for each in NAMED.get(text, (text,))]


class Gate:
    """Opens connections. `refused`: networks and words that the agent's configuration lists."""

    def __init__(
        self,
        refused: tuple[str, ...] = (),
        *,
        allow_loopback: bool = False,
        name_server: tuple[str, int] | None = None,
    ) -> None:
        self._name_server = name_server
        self._rules = [
            (network, f"{why}: artifacts are never fetched from there")
            for why, ranges in _NEVER.items()
            for each in ranges
            for network in networks_of(each)
        ]
        self._rules += [
            (network, f'refused by "{each}" in artifact.refused_networks of the agent on this node')
            for each in refused
            for network in networks_of(each)
        ]
        if not allow_loopback:
            # programs that listen only there trust whoever asks them
            why = "a loopback address, which is refused unless the agent sets artifact { allow_loopback = true }"
            self._rules += [(network, why) for network in networks_of("loopback")]

    def trouble(self, text: str) -> str:
        """Why an address may not be reached; "" when it may."""
        for address in _meanings(ipaddress.ip_address(text.partition("%")[0])):
            for network, why in self._rules:
                if address.version == network.version and address in network:
                    return why
        return ""

    def _resolve(self, host: str, port: int) -> list[str]:
        if self._name_server is not None and host.lower().removesuffix(".").endswith(".consul"):
            try:
                from daemon.fetch.names import addresses_of
            except ImportError:
                # it is loaded in advance only for the artifact's own address, because that takes a tenth of a second
                raise FetchError(
                    f"a redirect to {host} cannot be followed; use that address as the source"
                ) from None
            return addresses_of(host, self._name_server)
        try:
            found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError) as error:
            raise FetchError(
                f"{host} cannot be resolved: {getattr(error, 'strerror', '') or error}"
            ) from None
        return list(dict.fromkeys(str(each[4][0]) for each in found))

    def look_up(self, host: str, port: int) -> list[str]:
        """The addresses of a host that may be reached. Raises: FetchError."""
        addresses = self._resolve(host, port)
        allowed = [each for each in addresses if not self.trouble(each)]
        if not allowed:
            first = addresses[0]
            where = first if first == host else f"{host} is {first}, which"
            raise Refused(f"{where} is {self.trouble(first)}")
        return allowed

    def connect(self, host: str, port: int) -> socket.socket:
        """A connection to the first address that answers. Raises: FetchError."""
        problem = ""
        for address in self.look_up(host, port):
            try:
                return socket.create_connection((address, port), timeout=_CONNECT_S)
            except OSError as error:
                problem = error.strerror or str(error) or "no response"
        raise FetchError(f"{host}:{port} cannot be reached: {problem}")


def _meanings(address: Address) -> list[Address]:
    """The address, and those of IPv4 that it may stand for."""
    found: list[Address] = [address]
    if isinstance(address, ipaddress.IPv6Address):
        found += [each for each in (address.ipv4_mapped, address.sixtofour) if each is not None]
        if any(address in network for network in _TRANSLATED) and int(address) > 1:
            found.append(ipaddress.IPv4Address(int(address) & 0xFFFFFFFF))
    return found
