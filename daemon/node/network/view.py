"""What a task gets to see of its allocation's network: the namespace, a hostname, and files for /etc. Blocking."""

import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from daemon.model.alloc import Allocation, NetworkStatus
from daemon.model.resources import DNSConfig, Network
from daemon.node.env.interpolate import Interpolator
from daemon.node.network.etc import hosts_file, inherited, is_out_of_reach, read_resolver, resolver_file
from daemon.node.network.networks import AllocNetwork
from daemon.node.network.plan import INSIDE, PRIVATE_INSIDE
from plugins.driver import DriverError, Mount, TaskNetwork
from plugins.folder import Folder

_HOSTNAME = re.compile(
    r"(?=.{1,64}\Z)[A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?(\.[A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?)*\Z"
)
_RESOLVER = Path("/etc/resolv.conf")
_RESOLVER_MAX = 1 << 16
#: the name servers behind a local one (systemd-resolved), which tasks cannot reach from another network.
_BEHIND = Path("/run/systemd/resolve/resolv.conf")


class NameServers(msgspec.Struct, frozen=True):
    """The addresses at whose port 53 the agent answers tasks that are not in a network of their allocation."""

    #: for those in the host's network; "": none.
    host: str = ""
    #: driver -> the address for containers in its engine's networks.
    engines: dict[str, str] = {}


def name_servers(first: str, *, on_host: bool) -> tuple[str, ...]:
    """This name server of the agent, and then those of the host, which answer while the agent is away; () for ""."""
    if not first:
        return ()
    others = _resolver().servers if on_host else inherited(_resolver(), "").servers
    return tuple(dict.fromkeys((first, *others)))


def with_address(alloc: Allocation, network: AllocNetwork | None) -> Allocation:
    """The allocation with the address of its network, if it has one."""
    if network is None:
        return alloc
    interface = PRIVATE_INSIDE if network.bridge_address else INSIDE
    status = NetworkStatus(
        interface_name=interface, address=network.address, address_ipv6=network.address_ipv6
    )
    return msgspec.structs.replace(alloc, network_status=status)


def task_network(
    network: AllocNetwork | None, wanted: Network, task: str, config: Mapping[str, Any], texts: Interpolator
) -> TaskNetwork:
    """Write the task's files. `config`: its driver's block. Raises: DriverError, OSError."""
    if network is None:
        # the task must never start in the host's network instead
        raise DriverError(
            "the network of the allocation does not exist; see the agent's log", recoverable=True
        )
    directory = Path(network.directory)
    hostname = texts.text(wanted.hostname) or _default_hostname(directory.name)
    if not _HOSTNAME.match(hostname):
        raise DriverError(f'hostname "{hostname}" is not valid: letters, digits, dashes and dots, 64 at most')
    extra = config.get("extra_hosts")
    extra = [str(each) for each in extra] if isinstance(extra, list) else []
    try:
        hosts = hosts_file(network.address, hostname, extra, network.gateway)
    except ValueError as error:
        raise DriverError(str(error)) from None
    files = {"hosts": hosts, "resolv.conf": _resolver_text(network, wanted, texts)}
    for name, text in files.items():
        file = directory / f"{task}.{name}"
        file.write_text(text)
        file.chmod(0o644)
    return TaskNetwork(
        namespace=network.namespace,
        hostname=hostname,
        hosts_file=str(directory / f"{task}.hosts"),
        resolver_file=str(directory / f"{task}.resolv.conf"),
    )


def _default_hostname(alloc_id: str) -> str:
    """Resolvers take a name that has only digits for an IPv4 address, so such a name gets the id's next part too."""
    short_id = alloc_id[:8]
    return alloc_id[:13] if short_id.isdecimal() else short_id


def _resolver_text(network: AllocNetwork, wanted: Network, texts: Interpolator) -> str:
    own, usual = _filled(wanted.dns or DNSConfig(), texts), inherited(_resolver(), network.name_server)
    if network.is_only_name_server:
        # musl asks all servers at once, and takes the first denial
        usual = msgspec.structs.replace(usual, servers=(network.name_server,))
    if wanted.aliases or wanted.segments:
        # as in Docker: a search domain must not get the chance to answer for `db`
        usual = msgspec.structs.replace(usual, options=(*usual.options, "ndots:0"))
        if own.options and not any(option.startswith("ndots:") for option in own.options):
            own = msgspec.structs.replace(own, options=(*own.options, "ndots:0"))
    return resolver_file(own, network.dns, usual)


def refresh_name_servers(network: AllocNetwork, wanted: Network, texts: Interpolator) -> None:
    """For running tasks, after a start of the agent: it may have begun or ceased to be their only name server."""
    if "${" in repr(wanted.dns):
        return  # only each task knows these values
    text = _resolver_text(network, wanted, texts)
    for path in Path(network.directory).glob("*.resolv.conf"):
        # in place, because the task has mounted this very file
        with suppress(OSError), path.open("r+", errors="replace") as file:
            listed = read_resolver(file.read(_RESOLVER_MAX)).servers
            # any other is the task's own, such as that of a VPN client
            if listed[:1] == (network.gateway,) and listed != read_resolver(text).servers:
                file.seek(0)
                file.write(text)
                file.truncate()


def resolver_mount(
    dns: DNSConfig, task_dir: Path, texts: Interpolator, servers: tuple[str, ...] = ()
) -> Mount:
    """Write /etc/resolv.conf for a task whose group has no network of its own. Raises: OSError.

    `servers`: for a group that names none; (): those of the host.
    """
    usual = _resolver()
    if servers:
        usual = msgspec.structs.replace(inherited(usual, servers[0]), servers=servers)
    with Folder.at(task_dir.parent) as root, root.reach((task_dir.name, "private")) as private:
        private.write(_RESOLVER.name, resolver_file(_filled(dns, texts), usual).encode())
    return Mount(
        host_path=str(task_dir / "private" / _RESOLVER.name), task_path=str(_RESOLVER), read_only=True
    )


def _filled(dns: DNSConfig, texts: Interpolator) -> DNSConfig:
    return DNSConfig(
        servers=tuple(map(texts.text, dns.servers)),
        searches=tuple(map(texts.text, dns.searches)),
        options=tuple(map(texts.text, dns.options)),
    )


def _resolver() -> DNSConfig:
    """The host's settings, with the name servers behind a local one if these are known."""
    found = read_resolver(_RESOLVER.read_text(errors="replace") if _RESOLVER.exists() else "")
    if is_out_of_reach(found) and _BEHIND.exists():
        return read_resolver(_BEHIND.read_text(errors="replace"))
    return found
