"""Networks that the operator defines for CNI plugins: `network { mode = "cni/NAME" }`.

Theory: a file of the configuration names the plugins of a network. They are run one after the other to connect an
allocation's namespace, each with the result of the one before, and in the opposite order to disconnect it. What was
asked and answered is on disk, so that the network is also removed after a crash. Before a network is made again, its
plugins are told to remove it, because many refuse to make one twice. Blocking; for several threads.

Source: the Container Network Interface specification 1.0.
"""

import json
import logging
import os
import re
import shutil
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from daemon.folders.text import read_text
from daemon.model.job import Job, TaskGroup
from daemon.model.node import Node, NodeNetwork
from daemon.model.resources import AllocatedPort, DNSConfig
from daemon.node.env.interpolate import Interpolator
from daemon.node.network import kernel, programs
from daemon.node.network.links import is_namespace
from daemon.node.network.networks import AllocNetwork
from daemon.node.network.plan import INSIDE, mappings
from daemon.node.network.plan import Mapping as PortMapping
from daemon.node.network.programs import NAMESPACES, NetworkProblem
from plugins.private import private_directory, replace_private_file

log = logging.getLogger("encamp.node")

_LEASE = "lease.json"
#: of the specification, oldest first. A file that offers only a later one is run with that.
_VERSIONS = ("0.3.0", "0.3.1", "0.4.0", "1.0.0")


class Chain(msgspec.Struct, frozen=True):
    """One network: its plugins in order."""

    name: str
    version: str
    plugins: tuple[dict[str, Any], ...]


class CniLease(msgspec.Struct, frozen=True, kw_only=True):
    """What was asked of the plugins for one allocation. `result`: their answer; None: not complete."""

    alloc_id: str
    chain: Chain
    ports: tuple[dict[str, Any], ...] = ()
    args: dict[str, str] = {}
    result: dict[str, Any] | None = None


def read_chain(text: str) -> Chain:
    """A network of a configuration file, which lists plugins or is a single one. Pure. Raises: ValueError."""
    found = json.loads(text)
    if not isinstance(found, dict) or not isinstance(found.get("name"), str):
        raise ValueError("the network has no name")
    plugins = found.get("plugins", [found])
    if not plugins or not all(
        isinstance(each, dict) and isinstance(each.get("type"), str) for each in plugins
    ):
        raise ValueError("each plugin needs a type")
    return Chain(found["name"], _version(found), tuple(plugins))


def _version(network: dict[str, Any]) -> str:
    """The version in which the plugins are asked: the newest one that both the file and encamp support."""
    listed = network.get("cniVersions")
    offered = [*(listed if isinstance(listed, list) else ()), network.get("cniVersion")]
    known = [each for each in _VERSIONS if each in offered]
    return known[-1] if known else str(next(filter(None, offered), "0.4.0"))


def arguments(job: Job, group: TaskGroup, texts: Interpolator) -> dict[str, str]:
    """What plugins are told about an allocation. A job cannot pose as another one. Pure. Raises: NetworkProblem."""
    cni = group.networks[0].cni
    found = {texts.text(key): texts.text(value) for key, value in cni.args.items()} if cni else {}
    for key, value in found.items():
        if ";" in key + value or "=" in key:
            raise NetworkProblem(f"{key}={value} is not a valid CNI argument; change it in cni {{ args }}")
    own = {"REGION": job.region, "NAMESPACE": job.namespace, "JOB_ID": job.id, "GROUP_NAME": group.name}
    return found | {f"NOMAD_{key}": re.sub("[;=]", "_", value) for key, value in own.items()}


def request_for(lease: CniLease, plugin: dict[str, Any], previous: dict[str, Any] | None) -> str:
    """What one plugin is asked. Pure."""
    asked = {**plugin, "name": lease.chain.name, "cniVersion": lease.chain.version}
    if (plugin.get("capabilities") or {}).get("portMappings"):
        asked["runtimeConfig"] = {"portMappings": lease.ports}
    if previous:
        asked["prevResult"] = previous
    return json.dumps(asked)


