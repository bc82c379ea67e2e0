"""Prints errors to stderr: the message, then what to do."""

import os

import click

from daemon.cli.terminal.console import Console
from daemon.model.errors import EncampError

_ADVICE = {
    "not_leader": "Try again in a moment: the servers are electing a leader.",
    "deadline": "The request may or may not have taken effect: check before you retry.",
    "invariant": "This is a bug in encamp; please report it with the agent's log.",
}


def explain(error: EncampError, console: Console) -> None:
    """Print an error from the agent, from the connection or from our own checks."""
    first, *rest = str(error).splitlines() or [type(error).__name__]
    advice = _ADVICE.get(error.code)
    console.error(first, *rest, *([advice] if advice else []))


def usage(error: click.UsageError, console: Console) -> int:
    """Print an error in the command line. Returns the exit code for errors of that command."""
    hints: list[str] = []
    if error.ctx is not None:
        hints = [error.ctx.get_usage(), f"`{error.ctx.command_path} --help` explains it."]
    console.error(error.format_message(), *hints)
    return int(getattr(getattr(error.ctx, "command", None), "error_code", 1))


def os_error(error: OSError, console: Console) -> None:
    """Print an error about a file that cannot be read or written."""
    where = f"{error.filename}: " if error.filename else ""
    console.error(f"{where}{os.strerror(error.errno) if error.errno else error}")


def no_text(error: UnicodeEncodeError, console: Console) -> None:
    """Print an error about text that cannot be sent or shown. It may be a secret, so one character stands for it."""
    number = ord(error.object[error.start])
    if 0xDC80 <= number <= 0xDCFF:  # how Python keeps a byte that it could not decode
        console.error(
            f"an argument or a file name is not UTF-8 text: it has the byte 0x{number - 0xDC00:02x}",
            "Type it in a terminal that uses UTF-8.",
        )
    else:
        console.error(
            f"the output has the character U+{number:04X}, which the encoding {error.encoding} does not have",
            "Use a locale with UTF-8, such as LC_ALL=C.UTF-8.",
        )
