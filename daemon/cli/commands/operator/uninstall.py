"""`encamp uninstall`: leaves no process, unit, mount, link or rule of encamp on this machine."""

import os
import shutil
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import click

from daemon.agent.roles import node_config
from daemon.api import catalog as api
from daemon.cli.cluster.joiner import Joiner
from daemon.cli.cluster.machine import Machine
from daemon.cli.commands.operator import install_service
from daemon.cli.connection.session import Session
from daemon.cli.connection.settings import contexts_path
from daemon.cli.framework import command, current_console, option
from daemon.cli.installer import command_links
from daemon.cli.terminal.confirm import confirm_plan
from daemon.cli.terminal.console import Console
from daemon.config.settings import AgentConfig
from daemon.model.errors import Conflict, EncampError
from daemon.model.security.join_token import JoinTicket
from daemon.node.identity import load_identity
from daemon.node.network.programs import NAMESPACES
from daemon.rpc.address import default_socket
from daemon.rpc.keys import read_keys
from daemon.rpc.local_agents import answers, live_sockets
from plugins import memory_files, mounts
from plugins.cgroups.detect import SLICE
from plugins.folder import Folder
lazy from daemon.node.teardown import tear_down

_POLL_S = 0.5
_KEY_FILES = ("cluster.key", "node.key", "operator.key")
#: the folders of a data_dir in which the agent mounts something.
_WITH_OWN_MOUNTS = ("alloc", "drivers", "csi", "client")


@command("uninstall", example="sudo encamp uninstall\nsudo encamp uninstall -purge -keep-program")
@option(
    "-purge", is_flag=True, help="Also delete the configuration, the keys and the data_dir, with its volumes."
)
@option("-keep-program", is_flag=True, help="Keep the command, for example to join again.")
@option(
    "-force", is_flag=True, help="Go on although the machine may still be a part of a cluster with others."
)
@option("-yes", is_flag=True, help="Do not ask for confirmation.")
@option("-dry-run", is_flag=True, help="Show the plan, and change nothing.")
@option(
    "-dir",
    "folder",
    type=click.Path(exists=True, path_type=Path),
    metavar="DIR",
    help="For a machine that was set up with -dir. The program stays.",
)
def uninstall(
    purge: bool,
    keep_program: bool,
    force: bool,
    yes: bool,
    dry_run: bool,
    folder: Path | None,
) -> None:
    """Stop the agent and all its tasks, and remove its services, networks, mounts and program from this machine.

    Data and keys stay, unless you add -purge. In a cluster of several machines, run `encamp cluster remove` first.
    """
    console, machine = current_console(), Machine(folder)
    is_configured = any(file.suffix in (".hcl", ".json") for file in machine.config_dir.glob("*"))
    config = machine.config() if is_configured else None
    data_dir = Path(config.data_dir) if config else machine.data_dir
    kept = [path for path in (data_dir, machine.config_dir) if path.exists()]
    program = None if folder or keep_program else _installation()
    if config is None and folder is None and (sockets := live_sockets(default_socket(os.environ))):
        raise Conflict(
            f"{machine.config_dir} has no configuration, but an agent runs at {sockets[0]}; add -dir"
        )
    was_removed = config is not None and not force and _require_unneeded(machine, config, console)
    if purge and data_dir.exists():
        _require_only_ours(data_dir)
        _require_no_disks(data_dir)
    outside = _data_outside(config) if config else {}
    steps = _steps(kept, outside, program, purge=purge)
    if not confirm_plan(console, "Uninstalling", steps, yes=yes, dry_run=dry_run):
        return
    if config is not None:
        machine.mark_uninstalled(was_removed=was_removed)
    _stop(machine, config or AgentConfig(data_dir=str(data_dir)), console, is_service=folder is None)
    if folder is None:
        install_service.remove_units(console)
        _remove_shared_leftovers()
    if purge:
        if data_dir.exists():
            _delete_data(data_dir)
        _delete_configuration(machine, console)
        if folder is None:
            Path("/etc/default/encamp").unlink(missing_ok=True)
    elif kept:
        console.line(f"The data and the keys stay in {' and '.join(map(str, kept))}.")
    if purge:
        for setting, path in outside.items():
            console.line(
                f"The {setting} {path} stays with its data, because it is outside the data_dir; "
                "delete encamp's files in it before this machine is reused."
            )
    if purge and Path(saved := contexts_path(os.environ)).exists():
        console.line(f"Your contexts stay in {saved}, with their tokens.")
    if program is not None:
        _remove_program(program)
    elif folder is None:
        console.line(f"The program stays in {sys.prefix}.")
    # a power loss must not bring back the units or the keys
    os.sync()
    console.line("Nothing of encamp runs here any more.")


