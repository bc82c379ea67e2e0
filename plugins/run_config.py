"""How a one-off run reaches its task: another command, and the streams of a client in place of the logs.

Not part of the interface for plugins: a `ProcessDriver` gets all this from its base class.
"""

import msgspec


class RunConfig(msgspec.Struct, frozen=True, kw_only=True):
    """What differs for the task of a run."""

    #: in place of the command of its `config`; (): that one.
    command: tuple[str, ...] = ()
    is_attached: bool = False
    #: (rows, columns) of the client's terminal; None: the task gets pipes.
    terminal: tuple[int, int] | None = None
    #: set by a driver whose supervisor starts the task: the files to open as its three streams.
    stdio: tuple[str, ...] = ()
    #: likewise, where a container runtime creates the terminal: the socket to which it sends it.
    console_socket: str = ""
