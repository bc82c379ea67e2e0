"""Chooses the address of a new machine, writes its configuration, and checks that its agent could start."""

import os
import re
import socket
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from daemon.cli.cluster.machine import Machine, has_files, replace_config_file
from daemon.config.generated import WILDCARD, render
from daemon.config.interfaces import machine_interfaces
from daemon.config.settings import AgentConfig
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.networking.addresses import host_port, is_loopback, is_public, parse_ip
from daemon.template.sources import Interface
from plugins.fingerprint.network import ordered
from plugins.private import private_directory

_BRIDGE_IPV6 = "fd00:a110:c8::/80"


@dataclass(frozen=True)
class Choices:
    """The options that `init` and `join` share."""

    advertise: str
    name: str
    datacenter: str
    server_only: bool
    raw_exec: bool


def own_interface(wanted: str, peer: str = "") -> Interface:
    """The interface with this address or name; else that of the route to `peer`, or the default.

    Raises: InvalidInput.
    """
    known = sorted(machine_interfaces(), key=lambda interface: ":" in interface.address)  # IPv4 first
    if peer and not wanted:
        wanted = _source_address(peer)
    usable = [interface for interface in known if _is_usable(interface.address, wanted)]
    ip = parse_ip(wanted)
    if ip and ip.is_loopback:
        return Interface(name="lo", address=wanted)
    if wanted:
        matches = [each for each in usable if str(ip or wanted) in (each.address, each.name)]
    elif len(usable) == 1:
        matches = usable
    else:
        matches = [interface for interface in usable if interface.is_default]
    if matches:
        return matches[0]

    why = (
        f"this machine has no address or interface {wanted}"
        if wanted
        else "this machine has no default route"
    )
    choices = [f"{interface.address} ({interface.name})" for interface in usable]
    listed = ", ".join([*choices, "127.0.0.1 (only this machine)"])
    raise InvalidInput(f"{why}; use -advertise with the address at which other machines reach it: {listed}")


def _source_address(peer: str) -> str:
    """The local address from which this machine reaches `peer`."""
    family, *_, to = socket.getaddrinfo(peer, 9)[0]
    with socket.socket(family, socket.SOCK_DGRAM) as probe:
        # connecting a UDP socket only looks up the route, so the port does not matter
        probe.connect(to)
        return str(probe.getsockname()[0])


def _is_usable(address: str, wanted: str) -> bool:
    """False for loopback and link-local addresses, except an IPv4 link-local one that the user has named."""
    if is_loopback(address) or address.startswith("fe80:"):
        return False
    return address == wanted or not address.startswith("169.254.")


def network_settings(interface: Interface, known: Sequence[Interface], *, is_private: bool) -> dict[str, Any]:
    """The settings that make tasks use the interface's address. Pure.

    `is_private`: tasks must stay on this interface even if the default route moves to another.
    """
    settings = {}
    if is_private or not interface.is_default:
        settings["client.network_interface"] = interface.name
    addresses = ordered([each.address for each in known if each.name == interface.name])
    is_ipv6 = ":" in interface.address
    same_family = [address for address in addresses if (":" in address) == is_ipv6]
    rivals = [address for address in same_family if address != interface.address]
    # by default, tasks use the interface's first address. That may later be a public one, if a boot
    # changes the order or a floating address is added
    may_turn_public = not is_public(interface.address) and (is_private or any(map(is_public, rivals)))
    if interface.address in addresses[1:] or may_turn_public:
        settings["client.network_address"] = interface.address
    if is_ipv6:
        settings["client.bridge_network_subnet_ipv6"] = _BRIDGE_IPV6
    return settings