def address_in(result: dict[str, Any], *, ipv6: bool = False) -> str:
    """The allocation's first address: IPv4 before IPv6, or only of IPv6; "": none. Pure."""
    ips = result.get("ips") or ()
    # a result may also list addresses of the host's interfaces, which have no sandbox
    inside = [at for at, each in enumerate(result.get("interfaces") or ()) if each.get("sandbox")]
    own = [each for each in ips if each.get("interface") in inside] or ips
    addresses = [str(each.get("address", "")).partition("/")[0] for each in own]
    return next(
        (each for each in addresses if (":" in each) == ipv6), addresses[0] if addresses and not ipv6 else ""
    )


def router_in(result: dict[str, Any]) -> str:
    """The allocation's first IPv4 gateway; "": none. Pure."""
    gateways = (str(each.get("gateway") or "") for each in result.get("ips") or ())
    return next((each for each in gateways if each and ":" not in each), "")


def dns_in(result: dict[str, Any]) -> DNSConfig:
    """The resolver settings that the plugins gave. Pure."""
    dns = result.get("dns") or {}
    return DNSConfig(
        servers=tuple(map(str, dns.get("nameservers") or ())),
        searches=tuple(map(str, dns.get("search") or filter(None, [dns.get("domain")]))),
        options=tuple(map(str, dns.get("options") or ())),
    )


