"""The files /etc/hosts and /etc/resolv.conf for tasks that share a network of their own. Pure.

Source: hosts(5), resolv.conf(5).
"""

import re
from collections.abc import Iterable

from msgspec.structs import replace

from daemon.model.job import Job
from daemon.model.networking.addresses import parse_ip_without_zone
from daemon.model.resources import DNSConfig, Network

#: in `extra_hosts`, this stands for the address of the node.
HOST_GATEWAY = "host-gateway"


def hosts_file(address: str, hostname: str, extra: Iterable[str], gateway: str = "") -> str:
    """The names that need no name server. `extra`: `NAME:ADDRESS`, as in the `extra_hosts` of containers.

    `gateway`: the node's address in this network; "": it is not known. Raises: ValueError.
    """
    names = f"{hostname} {hostname.partition('.')[0]}" if "." in hostname else hostname
    lines = ["127.0.0.1 localhost", "::1 localhost ip6-localhost ip6-loopback", f"{address} {names}"]
    for each in extra:
        name, _, place = each.partition(":")
        place = gateway if place == HOST_GATEWAY else place.strip("[]")
        if parse_ip_without_zone(place) is None:
            also = f" or {HOST_GATEWAY}" if gateway else ""
            raise ValueError(f'extra_hosts: "{each}" needs an IP address{also} after the colon')
        lines.append(" ".join((place, *name.split())))
    return "\n".join(lines) + "\n"


def read_resolver(text: str) -> DNSConfig:
    """The settings of a resolv.conf, as the C library reads them."""
    servers: list[str] = []
    searches: list[str] = []
    options: list[str] = []
    for line in text.splitlines():
        key, *words = re.split("[#;]", line)[0].split() or [""]
        if key == "nameserver" and words and parse_ip_without_zone(words[0]) is not None:
            servers.append(words[0])
        elif key in ("search", "domain") and words:
            # the last of these lines counts, and `domain` has one name
            searches = words if key == "search" else words[:1]
        elif key == "options":
            options += words
    return DNSConfig(servers=tuple(servers), searches=tuple(searches), options=tuple(options))


def inherited(host: DNSConfig, node: str) -> DNSConfig:
    """The host's settings for a task in a network of its own, where the host's loopback interface is out of reach.

    `node`: the node's own name server; "": there is none. Those of the host follow it, and answer while the agent is
    away.
    """
    servers = tuple(each for each in host.servers if not is_loopback(each))
    if not node:
        return replace(host, servers=servers)
    # with `rotate`, the other servers would be asked for names of services, too, and deny them
    options = tuple(each for each in host.options if each != "rotate")
    return replace(host, servers=(node, *servers), options=options)


def forwarders(job: Job, wanted: Network, node: str) -> tuple[str, ...]:
    """The servers of a Compose service's `dns`. As in Docker, they get only what the node's server does not know."""
    if not job.is_project or wanted.dns is None:
        return ()
    return tuple(
        each for each in wanted.dns.servers if each != node and parse_ip_without_zone(each) is not None
    )


def resolver_file(*settings: DNSConfig) -> str:
    """A resolv.conf. Name servers, search domains and options each come from the first of the settings that has any."""
    servers, searches, options = (
        next((" ".join(values).split() for values in column if values), [])
        for column in zip(*((each.servers, each.searches, each.options) for each in settings), strict=True)
    )
    lines = [f"nameserver {each}" for each in servers]
    lines += [" ".join((key, *words)) for key, words in (("search", searches), ("options", options)) if words]
    return "\n".join(lines) + "\n"


def is_out_of_reach(host: DNSConfig) -> bool:
    """Whether all name servers of the host answer only on its own loopback interface."""
    return bool(host.servers) and all(map(is_loopback, host.servers))


def is_loopback(text: str) -> bool:
    """Whether the text is an address of the loopback interface."""
    address = parse_ip_without_zone(text)
    return address is not None and address.is_loopback
