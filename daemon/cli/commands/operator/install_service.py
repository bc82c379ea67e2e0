"""`encamp operator install-service`: the agent as a service of systemd.

Theory: the files are templates in `daemon/systemd`. Units are overwritten at each call, because people change them with
drop-ins (`systemctl edit encamp`); a unit that encamp has not written is left alone. The configuration is written once.
"""

import os
import shutil
import stat
import subprocess
import sys
from contextlib import suppress
from importlib.resources import files
from pathlib import Path

import click
import msgspec

from daemon.cli.framework import command, current_console, option
from daemon.cli.terminal.console import Console
from daemon.model.errors import Conflict, EncampError, Unavailable
from plugins.python_command import find_program

#: the first line of each file that may be overwritten.
HEADER = "# Written by `encamp operator install-service`. To change it: systemctl edit {unit}\n"
_MARK = HEADER.partition("`")[2].partition("`")[0]
UNITS = (
    "encamp.service",
    "encamp-leave.service",
    "encamp-tasks.service",
    "encamp.slice",
    "encamp-start.service",
)
#: those that people start and stop; the others belong to the first.
STARTED = UNITS[:2]
#: what ProtectHome and PrivateTmp hide from a server.
_HIDDEN = tuple(map(Path, ("/home", "/root", "/run/user", "/tmp", "/var/tmp")))
_RESOLVED = "etc/systemd/resolved.conf.d/encamp.conf"
CONFIGURATION = ("etc/encamp/encamp.hcl", "etc/default/encamp")


class File(msgspec.Struct, frozen=True):
    """A file to install. `keep`: people edit it, so that it is never overwritten."""

    path: str
    text: str
    keep: bool = False


def plan(role: str, program: str, *, resolved: bool = False) -> list[File]:
    """The files of a role: server, node or both. `program`: path of the encamp command."""
    user = "encamp" if role == "server" else "root"
    kind = "server" if role == "server" else "node"
    units = {"encamp.service": f"encamp-{kind}.service"}
    if kind == "node":
        units |= {name: name for name in UNITS[1:]}
    found = [
        File(
            f"etc/systemd/system/{unit}",
            HEADER.format(unit=unit) + _template(name).replace("@ENCAMP@", program),
        )
        for unit, name in units.items()
    ]
    head = HEADER.partition(" To change")[0] + "\n"
    if kind == "server":
        found.append(File("etc/sysusers.d/encamp.conf", head + _template("encamp.sysusers")))
    found.append(
        File("etc/tmpfiles.d/encamp.conf", head + _template("encamp.tmpfiles").replace("@USER@", user))
    )
    if resolved:
        found.append(File(_RESOLVED, head + _template("resolved.conf")))
    found.append(File("etc/default/encamp", _template("encamp.default"), keep=True))
    found.append(File("etc/encamp/encamp.hcl", _template(f"{role}.hcl"), keep=True))
    return found


def updated_units(program: str) -> dict[Path, str]:
    """This version's units for the installed role, except those that somebody else has written."""
    agent = Path("/etc/systemd/system", UNITS[0])
    if not agent.exists() or _MARK not in agent.read_text():
        return {}
    role = "server" if "\nUser=encamp\n" in agent.read_text() else "node"
    return {
        path: each.text
        for each in plan(role, program)
        if (path := Path("/", each.path)).name in UNITS and (not path.exists() or _MARK in path.read_text())
    }


def _template(name: str) -> str:
    return (files("daemon") / "systemd" / name).read_text()


@command(
    "install-service",
    example="encamp operator install-service -role both -dry-run\nencamp operator install-service -role node",
)
@option("-role", type=click.Choice(["server", "node", "both"]), help="Role of this machine.")
@option("-resolved", is_flag=True, help="Let systemd-resolved ask the agent for .consul names.")
@option("-dry-run", is_flag=True, help="Show the files, and write nothing.")
@option("-remove", is_flag=True, help="Remove the service; configuration and data stay.")
@option(
    "-root",
    type=click.Path(path_type=Path),
    default=Path("/"),
    metavar="DIR",
    help="Write the files under DIR, for building packages.",
)
@click.pass_context
def install(
    ctx: click.Context, /, role: str | None, resolved: bool, dry_run: bool, remove: bool, root: Path
) -> int:
    """Install the agent as a service that systemd starts at boot.

    Writes the units, an environment file and a first configuration in /etc/encamp. Existing configuration is kept. The
    service is neither started nor enabled: the command prints how to do that.
    """
    console = current_console()
    if root == Path("/") and not dry_run and (remove or role) and os.geteuid() != 0:
        raise _Failed(
            "changing the services of this machine needs root: run the command with sudo. -dry-run shows the files"
        )
    if remove:
        return _remove(console, root)
    if role is None:
        raise click.UsageError("specify -role server, -role node or -role both", ctx=ctx)
    if resolved and role == "server":
        raise click.UsageError(
            "-resolved needs -role node or -role both: only nodes resolve .consul names", ctx=ctx
        )
    program = _program()
    found = plan(role, program, resolved=resolved)
    if dry_run:
        for each in found:
            console.lines([f"==> /{each.path}", *each.text.splitlines(), ""])
        return 0
    _check(found, root)
    if role == "server" and root == Path("/"):
        check_reachable(Path(program), Path(sys.executable), Path(__file__))
    for each in found:
        path = root / each.path
        if each.keep and path.exists():
            console.line(f"{path} is kept as it is")
            continue
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("w") as file:
            print(each.text, end="", file=file, flush=True)
            path.chmod(0o644)
            # systemd takes a unit that a power loss has left empty for a masked one
            os.fsync(file)
        console.line(f"{path} is written")
    if role == "server":
        # an earlier role may have had them
        for unit in UNITS[1:]:
            (root / "etc/systemd/system" / unit).unlink(missing_ok=True)
    if root != Path("/"):
        return 0
    if role == "server":
        _run("systemd-sysusers", "encamp.conf")
    _run("systemd-tmpfiles", "--create", "encamp.conf")
    _run("systemctl", "daemon-reload")
    units = " ".join(unit for unit in STARTED if (root / "etc/systemd/system" / unit).exists())
    console.lines(
        [
            "",
            "Edit /etc/encamp/encamp.hcl. Then start the agent:",
            "",
            f"systemctl enable --now {units}",
            *(
                ["systemctl restart systemd-resolved   # it needs consul { serve = true }"]
                if resolved
                else []
            ),
        ]
    )
    return 0


