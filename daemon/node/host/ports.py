"""The mapped ports that are open at a public address, or that hide a program of the machine. Blocking."""

from collections.abc import Collection, Iterator, Sequence

from daemon.api.diagnosis import HostNote
from daemon.config.interfaces import machine_interfaces
from daemon.model.networking.addresses import is_public
from daemon.node.network.listeners import hidden_listener
from daemon.node.network.plan import Mapping

_LISTED_MAX = 20


def port_notes(
    mapped: Sequence[Mapping], published: Sequence[Mapping], private: Collection[Mapping], *, has_ipv6: bool
) -> Iterator[HostNote]:
    """`mapped`: by the node's rules. `published`: by a container engine, which also holds the port."""
    open_ports = [each for each in (*mapped, *published) if each not in private]
    for address in dict.fromkeys(each.address for each in machine_interfaces() if is_public(each.address)):
        matching = (address, "") if has_ipv6 or ":" not in address else (address,)
        if ports := sorted({each.port for each in open_ports if each.host_ip in matching}):
            listed = ", ".join(map(str, ports[:_LISTED_MAX]))
            if len(ports) > _LISTED_MAX:
                listed += f" and {len(ports) - _LISTED_MAX} more"
            yield HostNote(
                text=f"these ports of jobs are open at the public address {address}: {listed}",
                advice="ufw and firewalld do not filter them. `encamp help hosts` shows how to make them private.",
            )
    for mapping in mapped:
        if listener := hidden_listener(mapping, has_ipv6=has_ipv6):
            yield HostNote(
                text=f"{listener}, but the mapped port of a job takes its connections",
                advice="Give one of the two another port.",
            )
