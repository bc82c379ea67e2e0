"""Signal handlers for a part of a command."""

import signal
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, NoReturn

ENDING = (signal.SIGTERM, signal.SIGHUP)


@contextmanager
def handling(
    numbers: Iterable[int], handler: Callable[[int, Any], object] | signal.Handlers
) -> Iterator[None]:
    """Within this block, these signals go to this handler."""
    before = {number: signal.signal(number, handler) for number in numbers}
    try:
        yield
    finally:
        for number, earlier in before.items():
            signal.signal(number, earlier)


def leave(number: int, _: Any) -> NoReturn:
    """A handler that ends the command with its cleanups, and with the exit code that a shell reports."""
    raise SystemExit(128 + number)
