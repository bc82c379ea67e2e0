"""`encamp cluster set-address`: follows the new address of a server, in the configuration and in the contexts."""

import os
import re
from collections.abc import Mapping
from pathlib import Path

import click

from daemon.agent.advertise import is_missing
from daemon.cli.cluster import configure
from daemon.cli.cluster.machine import Machine, folder_option
from daemon.cli.connection import contexts
from daemon.cli.connection.settings import contexts_path
from daemon.cli.framework import command, current_console, option
from daemon.cli.terminal.console import Console
from daemon.config.interfaces import machine_interfaces
from daemon.config.settings import AgentConfig
from daemon.model.errors import Conflict, EncampError, InvalidInput
from daemon.model.networking.addresses import is_public, parse_ip
from daemon.rpc.address import parse_address
from plugins.fingerprint.network import ordered
from plugins.private import replace_private_file


@command(
    "set-address",
    example="sudo encamp cluster set-address\nsudo encamp cluster set-address -old 10.0.0.1 10.0.0.7",
)
@click.argument("address", default="", metavar="[IP]")
@option(
    "-old",
    default="",
    metavar="IP",
    help="The address to replace. Default: this server's, or a node's only server.",
)
@folder_option
def set_address(address: str, old: str, folder: Path | None) -> None:
    """Replace a server's address in this machine's configuration and in your contexts, and restart the agent.

    On the server, IP is its new address or interface. The default is the interface of its tasks. The other machines
    learn the address by themselves, unless they reach no other server: then run this on them too, with the new IP.
    """
    console = current_console()
    machine = Machine(folder)
    with machine.locked():
        config = machine.config()
        old = old or _default_old(config)
        is_this_server = config.server.enabled and old == config.listens_on("rpc")
        new = _own_address(config, address) if is_this_server else address
        _check(old, new)
        if new == old:
            console.lines(
                [f"The address is {new} already; nothing was changed.", *machine.agent_hint(config)]
            )
            return
        changed = _rewrite(machine, old, new)
        tasks_bind_one_address = (
            config.client.enabled and not config.client.bind_wildcard_default_host_network
        )
        if is_this_server and tasks_bind_one_address:
            _update_task_address(console, machine, config, old, new)
        machine.restart(machine.config())
    console.line(f"Replaced {old} by {new} in {', '.join(map(str, changed))}, and restarted the agent.")
    for name in _update_contexts(old, new):
        console.line(f'The context "{name}" uses the new address.')
    if is_this_server:
        console.line(
            "On each machine that reaches no other server, run this before it counts as down, in about 40 s:"
        )
        console.line(f"    sudo encamp cluster set-address -old {old} {new}")


def _update_task_address(console: Console, machine: Machine, config: AgentConfig, old: str, new: str) -> None:
    """Make new tasks bind their ports to the server's new address.

    Tasks use the first address of `network_interface`. If that is not the new address, the setting is
    replaced by `network_address`.
    """
    name = config.client.network_interface
    addresses = ordered([interface.address for interface in machine_interfaces() if interface.name == name])
    is_first_address = addresses[:1] == [new]
    if not config.client.network_address and not is_first_address and machine.config_file.exists():
        text = machine.config_file.read_bytes().decode("latin-1")
        changed = re.sub(
            rf'network_interface( *)= "{re.escape(name)}"', rf'network_address  \1= "{new}"', text
        )
        _write({machine.config_file: changed})
        if changed == text:
            console.warn(f'the ports of tasks do not follow; set client.network_address = "{new}" for that')
    if is_public(new) and not is_public(old):
        console.warn(
            f"new ports here will be at the public address {new}; `encamp help hosts` says who reaches them"
        )
    if not is_missing(old):
        console.warn(
            f"running allocations keep their ports at {old}, until `encamp job restart -reschedule JOB`"
        )


def _default_old(config: AgentConfig) -> str:
    if config.server.enabled:
        return config.listens_on("rpc")
    if len(config.client.servers) != 1:
        known = ", ".join(config.client.servers)
        raise InvalidInput(f"say with -old which of this node's servers has a new address: {known}")
    return parse_address(config.client.servers[0]).host


def _own_address(config: AgentConfig, wanted: str) -> str:
    """This server's new address. It becomes a public one only if the user names it. Raises: InvalidInput."""
    old = config.listens_on("rpc")
    if not wanted and not is_missing(old):
        return old
    new = configure.own_interface(wanted or config.client.network_interface).address
    before, after = parse_ip(old), parse_ip(new)
    turns_public = before and after and after.is_global and not before.is_global
    if turns_public and not wanted:
        raise InvalidInput(
            f"{old} was a private address, and {new} is a public one; name the address that you want"
        )
    return new


def _check(old: str, new: str) -> None:
    before, after = parse_ip(old), parse_ip(new)
    if before is not None and before.is_unspecified:
        raise InvalidInput(
            "this server listens at all addresses; restart it, or name the one that it advertises with -old"
        )
    if before is None or after is None or before.version != after.version:
        raise InvalidInput(
            f"expected a server's old and new IP address, of the same version, and got {old!r} and {new!r}. "
            "A node follows a change of its own address without this command"
        )


def with_address(text: str, old: str, new: str) -> str:
    """Replace an address wherever it stands alone or before a port, but not in a range or a longer address. Pure."""
    address_char = r"[\w.:-]" if ":" in old else r"[\w.-]"
    return re.sub(rf"(?<!{address_char}){re.escape(old)}(?!{address_char}|/\d)", new, text)


def _rewrite(machine: Machine, old: str, new: str) -> list[Path]:
    """Replace the address in the configuration, and return the changed files. All files change, or none."""
    paths = (
        path.resolve() for path in sorted(machine.config_dir.iterdir()) if path.suffix in (".hcl", ".json")
    )
    # this encoding keeps every other byte as it is
    texts = {path: path.read_bytes().decode("latin-1") for path in paths}
    before = {path: text for path, text in texts.items() if with_address(text, old, new) != text}
    if not before:
        raise Conflict(f"no file in {machine.config_dir} has the address {old}; nothing was changed")
    try:
        _write({path: with_address(text, old, new) for path, text in before.items()})
        machine.config()
    except EncampError, OSError:
        _write(before)
        raise
    return list(before)


def _write(texts: Mapping[Path, str]) -> None:
    for path, text in texts.items():
        before = path.stat()
        replace_private_file(path, text.encode("latin-1"), sync=True)
        os.chown(path, before.st_uid, before.st_gid)
        path.chmod(before.st_mode)


def _update_contexts(old: str, new: str) -> list[str]:
    """Replace the address in the user's contexts. Returns the names of those that have changed."""
    path = contexts_path(os.environ)
    known = contexts.read(path).contexts
    names = [
        name
        for name, context in known.items()
        if any(with_address(each, old, new) != each for each in context.addresses)
    ]
    if names:
        with contexts.editing(path) as stored:
            for name in names:
                context = stored.get(name)
                context.address = with_address(context.address, old, new)
                context.servers = [with_address(each, old, new) for each in context.servers]
    return names
