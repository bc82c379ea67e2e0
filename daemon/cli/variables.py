"""Words and `-env` options that a command passes on to a task."""

import os

from daemon.cli.framework import option
from daemon.model.errors import InvalidInput

env_option = option(
    "-env",
    "-e",
    "env",
    multiple=True,
    metavar="KEY[=VALUE]",
    help="Set a variable; without a value, to the one that it has here. Can be repeated.",
)


def as_text(words: tuple[str, ...]) -> tuple[str, ...]:
    """Raises: InvalidInput."""
    try:
        "".join(words).encode()
    except UnicodeEncodeError:
        raise InvalidInput("the command and its variables must be text in UTF-8") from None
    return words


def variables_of(pairs: tuple[str, ...]) -> dict[str, str]:
    """Raises: InvalidInput."""
    variables = {}
    for pair in pairs:
        name, equals, value = pair.partition("=")
        if not equals and name not in os.environ:
            raise InvalidInput(f"-env {name!r}: write KEY=VALUE, or set that variable here")
        variables[name] = value if equals else os.environ[name]
        as_text((name, variables[name]))
    return variables
