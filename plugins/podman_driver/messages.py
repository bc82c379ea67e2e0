"""Tells the docker driver's errors in the words of podman.

Theory: the docker driver does the work, and its messages name Docker, its commands and its block of the agent's
configuration. Whoever writes a podman job shall read about podman.
"""

import functools
from collections.abc import Callable, Coroutine
from typing import Any, Final

from plugins.driver import Driver, DriverError

_WORDS: Final = {
    # before the general case: the socket of a user belongs to that user's systemd
    "no Docker engine: there is no socket /run/user/": (
        "no podman: `systemctl --user enable --now podman.socket` starts its API; there is no socket /run/user/"
    ),
    "no Docker engine: there is": "no podman: `systemctl enable --now podman.socket` starts its API; there is",
    "is dockerd running": "is podman.socket enabled",
    "the Docker engine": "podman",
    "the docker driver": "the podman driver",
    'plugin "docker"': 'plugin "podman"',
    "docker rm": "podman rm",
}


def for_podman(text: str) -> str:
    """The same message about podman."""
    for docker, podman in _WORDS.items():
        text = text.replace(docker, podman)
    return text


def speaks_of_podman[DriverT: Driver](driver: type[DriverT]) -> type[DriverT]:
    """Wrap the methods of a driver, so that their errors speak of podman."""
    for name in ("start", "recover", "held", "wait", "stop", "destroy", "signal", "stats", "exec"):
        setattr(driver, name, _wrapped(getattr(driver, name)))
    return driver


def _wrapped(method: Callable[..., Coroutine[Any, Any, Any]]) -> Callable[..., Coroutine[Any, Any, Any]]:
    @functools.wraps(method)
    async def told(*args: Any, **kwargs: Any) -> Any:
        try:
            return await method(*args, **kwargs)
        except DriverError as error:
            error.message = for_podman(error.message)
            error.args = (error.message,)
            raise

    return told
