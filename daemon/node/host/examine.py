"""Gathers the facts about this machine. Blocking. What needs root is left out without it."""

import shutil
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from daemon.api.diagnosis import HostNote
from daemon.config.interfaces import machine_interfaces
from daemon.config.settings import AgentConfig
from daemon.model.networking.private_network import NetworkSettings
from daemon.node.host.advice import Host, notes
from daemon.node.host.firewalls import Firewalld, Ufw
from daemon.node.network import programs
from daemon.node.network.blockage import dns_blocker
from daemon.node.network.plan import Bridge, conflict
from daemon.node.network.private.layout import Names
from plugins.cgroups.detect import find_machine
from plugins.damage import damage
from plugins.fingerprint.base import ProbeContext
from plugins.fingerprint.cpu import ASSUMED, CpuProbe
from plugins.fingerprint.files import text_of

_ENGINE_BRIDGES = {"dockerd": "docker0", "podman": "podman0"}


def examine(
    config: AgentConfig, address: str, network: NetworkSettings | None = None, *, is_behind_nat: bool = False
) -> list[HostNote]:
    """`address`: the one that the machine advertises. `network`: the private network, if it is on."""
    bridge = Bridge.of(config.client)
    interfaces = [each for each in machine_interfaces() if each.name != bridge.name]
    uplink = Names(bridge.name).uplink
    cgroups = find_machine()
    host = Host(
        interfaces,
        own=next((each for each in interfaces if each.address == address), None),
        firewall=_firewall([bridge.name, uplink, *(each.device for each in interfaces)]),
        dns_blocker=dns_blocker(bridge) if config.client.serve_dns else "",
        overlapping_route=conflict(bridge, text_of(Path("/proc/self/net/route"))),
        needs_forwarding=bool(shutil.which("podman")) or any(Path(config.client.cni_config_dir).glob("*")),
        engine_bridges=[name for program, name in _ENGINE_BRIDGES.items() if shutil.which(program)],
        lacks_memory_cgroup=cgroups is not None and "memory" not in cgroups.controllers,
        damage=damage(),
        tunnel_port=network.port if network else 0,
        tunnel_link=uplink if is_behind_nat else "",
        assumes_cpu_frequency=not config.client.cpu_total_compute and _is_frequency_unknown(),
        enforces_selinux=text_of(Path("/sys/fs/selinux/enforce")).strip() == "1",
    )
    return list(notes(host, config))


def _is_frequency_unknown() -> bool:
    return CpuProbe().probe(ProbeContext(data_dir=Path())).attributes["cpu.frequency.source"] == ASSUMED


def _firewall(interfaces: list[str]) -> Ufw | Firewalld | None:
    rules = programs.filter_rules("ip") + programs.filter_rules("ip6")
    if ufw := Ufw.read(rules):
        return ufw
    with suppress(programs.NetworkProblem):
        if "-N INPUT_ZONES" not in rules:
            rules = programs.run("nft", "--stateless", "--terse", "list", "table", "inet", "firewalld")
        return Firewalld.read(*_zones(rules), interfaces)
    return None


@lru_cache(maxsize=1)
def _zones(_rules: str) -> tuple[str, str]:
    """`firewall-cmd` is slow, so it runs only when the kernel's rules have changed. Raises: NetworkProblem."""
    listed = programs.run("firewall-cmd", "--list-all-zones")
    return listed, programs.run("firewall-cmd", "--get-default-zone").strip()