def _data_outside(config: AgentConfig) -> dict[str, Path]:
    """The node's directories that a setting or a link has put outside the data_dir, by their setting.

    They are never deleted, because they may have the files of other programs or machines too.
    """
    data_dir = Path(config.data_dir).resolve()
    node = node_config(config, data_dir)
    folders = {
        "host_volumes_dir": node.volumes_path.resolve(),
        "alloc_dir": node.alloc_path.resolve(),
        "state_dir": node.state_path.resolve(),
    }
    return {
        setting: path
        for setting, path in folders.items()
        if path.exists() and not path.is_relative_to(data_dir)
    }


def _steps(kept: list[Path], outside: dict[str, Path], program: Path | None, *, purge: bool) -> Iterator[str]:
    yield "stop the agent, all its tasks and its routes"
    yield "remove its services, containers, networks, firewall rules and mounts"
    for path in kept:
        yield f"DELETE {path}, with all keys and volumes in it" if purge else f"keep {path}"
    for setting, path in outside.items():
        yield f"keep the {setting} {path}, with all data in it"
    if program is not None:
        yield f"delete the program and its plugins in {program}"


def _require_unneeded(machine: Machine, config: AgentConfig, console: Console) -> bool:
    """Returns whether its cluster has removed this server. Raises: Conflict."""
    if machine.uninstalled_mark.exists() and not answers(machine.socket(config)):
        return machine.was_removed
    try:
        with machine.session(config, console) as session:
            is_former_server = config.server.enabled and not _is_member(session, config)
            if is_former_server:
                is_needed = config.client.enabled and not _was_own_node_removed(session)
            else:
                is_needed = _has_others(session, config)
    except EncampError as error:
        if not config.server.enabled and _was_node_removed(config, error):
            return False
        raise Conflict(
            f"cannot tell whether a cluster still needs this machine: {error}\n"
            "Start its agent, and try again. If the machine was removed, or its cluster is gone, add -force"
        ) from None
    if is_needed:
        raise Conflict(
            f"this machine is still a part of a cluster, which may need its vote, its tasks or its data. Run "
            f"`encamp cluster remove {config.name}` on a server first; to end the whole cluster, add -force"
        )
    return is_former_server


def _is_member(session: Session, config: AgentConfig) -> bool:
    """Raises: EncampError."""
    try:
        servers = session.call(api.SERVER_MEMBERS, allow_stale=False).servers
    except EncampError as error:
        if error.details.get("removed"):
            return False
        raise
    return any(server.name == config.name for server in servers)


def _was_own_node_removed(session: Session) -> bool:
    """The autopilot and `remove-peer` remove only the server of a machine. Raises: EncampError."""
    return session.call(api.NODE_WAS_REMOVED, key="", node_id=session.own_node_id()).was_removed


def _has_others(session: Session, config: AgentConfig) -> bool:
    """Whether it belongs to a cluster with other machines. One that is down may be rebooting. Raises: EncampError."""
    own_id = session.own_node_id()
    if not config.server.enabled:
        session.call(api.NODE_GET, id=own_id)
        return True
    servers = session.call(api.SERVER_MEMBERS, allow_stale=False).servers
    nodes = session.nodes()
    return len(servers) > 1 or any(node.id != own_id for node in nodes)


def _was_node_removed(config: AgentConfig, refusal: EncampError) -> bool:
    """Unless the agent knows it, ask with a new key. The servers also refuse a key that was only revoked."""
    if refusal.details.get("is_removed"):
        return True
    state = node_config(config, Path(config.data_dir)).state_path
    if not state.exists():
        return False
    with suppress(EncampError, OSError):
        server_keys = tuple(read_keys(Path(config.key_file)).server)
        joiner = Joiner(JoinTicket("node", config.client.servers, server_keys, b""))
        identity = load_identity(state)
        response = joiner.call(
            api.NODE_WAS_REMOVED, key=joiner.public, node_id=identity.node_id, node_secret=identity.secret_id
        )
        return response.was_removed
    return False


