"""Address templates: choose from the machine's addresses by a pipeline: `GetPrivateInterfaces | attr "address"`.

They are the argument of `sockaddr` in a job's templates, and values in the agent's configuration.
"""

import ipaddress
from collections.abc import Callable, Sequence
from typing import Any

from daemon.template.functions.regex import compiled
from daemon.template.parser import parse
from daemon.template.run import Run
from daemon.template.sources import Interface

_RFCS = {
    "1918": ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"),
    "3927": ("169.254.0.0/16",),
    "4193": ("fc00::/7",),
    "6598": ("100.64.0.0/10",),
}


def render_address(text: str, interfaces: Sequence[Interface]) -> str:
    """The result of an address template. Raises: TemplateFault."""
    functions = _Addresses(interfaces).functions
    return Run(parse(text, functions), functions).text()


class _Addresses:
    """The functions of the pipeline."""

    def __init__(self, interfaces: Sequence[Interface]) -> None:
        self._all = list(interfaces)
        usable = [each for each in self._all if _FLAGS["forwardable"](each) and _FLAGS["up"](each)]
        usable = sort("default,type,size", usable)
        private, public = include("rfc", "6890", usable), exclude("rfc", "6890", usable)
        self.functions: dict[str, Callable[..., Any]] = {
            "GetAllInterfaces": lambda: list(self._all),
            "GetDefaultInterfaces": lambda: [each for each in self._all if each.is_default],
            "GetPrivateInterfaces": lambda: private,
            "GetPublicInterfaces": lambda: public,
            "GetPrivateIP": lambda: attr("address", private),
            "GetPublicIP": lambda: attr("address", public),
            "GetPrivateIPs": lambda: join("address", " ", private),
            "GetPublicIPs": lambda: join("address", " ", public),
            "GetInterfaceIP": self._ip_of,
            "GetInterfaceIPs": self._ips_of,
            **{call.__name__: call for call in (include, exclude, sort, unique, limit, offset, attr, join)},
        }

    def _named(self, pattern: str) -> list[Any]:
        """The addresses of the interfaces whose whole name matches; if there are none, of those where a part does."""
        found = [each for each in self._all if compiled(pattern).fullmatch(each.name)]
        found = found or include("name", pattern, self._all)
        return sort("type,size", [each for each in found if not _ip(each).is_link_local])

    def _ip_of(self, pattern: str) -> str:
        return attr("address", self._named(pattern))

    def _ips_of(self, pattern: str) -> str:
        return join("address", " ", self._named(pattern))


def _ip(each: Interface) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    return ipaddress.ip_address(each.address)


def _network(each: Interface) -> ipaddress.IPv4Network | ipaddress.IPv6Network:
    prefix = _ip(each).max_prefixlen if each.prefix is None else each.prefix
    return ipaddress.ip_network(f"{each.address}/{prefix}", strict=False)


def _is_routable(each: Interface) -> bool:
    return not (_ip(each).is_loopback or _ip(each).is_link_local)


_FLAGS: dict[str, Callable[[Interface], bool]] = {
    "up": lambda each: "up" in each.flags,
    "down": lambda each: "up" not in each.flags,
    "broadcast": lambda each: "broadcast" in each.flags,
    "multicast": lambda each: "multicast" in each.flags,
    "point-to-point": lambda each: "pointopoint" in each.flags,
    "loopback": lambda each: _ip(each).is_loopback,
    "link-local unicast": lambda each: _ip(each).is_link_local,
    "global unicast": _is_routable,
    "forwardable": _is_routable,
}
_ATTRIBUTES: dict[str, Callable[[Interface], str]] = {
    "address": lambda each: each.address,
    "name": lambda each: each.name,
    "type": lambda each: f"IPv{_ip(each).version}",
    "network": lambda each: str(_network(each).network_address),
    "netmask": lambda each: str(_network(each).netmask),
    "mask_bits": lambda each: str(_network(each).prefixlen),
    "string": lambda each: f"{each.address}/{_network(each).prefixlen}",
}
_ORDERS: dict[str, Callable[[Interface], Any]] = {
    "address": lambda each: (_ip(each).version, int(_ip(each))),
    "default": lambda each: not each.is_default,
    "name": lambda each: each.name,
    "private": lambda each: _ip(each).is_global,
    "size": lambda each: _network(each).prefixlen,
    "type": lambda each: _ip(each).version,
}


def _known(table: dict[str, Any], name: str, what: str) -> Any:
    if name.lower() not in table:
        raise ValueError(f"there is no {what} {name!r}: there are {', '.join(table)}")
    return table[name.lower()]


def _is_in(networks: Sequence[str], each: Interface) -> bool:
    return any(_ip(each) in ipaddress.ip_network(network, strict=False) for network in networks)


def _is_of_rfc(number: str, each: Interface) -> bool:
    # RFC 6890 lists all ranges that are not public
    networks = _known({**_RFCS, "6890": ()}, number, "RFC")
    return _is_in(networks, each) if networks else not _ip(each).is_global


#: `a|b` means both for flags, and either for the others.
_SELECTORS: dict[str, Callable[[str, Interface], bool]] = {
    "name": lambda value, each: compiled(value).search(each.name) is not None,
    "address": lambda value, each: compiled(value).search(each.address) is not None,
    "type": lambda value, each: bool({"ip", f"ipv{_ip(each).version}"} & set(value.lower().split("|"))),
    "network": lambda value, each: _is_in(value.split("|"), each),
    "size": lambda value, each: str(_network(each).prefixlen) in value.split("|"),
    "rfc": lambda value, each: any(_is_of_rfc(number, each) for number in value.split("|")),
    "flag": lambda value, each: all(_known(_FLAGS, flag, "flag")(each) for flag in value.split("|")),
}
_SELECTORS["flags"] = _SELECTORS["flag"]


def include(kind: str, value: str, found: list[Any]) -> list[Any]:
    matches = _known(_SELECTORS, kind, "selector")
    return [each for each in found if matches(value, each)]


def exclude(kind: str, value: str, found: list[Any]) -> list[Any]:
    matches = _known(_SELECTORS, kind, "selector")
    return [each for each in found if not matches(value, each)]


def sort(keys: str, found: list[Any]) -> list[Any]:
    for key in reversed([key.strip() for key in keys.split(",")]):
        found = sorted(found, key=_known(_ORDERS, key.lstrip("+-"), "order"), reverse=key.startswith("-"))
    return found


def unique(name: str, found: list[Any]) -> list[Any]:
    read = _known(_ATTRIBUTES, name, "attribute")
    return [each for at, each in enumerate(found) if not at or read(each) != read(found[at - 1])]


def limit(count: int, found: list[Any]) -> list[Any]:
    return found[: max(count, 0)]


def offset(count: int, found: list[Any]) -> list[Any]:
    return found[count:]


def attr(name: str, found: list[Any]) -> str:
    return join(name, "", found[:1])


def join(name: str, separator: str, found: list[Any]) -> str:
    return separator.join(map(_known(_ATTRIBUTES, name, "attribute"), found))
