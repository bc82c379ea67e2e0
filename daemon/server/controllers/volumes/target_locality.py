"""Whether a backup target is on one of the cluster's own machines, and would be lost with it."""

from collections.abc import Iterator

from daemon.aio.threads import in_thread
from daemon.config.interfaces import machine_interfaces
from daemon.model.networking.addresses import is_loopback
from daemon.model.node import PUBLIC_ADDRESSES
from daemon.model.storage.backup import BackupTarget, lost_with_machine, lost_with_server
from daemon.rpc.discovery import resolve_host
from daemon.server.config import ServerConfig
from daemon.state.members import members_of
from daemon.state.state import State
lazy from daemon.restic import directory


async def unmeant_locality(target: BackupTarget, config: ServerConfig, state: State) -> str:
    """Why a target would be lost with a machine of the cluster, although nobody has accepted that; or ""."""
    if target.local or config.dev or config.data_dir is None:
        return ""
    if target.directory:
        is_local = await in_thread(directory.dies_with_machine, target.directory)
        return lost_with_server(target, config.name) if is_local else ""
    if target.host and (machine := await _machine_at(target.host, config.name, state)):
        return lost_with_machine(target, machine)
    return ""


async def _machine_at(host: str, own_name: str, state: State) -> str:
    """The name of the server or node to which a host name or address leads from this server; "": none."""
    addresses = set(await resolve_host(host))
    own = {"0.0.0.0", "::", *(interface.address for interface in await in_thread(machine_interfaces))}
    if addresses & own or any(map(is_loopback, addresses)):
        return own_name
    return next((name for name, address in _addresses(state) if address in {host, *addresses}), "")


def _addresses(state: State) -> Iterator[tuple[str, str]]:
    """The name of a machine with each address that is known of it."""
    yield from ((member.name, member.address) for member in members_of(state))
    for node in state.nodes():
        for key in ("unique.network.ip-address", PUBLIC_ADDRESSES):
            yield from ((node.name, address) for address in node.attributes.get(key, "").split(","))
        for network in node.node_resources.host_networks.values():
            yield from ((node.name, address) for address in network.addresses)
