"""`encamp uninstall`: leaves no process, unit, mount, link or rule of encamp on this machine."""

from __future__ import annotations

import os
import shutil
import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import click

from daemon.agent.roles import node_config
from daemon.agent.socket_claim import WellKnownName
from daemon.api import catalog as api
from daemon.cli import connect
from daemon.cli.cluster.machine import Machine
from daemon.cli.commands import install_service
from daemon.cli.confirm import confirm_plan
from daemon.cli.console import Console
from daemon.cli.framework import command, option, settings_of
from daemon.cli.session import Session
from daemon.cli.settings import Settings, contexts_path
from daemon.config.settings import AgentConfig
from daemon.model.errors import Conflict, EncampError, NotFound
from daemon.model.server import REMOVED
from daemon.rpc.local_agents import answers, live_sockets
from plugins import mounts
from plugins.folder import Folder

_COMMAND = Path("/usr/local/bin/encamp")
_POLL_S = 0.5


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
@click.pass_context
def uninstall(
    ctx: click.Context,
    /,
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
    console, machine = Console(settings_of(ctx).color), Machine(folder)
    is_configured = any(file.suffix in (".hcl", ".json") for file in machine.config_dir.glob("*"))
    config = machine.config() if is_configured else None
    data_dir = Path(config.data_dir) if config else machine.data_dir
    kept = [path for path in (data_dir, machine.config_dir) if path.exists()]
    program = None if folder or keep_program else _installation()
    if config is None and folder is None and (sockets := live_sockets(WellKnownName(Path()).path)):
        raise Conflict(
            f"{machine.config_dir} has no configuration, but an agent runs at {sockets[0]}; add -dir"
        )
    if config is not None and not force:
        _require_removed(machine, config, console)
    if purge and data_dir.exists():
        _require_only_ours(data_dir)
    if not confirm_plan(
        console, "Uninstalling", _steps(kept, program, purge=purge), yes=yes, dry_run=dry_run
    ):
        return
    if config is not None:
        machine.uninstalled_mark.touch()
    _stop(machine, config or AgentConfig(data_dir=str(data_dir)), console, is_service=folder is None)
    if folder is None:
        install_service.remove_units(console)
    if purge:
        for path in kept:
            _delete(path)
        if folder is None:
            Path("/etc/default/encamp").unlink(missing_ok=True)
    elif kept:
        console.line(f"The data and the keys stay in {' and '.join(map(str, kept))}.")
    if purge and config is not None and (state := node_config(config, data_dir).state_path).exists():
        console.warn(f"the state_dir {state} stays; delete it before this machine joins a cluster again")
    if purge and Path(saved := contexts_path(os.environ)).exists():
        console.line(f"Your contexts stay in {saved}, with their tokens.")
    if program is not None:
        _remove_program(program)
    elif folder is None:
        console.line(f"The program stays in {sys.prefix}.")
    console.line("Nothing of encamp runs here any more.")


def _steps(kept: list[Path], program: Path | None, *, purge: bool) -> Iterator[str]:
    yield "stop the agent, all its tasks and its routes"
    yield "remove its services, containers, networks, firewall rules and mounts"
    for path in kept:
        yield f"DELETE {path}, with all keys and volumes in it" if purge else f"keep {path}"
    if program is not None:
        yield f"delete the program and its plugins in {program}"


@contextmanager
def _session(machine: Machine, config: AgentConfig, console: Console) -> Iterator[Session]:
    """Raises: Unavailable."""
    settings = Settings(f"ipc://{machine.socket(config)}")
    with closing(connect.open_to(settings.address, settings)) as connection:
        yield Session(connection, settings, console)


def _require_removed(machine: Machine, config: AgentConfig, console: Console) -> None:
    """Raises: Conflict."""
    if machine.uninstalled_mark.exists() and not answers(machine.socket(config)):
        return
    try:
        with _session(machine, config, console) as session:
            has_others = _has_others(session, config)
    except EncampError as error:
        if REMOVED in error.message or (not config.server.enabled and _is_locked_out(error)):
            return
        raise Conflict(
            f"cannot tell whether a cluster still needs this machine: {error}\n"
            "Start its agent, and try again. If the machine was removed, or its cluster is gone, add -force"
        ) from None
    if has_others:
        raise Conflict(
            f"this machine is still a part of a cluster, which may need its vote, its tasks or its data. Run "
            f"`encamp cluster remove {config.name}` on a server first; to end the whole cluster, add -force"
        )


def _has_others(session: Session, config: AgentConfig) -> bool:
    """Whether it belongs to a cluster with other machines. Raises: EncampError."""
    own_id = session.own_node_id()
    if not config.server.enabled:
        session.call(api.NODE_GET, id=own_id)
        return True
    servers = session.call(api.SERVER_MEMBERS, allow_stale=False).servers
    if all(server.name != config.name for server in servers):
        return False
    nodes = (node for page in session.pages(api.NODE_LIST) for node in page.nodes)
    return len(servers) > 1 or any(node.id != own_id and node.status != "down" for node in nodes)


def _is_locked_out(error: EncampError) -> bool:
    return isinstance(error, NotFound) or "was revoked" in error.message


def _stop(machine: Machine, config: AgentConfig, console: Console, *, is_service: bool) -> None:
    """Raises: Conflict."""
    from daemon.node.teardown import tear_down

    console.progress(["Stopping the tasks and the agent ..."])
    # a running agent knows the order of the tasks, and their signals
    with suppress(EncampError), _session(machine, config, console) as session:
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


def _delete(path: Path) -> None:
    """The path itself may be a disk, or a link to one. Raises: Conflict."""
    real = path.resolve()
    if disks := [each for each in mounts.mounts_below(real) if each != real]:
        raise Conflict(
            f"{path} was not deleted, because a disk is mounted at {disks[0]}; unmount it, and try again"
        )
    with Folder.at(real) as folder:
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
    if _COMMAND.is_symlink() and _COMMAND.resolve().is_relative_to(prefix):
        _COMMAND.unlink()
    for link in [each for each in prefix.iterdir() if each.is_symlink()]:
        if link.resolve().is_relative_to(prefix / "versions"):
            link.unlink()
    shutil.rmtree(prefix / "versions")
    with suppress(OSError):
        os.rmdir(prefix)
