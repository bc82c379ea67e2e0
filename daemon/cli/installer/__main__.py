"""The installer's command line. The shell header, contrib/release/header.sh, has its help text."""

import sys
from pathlib import Path

import click

from daemon.cli.installer import command_links, packages
from daemon.cli.installer.rules import Release
from daemon.cli.installer.service import Service
from daemon.cli.installer.steps import Installer
from daemon.cli.installer.versions import Versions
from daemon.consensus import sqlite_schema
from daemon.model.errors import EncampError
from daemon.model.levels import LEVEL
from daemon.node import store
from encamp import __version__
from plugins.supervisor import protocol

#: all that an agent leaves behind, and an older one may be unable to read. Other versions compare these names.
FORMATS = {
    "feature level": LEVEL,
    "log format": sqlite_schema.FORMAT,
    "node database schema": store.SCHEMA,
    "supervisor protocol": protocol.VERSION,
}


@click.command()
@click.argument("build")
@click.argument("prefix", type=Path)
@click.option("-force", type=bool)
@click.option("-wait", type=click.IntRange(min=1))
def main(build: str, prefix: Path, force: bool, wait: int) -> None:
    unpacked = Path(sys.prefix)
    release = Release(__version__, build, FORMATS, tuple(packages.installed(unpacked)))
    links = command_links.wanted() if prefix == Path("/opt/encamp") else []
    try:
        Installer(Versions(prefix), Service(), links, force, wait).install(unpacked, release)
    except EncampError as error:
        raise click.ClickException(error.message) from None
    except OSError as error:
        raise click.ClickException(f"{error}. Correct this, and run the command again to finish") from None
    except KeyboardInterrupt:
        raise click.ClickException("interrupted; run the command again to finish") from None


if __name__ == "__main__":
    main()
