"""Shows the steps of a command that cannot be undone, and asks whether to take them."""

import sys
from collections.abc import Iterable

import click

from daemon.cli.terminal.console import Console
from daemon.cli.terminal.text import clean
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


def confirm(
    question: str = "Continue?",
    refusal: str = "nothing was changed; without a terminal, add -yes to go on",
    *,
    to_stderr: bool = True,
) -> None:
    """Raises: InvalidInput with `refusal` without a terminal; click.Abort."""
    if not sys.stdin.isatty():
        raise InvalidInput(refusal)
    click.confirm(question, default=False, abort=True, err=to_stderr)