class CniNetworks:
    """Owned by the node's networks."""

    def __init__(self, directory: Path, *, config_dir: Path, path: str, everywhere: bool = True) -> None:
        """`path`: directories of plugins, separated by colons. `everywhere`: as for the bridge."""
        self._everywhere = everywhere
        self._directory = directory
        self._config_dir = config_dir
        self._path = path
        self._chains: dict[str, Chain] = {}
        self._leases: dict[str, CniLease] = {}

    def open(self) -> None:
        """Read the configuration, and the leases of earlier agents."""
        for path in sorted(self._directory.glob(f"*/{_LEASE}")):
            with suppress(msgspec.MsgspecError):
                lease = msgspec.json.decode(path.read_bytes(), type=CniLease)
                self._leases[lease.alloc_id] = lease
        if os.geteuid() == 0 and self._config_dir.is_dir():
            for path in sorted(self._config_dir.iterdir()):
                if path.suffix in (".conf", ".conflist", ".json"):
                    self._read(path)

    def _read(self, path: Path) -> None:
        try:
            chain = read_chain(read_text(path.read_bytes()))
            for plugin in chain.plugins:
                self._program(plugin)
        except (OSError, ValueError, NetworkProblem) as error:
            log.warning("the network of %s is not offered: %s", path, error)
            return
        self._chains.setdefault(chain.name, chain)

    def _program(self, plugin: dict[str, Any]) -> str:
        program = shutil.which(os.path.basename(str(plugin["type"])), path=self._path)
        if program is None:
            raise NetworkProblem(f"there is no plugin {plugin['type']!r} in {self._path} (cni_path)")
        return program

    def advertise(self, node: Node) -> Node:
        """The node's record, with these networks."""
        found = [NodeNetwork(device="", ip="", mode=f"cni/{name}") for name in sorted(self._chains)]
        total = msgspec.structs.replace(node.node_resources, networks=(*node.node_resources.networks, *found))
        return msgspec.structs.replace(node, node_resources=total) if found else node

    def mapped(self, alloc_id: str) -> tuple[PortMapping, ...] | None:
        """None if the allocation has no lease."""
        if (lease := self._leases.get(alloc_id)) is None:
            return None
        places = ((each.get("hostIP", ""), each["hostPort"], each["containerPort"]) for each in lease.ports)
        return (
            tuple(PortMapping(*place) for place in dict.fromkeys(places)) if _maps_ports(lease.chain) else ()
        )

    def planned(self, ports: Iterable[AllocatedPort], name: str) -> tuple[PortMapping, ...]:
        """The mappings of a new allocation in the network of this name."""
        if name in self._chains and _maps_ports(self._chains[name]):
            return mappings(ports, everywhere=self._everywhere)
        return ()

    def attach(
        self, alloc_id: str, ports: Iterable[AllocatedPort], name: str, args: dict[str, str] | None = None
    ) -> AllocNetwork:
        """Make the network of an allocation, unless it is there. `args`: for CNI_ARGS.

        Raises: NetworkProblem, OSError."""
        lease = self._leases.get(alloc_id)
        namespace = self._namespace(alloc_id)
        if lease is None or lease.result is None or not is_namespace(namespace):
            if lease is not None:
                self._disconnect(lease)
            elif name not in self._chains:
                raise NetworkProblem(f"this node has no network cni/{name}")
            chain = lease.chain if lease is not None else self._chains[name]
            mapped = tuple(_mapped(ports, everywhere=self._everywhere))
            lease = CniLease(alloc_id=alloc_id, chain=chain, ports=mapped, args=args or {})
            self._store(lease)
            namespace.unlink(missing_ok=True)
            programs.ip([f"netns add {namespace.name}"])
            programs.ip(["link set dev lo up"], namespace=namespace.name)
            kernel.in_namespaces([(namespace, kernel.allow_as_docker)])
            result: dict[str, Any] = {}
            for plugin in chain.plugins:
                result = json.loads(self._ask("ADD", lease, plugin, result) or "{}") or result
            lease = msgspec.structs.replace(lease, result=result)
            self._store(lease)
        return AllocNetwork(
            address=address_in(lease.result or {}),
            address_ipv6=address_in(lease.result or {}, ipv6=True),
            dns=dns_in(lease.result or {}),
            router=router_in(lease.result or {}),
            namespace=str(namespace),
            directory=str(self._directory / alloc_id),
        )

    def detach(self, alloc_id: str) -> None:
        """Remove the network of an allocation. Raises: NetworkProblem, OSError."""
        lease = self._leases.get(alloc_id)
        if lease is not None:
            self._disconnect(lease)
            shutil.rmtree(self._directory / alloc_id)
            del self._leases[alloc_id]

    def _disconnect(self, lease: CniLease) -> None:
        failed = []
        for plugin in reversed(lease.chain.plugins):
            try:
                self._ask("DEL", lease, plugin, lease.result)
            except NetworkProblem as problem:
                log.warning("network of allocation %s: %s; retrying the plugin", lease.alloc_id, problem)
                failed.append(plugin)
        namespace = self._namespace(lease.alloc_id)
        if is_namespace(namespace):
            programs.ip([f"netns delete {namespace.name}"])
        namespace.unlink(missing_ok=True)
        # a plugin may fail for ever on rules that another program has flushed. Without a namespace it only gives back
        # what it keeps elsewhere, such as the address
        for plugin in failed:
            self._ask("DEL", lease, plugin, lease.result)

    def _ask(
        self, command: str, lease: CniLease, plugin: dict[str, Any], previous: dict[str, Any] | None
    ) -> str:
        namespace = self._namespace(lease.alloc_id)
        args = {**lease.args, "IgnoreUnknown": "true", "NOMAD_ALLOC_ID": lease.alloc_id}
        facts = {
            "CNI_COMMAND": command,
            "CNI_CONTAINERID": lease.alloc_id,
            # after a reboot there is none, and plugins remove what they keep elsewhere
            "CNI_NETNS": str(namespace) if is_namespace(namespace) else "",
            "CNI_IFNAME": INSIDE,
            "CNI_PATH": self._path,
            "CNI_ARGS": ";".join(f"{key}={value}" for key, value in args.items()),
        }
        return programs.run(self._program(plugin), text=request_for(lease, plugin, previous), more=facts)

    def _store(self, lease: CniLease) -> None:
        directory = self._directory / lease.alloc_id
        private_directory(directory)
        # plugins keep their addresses on disk, and must be told to free them after a power loss
        replace_private_file(directory / _LEASE, msgspec.json.encode(lease), sync=True)
        self._leases[lease.alloc_id] = lease

    def _namespace(self, alloc_id: str) -> Path:
        return NAMESPACES / f"cni-{alloc_id}"

    def keep_only(self, alloc_ids: Collection[str]) -> None:
        """Remove the networks of all other allocations."""
        for alloc_id in set(self._leases) - set(alloc_ids):
            try:
                self.detach(alloc_id)
            except (NetworkProblem, OSError) as error:
                log.error("network of allocation %s: %s", alloc_id, error)


def _maps_ports(chain: Chain) -> bool:
    return any((plugin.get("capabilities") or {}).get("portMappings") for plugin in chain.plugins)


def _mapped(ports: Iterable[AllocatedPort], *, everywhere: bool) -> Iterator[dict[str, Any]]:
    for each in mappings(ports, everywhere=everywhere):
        at = {"hostIP": each.host_ip} if each.host_ip else {}
        for protocol in ("tcp", "udp"):
            yield {"hostPort": each.port, "containerPort": each.to, "protocol": protocol, **at}
