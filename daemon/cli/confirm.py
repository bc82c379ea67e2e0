"""Shows the steps of a command that cannot be undone, and asks whether to take them."""

import sys
from collections.abc import Iterable

import click

from daemon.cli.console import Console
from daemon.cli.text import clean
from daemon.model.errors import InvalidInput


def confirm_plan(console: Console, what: str, steps: Iterable[str], *, yes: bool, dry_run: bool) -> bool:
    """False after a dry run. Raises: InvalidInput without a terminal; click.Abort."""
    console.lines(map(clean, [f"{what} will:", *(f"  - {step}" for step in steps)]))
    sys.stdout.flush()
    if dry_run:
        return False
    if not yes:
        confirm()
    return True


def confirm() -> None:
    """Raises: InvalidInput without a terminal; click.Abort."""
    if not sys.stdin.isatty():
        raise InvalidInput("nothing was changed; without a terminal, add -yes to go on")
    click.confirm("Continue?", default=False, abort=True, err=True)