def settings_of(
    machine: Machine, choices: Choices, interface: Interface, given: Mapping[str, Any], *, is_server: bool
) -> dict[str, Any]:
    """The configuration by its dotted keys, without those that are "". `given`: what the cluster decides."""
    settings: dict[str, Any] = {
        "name": choices.name,
        "data_dir": str(machine.data_dir),
        "key_file": str(machine.config_dir / ("cluster.key" if is_server else "node.key")),
        "server.enabled": True if is_server else "",
        "client.enabled": True,
        **network_settings(interface, machine_interfaces(), is_private=WILDCARD in given),
        **given,
        "datacenter": choices.datacenter or given.get("datacenter", ""),
        'plugin "raw_exec".config.enabled': choices.raw_exec,
    }
    if is_server:
        settings |= {
            "bind_addr": interface.address,
            "server.snapshot.directory": str(machine.data_dir / "backups"),
        }
    if "http.networks" in given:
        settings |= {"http.address": interface.address, "http.loopback": True}
    if "audit.enabled" in given:
        # without a limit the log would fill the disk, and then stop all changes
        settings |= {'audit.sink "file".rotate_bytes': 50_000_000, 'audit.sink "file".rotate_max_files': 30}
    if choices.server_only:
        for key in list(settings):
            if key.startswith(("client.", "plugin ")) and key != WILDCARD:
                del settings[key]
    return {key: value for key, value in settings.items() if value != ""}


def existing(machine: Machine) -> AgentConfig | None:
    """The configuration of the machine's agent, or None.

    Without encamp.hcl, the other files count only if they form a valid configuration by themselves.
    """
    if machine.config_file.exists():
        return machine.config()
    with suppress(InvalidInput):
        return machine.config()
    return None


def configure(machine: Machine, command: str, settings: Mapping[str, Any]) -> AgentConfig:
    """Write the configuration, and create the data directory. Raises: ConfigErrors, Conflict."""
    machine.create(machine.config_file, render(command, settings), 0o644)
    config = machine.config()
    data_dir = Path(config.data_dir)
    if has_files(data_dir):
        raise Conflict(
            f"{data_dir} is not empty, and may hold the data of an earlier agent; move it away first"
        )
    machine.will_create(data_dir)
    private_directory(data_dir, passable=True)
    return config


def add_servers(machine: Machine, config: AgentConfig, servers: Sequence[str]) -> bool:
    """Add `servers` to the configuration of a node that knows none of them. Returns whether it has changed.

    A node needs this after all servers of its cluster were replaced.
    """
    if config.server.enabled or not machine.config_file.exists():
        return False
    if not set(config.client.servers).isdisjoint(servers):
        return False
    text = machine.config_file.read_text()
    added = "".join(f'"{address}", ' for address in sorted(servers))
    changed = re.sub(r"(?m)^ *servers *= *\[", lambda start: start[0] + added, text, count=1)
    if changed == text:
        return False
    replace_config_file(machine.config_file, changed.encode())
    return True


@contextmanager
def listening(config: AgentConfig) -> Iterator[socket.socket]:
    """Hold the ports of a server, and yield its UDP socket. Raises: Conflict, if another program has one."""
    wanted = [(name, config.listens_on(name), socket.SOCK_STREAM) for name in ("rpc", "serf", "raft")]
    if config.http.address:
        wanted.append(("http", config.http.address, socket.SOCK_STREAM))
    wanted.append(("serf", config.listens_on("serf"), socket.SOCK_DGRAM))
    with ExitStack() as held:
        for name, host, kind in wanted:
            port = getattr(config.ports, name)
            family = socket.AF_INET6 if ":" in host else socket.AF_INET
            try:
                if kind == socket.SOCK_STREAM:
                    held.enter_context(socket.create_server((host, port), family=family))
                else:
                    udp = held.enter_context(socket.socket(family, kind))
                    udp.bind((host, port))
            except OSError as error:
                raise Conflict(
                    f"cannot listen on {host_port(host, port)}: {os.strerror(error.errno or 0)}; stop the program "
                    f"that uses the port, or set ports.{name} in a file in {Path(config.key_file).parent}"
                ) from None
        yield udp
