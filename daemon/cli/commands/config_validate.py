"""`encamp config validate`."""

from pathlib import Path

import click

from daemon.cli.framework import command, current_console, option
lazy from daemon.config.load import load_config


@command("validate", example="encamp config validate /etc/encamp.d")
@click.argument("paths", nargs=-1, required=True, type=click.Path(path_type=Path))
@option("-dev", is_flag=True, help="Check the files as `encamp agent -dev` would read them.")
def validate(paths: tuple[Path, ...], dev: bool) -> None:
    """Check the files and directories of an agent's configuration together, without starting anything.

    It prints all errors, or the warnings about keys without effect. It does not open the key file.
    """
    console = current_console()
    for warning in load_config(list(paths), dev=dev).warnings:
        console.warn(warning)
    console.line("Configuration is valid!")