def _stop(machine: Machine, config: AgentConfig, console: Console, *, is_service: bool) -> None:
    """Raises: Conflict."""
    console.progress(["Stopping the tasks and the agent ..."])
    # a running agent knows the order of the tasks, and their signals
    with suppress(EncampError), machine.session(config, console) as session:
        while not session.call(api.AGENT_SUSPEND).is_over:
            time.sleep(_POLL_S)
    if is_service:
        install_service.disable_agent()
    else:
        machine.stop(config)
    if answers(machine.socket(config)):
        raise Conflict(f"an agent still runs with {config.data_dir}; stop it, and run this command again")
    if failures := list(tear_down(node_config(config, Path(config.data_dir)))):
        lines = ["the agent is stopped, but these are left; run this command again:", *failures]
        raise Conflict("\n  - ".join(lines))


def _require_only_ours(data_dir: Path) -> None:
    """A data_dir such as /srv may have other files too. Raises: Conflict."""
    if "encamp" not in data_dir.name and not data_dir.with_name("config").joinpath("encamp.hcl").exists():
        raise Conflict(
            f"{data_dir} may have files of other programs; leave out -purge, and delete it yourself"
        )


def _require_no_disks(path: Path, *, besides_tasks: bool = True) -> None:
    """The path itself may be a disk, or a link to one. Raises: Conflict."""
    real = path.resolve()
    for mount in mounts.mounts_below(real):
        parts = mount.relative_to(real).parts
        is_of_task = len(parts) > 1 and parts[0] in _WITH_OWN_MOUNTS
        if parts and not (besides_tasks and is_of_task):
            raise Conflict(
                f"{path} was not deleted, because a disk is mounted at {mount}; unmount it, and try again"
            )


def _remove_shared_leftovers() -> None:
    """Other programs may use these too, so only empty ones go."""
    for hierarchy in Path("/sys/fs/cgroup").glob("*/"):
        for folder, _, _ in os.walk(hierarchy / SLICE, topdown=False):
            with suppress(OSError):
                os.rmdir(folder)
    for place in memory_files.places():
        with suppress(OSError):
            os.rmdir(Path(place, "encamp-0"))
    with suppress(OSError):
        if not any(NAMESPACES.iterdir()):
            mounts.unmount_below(NAMESPACES)
            NAMESPACES.rmdir()


def _delete_configuration(machine: Machine, console: Console) -> None:
    """The folder may have had other files before the setup."""
    for file in machine.config_dir.glob("*"):
        if file.suffix in (".hcl", ".json") or file.name in _KEY_FILES:
            file.unlink()
    machine.finish()
    machine.uninstalled_mark.unlink(missing_ok=True)
    if others := sorted(file.name for file in machine.config_dir.glob("*")):
        console.warn(
            f"encamp has not written these in {machine.config_dir}, so they stay: {', '.join(others)}"
        )
    with suppress(OSError):
        machine.config_dir.rmdir()


def _delete_data(path: Path) -> None:
    """Raises: Conflict."""
    _require_no_disks(path, besides_tasks=False)
    with Folder.at(path.resolve()) as folder:
        for name in set(folder.names()) - {"lost+found"}:
            folder.remove(name)
    with suppress(OSError):
        path.rmdir()


def _installation() -> Path | None:
    """The prefix of the self-contained file; None for a Python environment, which may have other uses."""
    home = Path(sys.prefix).resolve()
    prefix = home.parent.parent
    return prefix if home.parent.name == "versions" and (prefix / "current").is_symlink() else None


def _remove_program(prefix: Path) -> None:
    for path in (command_links.USUAL, command_links.FOR_SUDO):
        if path.is_symlink() and path.resolve().is_relative_to(prefix):
            path.unlink()
    for link in [each for each in prefix.iterdir() if each.is_symlink()]:
        if link.resolve().is_relative_to(prefix / "versions"):
            link.unlink()
    for entry in (prefix / "versions").iterdir():
        if entry.name.startswith(".") and (entry.is_symlink() or entry.is_file()):
            entry.unlink()
        elif entry.name.startswith(".") or (entry / "release.json").exists():
            shutil.rmtree(entry)
    with suppress(OSError):
        os.rmdir(prefix / "versions")
        os.rmdir(prefix)
