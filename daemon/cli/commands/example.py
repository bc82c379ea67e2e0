"""`encamp example`: writes the files that the manual refers to."""

import difflib
import shutil
from importlib.resources import files
from pathlib import Path

import click

from daemon.cli.framework import command, current_console
from daemon.cli.terminal.text import table
from daemon.model.errors import Conflict, NotFound


def examples() -> dict[str, Path]:
    """The files and directories by name, sorted by topic."""
    return {path.name: path for path in sorted(Path(str(files("daemon"))).glob("examples/*/*"))}


@command(
    "example",
    example="encamp example\nencamp example canary.nomad.hcl\nencamp example alerts.yml /etc/prometheus",
)
@click.argument("name", required=False)
@click.argument("directory", default=".", type=click.Path(file_okay=False, path_type=Path))
def example(name: str | None, directory: Path) -> None:
    """Write an example into DIRECTORY, by default the current one. Without a name, list the examples.

    There are job files, a Compose project, plugins, alerting rules and a dashboard. Never overwrites a file.
    """
    console, found = current_console(), examples()
    if name is None:
        console.lines(table(("Name", "Topic"), [(each, path.parent.name) for each, path in found.items()]))
        console.lines(["", "`encamp example NAME` writes one into the current directory."])
        return
    if name not in found:
        near = [each for each in found if name in each] or difflib.get_close_matches(name, found)
        hint = f"did you mean {near[0]!r}? " if near else ""
        raise NotFound(f"there is no example {name!r}; {hint}`encamp example` lists them")
    source, target = found[name], directory / name
    directory.mkdir(parents=True, exist_ok=True)
    try:
        if source.is_dir():
            shutil.copytree(source, target, ignore=shutil.ignore_patterns("__pycache__"))
        else:
            with target.open("xb") as file:
                file.write(source.read_bytes())
    except FileExistsError:
        raise Conflict(f"{target} already exists; move it away, or name another directory") from None
    console.line(f"Example written to {target}")
