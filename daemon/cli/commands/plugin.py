"""The `encamp plugin` commands for those who write or install drivers and fingerprinters."""

from pathlib import Path
from typing import Any

import click

from daemon.cli.framework import command, current_console, json_option, option
from daemon.cli.terminal.text import Cell, Spans, Styled, clean, table
from daemon.model.errors import Conflict, InvalidInput, NotFound
lazy from daemon.cli import plugin_packages
lazy from daemon.cli.new_plugin import package
lazy from plugins.damage import REMEDY, damage
lazy from plugins.hosts.calls import Finding
lazy from plugins.hosts.descriptions import descriptions, findings
lazy from plugins.manager import BUILT_IN, PluginManager, installed_points, usurpers

_RESTART = "Now restart the agent: `systemctl restart encamp`."


@command("list", example="encamp plugin list")
@json_option
def list_(as_json: bool) -> None:
    """List the plugins that are installed on this machine, and what they provide. Needs no agent."""
    console = current_console()
    manager = PluginManager()
    others = descriptions(manager.foreign())
    for name in BUILT_IN:
        manager.load(name)
    found: list[dict[str, Any]] = []
    for name in manager.names():
        if name in BUILT_IN:
            drivers, probes, devices = manager.brought_by(name)
        else:
            drivers = [each.name for each in others[name].drivers]
            probes = [each.name for each in others[name].probes]
            devices = [each.name for each in others[name].devices]
        found.append(
            {
                "Name": name,
                "BuiltIn": name in BUILT_IN,
                "Drivers": drivers,
                "Fingerprinters": probes,
                "Devices": devices,
            }
        )
    for problem in usurpers().values():
        console.warn(problem)
    if as_json:
        console.json(found)
        return
    rows: list[list[Cell]] = [
        [
            each["Name"],
            "encamp" if each["BuiltIn"] else "installed",
            ", ".join(each["Drivers"]) or "-",
            ", ".join(each["Fingerprinters"]) or "-",
            ", ".join(each["Devices"]) or "-",
        ]
        for each in found
    ]
    console.lines(table(["Name", "From", "Drivers", "Fingerprinters", "Devices"], rows))
    for each in found:
        if not (each["Drivers"] or each["Fingerprinters"] or each["Devices"]):
            console.warn(
                f"plugin {each['Name']} cannot be used: `encamp plugin doctor {each['Name']}` says why"
            )


@command(
    "install", example="encamp plugin install ./my-driver\nencamp plugin install -wheels ./wheels my-driver"
)
@click.argument("package")
@option(
    "-wheels",
    multiple=True,
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    metavar="DIR",
    help="Take all packages from this folder, and use no network. Can be repeated.",
)
def install(package: str, wheels: tuple[Path, ...]) -> None:
    """Install or upgrade a plugin on this machine, with libraries of its own.

    PACKAGE is a folder, a wheel, or anything else that `pip install` takes.
    """
    name, manifest = plugin_packages.install(package, wheels)
    advice = _RESTART if plugin_packages.is_current_version() else "Now run this version's installer again."
    text = f"Installed {name} {manifest.version}, with: {', '.join(manifest.points)}. {advice}"
    console = current_console()
    console.line(clean(text))
    for command_line in plugin_packages.pip_removals(manifest.points):
        console.warn(f"a copy that was installed with pip is no longer used; remove it with `{command_line}`")


@command("remove", example="encamp plugin remove my-driver")
@click.argument("name")
@option("-force", is_flag=True, help="Go on although running tasks use its libraries or programs.")
def remove(name: str, force: bool) -> None:
    """Remove a plugin's package from this machine, with its libraries. Its tasks keep running, but cannot restart."""
    manifest = plugin_packages.remove(name, force=force)
    if command_lines := plugin_packages.pip_removals(manifest.points):
        raise Conflict(f"a copy that was installed with pip is left; remove it with `{command_lines[0]}`")
    current_console().line(clean(f"Removed {', '.join(manifest.points)}. {_RESTART}"))


@command("doctor", example="encamp plugin doctor my-driver")
@click.argument("names", nargs=-1)
def doctor(names: tuple[str, ...]) -> None:
    """Check plugins as an agent on this machine would load them, by default all third-party plugins. Exits 1 when
    one has a problem, or has damaged encamp's installation."""
    console = current_console()
    if problem := damage():
        console.warn(f"{problem}. {REMEDY}")
    values = {name: point.value for name, point in installed_points().items()}
    unknown = [name for name in names if name not in values]
    if unknown:
        raise NotFound(f"no plugin {unknown[0]!r} is installed; there are: {', '.join(sorted(values))}")
    unused = usurpers()
    wanted = names or sorted({*PluginManager().foreign(), *unused})
    if not wanted:
        console.note("only encamp's own plugins are installed; name one to examine it")
    bad = []
    for name in wanted:
        console.line(name)
        found = (
            [Finding(about="plugin", problem=unused[name])]
            if name in unused
            else findings(name, values[name])
        )
        for finding in found:
            mark = Styled("wrong", "red") if finding.problem else Styled("ok", "green")
            console.lines([Spans("  ", mark, f"  {finding.about}: {finding.problem or finding.note}")])
            if finding.problem and name not in bad:
                bad.append(name)
    if bad or problem:
        raise SystemExit(1)


@command("new", example="encamp plugin new my-driver")
@click.argument("name")
def new(name: str) -> None:
    """Write a package with a task driver, its tests and a job file into the new directory NAME."""
    if not name.replace("-", "_").isidentifier() or not name.isascii() or name != name.lower():
        raise InvalidInput(f"{name!r} is not a valid driver name: use lower case letters, digits and dashes")
    if name in BUILT_IN:
        raise Conflict(f"encamp has a built-in plugin {name!r}; choose another name")
    place = Path(name)
    if place.exists():
        raise Conflict(f"{place} already exists; choose another name")
    for path, text in package(name).items():
        (place / path).parent.mkdir(parents=True, exist_ok=True)
        (place / path).write_text(text)
    current_console().lines(
        [
            f"A driver was written to {place}. Next:",
            f"  encamp plugin install ./{place}",
            f"  encamp plugin doctor {name}",
            f"  pytest {place}   # in an environment that has encamp",
        ]
    )
