"""The files /etc/hosts and /etc/resolv.conf for tasks that share a network of their own. Pure.

Source: hosts(5), resolv.conf(5).
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable

from daemon.model.resources import DNSConfig


def hosts_file(address: str, hostname: str, extra: Iterable[str]) -> str:
    """The names that need no name server. `extra`: `NAME:ADDRESS`, as in the `extra_hosts` of containers."""
    names = f"{hostname} {hostname.partition('.')[0]}" if "." in hostname else hostname
    lines = ["127.0.0.1 localhost", "::1 localhost ip6-localhost ip6-loopback", f"{address} {names}"]
    for each in extra:
        name, _, place = each.partition(":")
        lines.append(f"{place.strip('[]')} {name}")
    return "\n".join(lines) + "\n"


def resolver_file(dns: DNSConfig, host: str, node: str = "") -> str:
    """The name servers and search domains. What the job leaves out comes from the host's file, whose text is `host`.

    `node`: the node's own name server. Those of the host follow it, and answer while the agent is away.
    """
    usual = (node, *(each for each in name_servers(host) if not _is_loopback(each))) if node else ()
    given = {"nameserver": dns.servers or usual, "search": dns.searches, "options": dns.options}
    lines = []
    for key, values in given.items():
        values = values or tuple(_values(host, key))
        if key == "nameserver":
            lines += [f"nameserver {value}" for value in values]
        elif values:
            lines.append(f"{key} {' '.join(values)}")
    return "\n".join(lines) + "\n"


def name_servers(host: str) -> list[str]:
    """The name servers of the host's file."""
    return _values(host, "nameserver")


def is_out_of_reach(host: str) -> bool:
    """Whether all name servers of the host's file answer only on the host's own loopback interface."""
    servers = name_servers(host)
    return bool(servers) and all(_is_loopback(server) for server in servers)


def _is_loopback(server: str) -> bool:
    try:
        return ipaddress.ip_address(server.partition("%")[0]).is_loopback
    except ValueError:
        return False


def _values(text: str, key: str) -> list[str]:
    """All values of the lines with this key; of `search`, only the last line counts."""
    found = [words[1:] for words in map(str.split, text.splitlines()) if words[:1] == [key]]
    if key == "search":
        found = found[-1:]
    return [value for values in found for value in values]