def _program() -> str:
    """The encamp command of this installation."""
    home = Path(sys.prefix)
    if (
        home.parent.name == "versions"
        and (stable := home.parent.with_name("current") / "bin/encamp").exists()
    ):
        # installed from the self-contained file: an upgrade removes this version's directory
        return str(stable)
    found = find_program("encamp")
    if found is None:
        raise Unavailable(
            f"there is no command `encamp` beside {sys.executable}: install encamp as a package"
        )
    return found


def check_reachable(*paths: Path) -> None:
    """Raises Conflict unless a server, which runs as its own user and sees no home directory, can reach the paths."""
    for path in dict.fromkeys(each for given in paths for each in (given, given.resolve())):
        for folder in reversed(path.parents):
            if folder in _HIDDEN or not folder.stat().st_mode & stat.S_IXOTH:
                raise Conflict(
                    f"a server runs as the user encamp, which cannot access {folder}, and so cannot run {path}. "
                    "Install encamp and its Python elsewhere, such as in /opt/encamp (`encamp help install`)"
                )


def _check(found: list[File], root: Path) -> None:
    """Raises Conflict for a file that somebody else has written."""
    foreign = [
        str(root / each.path)
        for each in found
        if not each.keep and (root / each.path).exists() and _MARK not in (root / each.path).read_text()
    ]
    if foreign:
        raise Conflict(
            f"{', '.join(foreign)} was not written by this command, and is not overwritten: move or delete it first"
        )


def _remove(console: Console, root: Path) -> int:
    """Take the units away; the data and the configuration stay."""
    if root == Path("/"):
        for unit in STARTED:
            if subprocess.run(["systemctl", "is-active", "--quiet", unit], check=False).returncode == 0:
                raise Conflict(
                    f"{unit} is active. Stop it first: `systemctl disable --now encamp-leave` moves the tasks to other "
                    "machines, `systemctl disable --now encamp` stops the agent"
                )
        if (root / "etc/systemd/system" / UNITS[2]).exists():
            # it refuses `stop`. Its only process exits cleanly on SIGTERM; the command fails if there is none
            subprocess.run(
                ["systemctl", "kill", "--kill-who=main", UNITS[2]], check=False, capture_output=True
            )
    _delete_files(console, root)
    if root == Path("/"):
        _run("systemctl", "daemon-reload")
    console.line(
        f"Left in place: {', '.join(f'/{each}' for each in CONFIGURATION)}, and the data in /var/lib/encamp"
    )
    console.line("Tasks and routes may still be running; `encamp uninstall` ends them")
    return 0


def _delete_files(console: Console, root: Path) -> None:
    for path in (
        *(root / "etc/systemd/system" / unit for unit in UNITS),
        root / "etc/sysusers.d/encamp.conf",
        root / "etc/tmpfiles.d/encamp.conf",
        root / _RESOLVED,
    ):
        if path.exists() and _MARK in path.read_text():
            path.unlink()
            console.line(f"{path} is removed")


def disable_agent() -> None:
    """Stop it, and keep it from starting at the next boot. No drain begins."""
    for unit in STARTED:
        _try_systemctl("disable", unit)
    for unit in ("encamp-start.service", "encamp.service"):
        _try_systemctl("stop", unit)


def remove_units(console: Console) -> None:
    """For a machine whose tasks have ended."""
    uses_resolved = Path("/", _RESOLVED).exists()
    _delete_files(console, Path("/"))
    # without their files, they neither refuse to stop nor drain the node
    _run("systemctl", "daemon-reload")
    for unit in UNITS:
        _try_systemctl("stop", unit)
        _try_systemctl("reset-failed", unit)
        if (file := Path("/etc/systemd/system", unit)).exists():
            console.warn(f"{file} was not written by encamp, so it is only disabled")
    if uses_resolved:
        _try_systemctl("try-restart", "systemd-resolved")
    shutil.rmtree("/run/encamp", ignore_errors=True)


def _try_systemctl(*words: str) -> None:
    """A role has only some of the units."""
    with suppress(subprocess.TimeoutExpired):
        subprocess.run(["systemctl", *words], check=False, capture_output=True, timeout=300)


def _run(*words: str) -> None:
    try:
        done = subprocess.run(words, check=False, capture_output=True, text=True, timeout=60)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Unavailable(f"`{' '.join(words)}` cannot be run: {error}; this needs systemd") from None
    if done.returncode:
        raise _Failed(f"`{' '.join(words)}` failed: {(done.stderr or done.stdout).strip()}")


class _Failed(EncampError):
    """The service cannot be changed."""
