"""Addresses of agents: their forms, and how a command finds the agent when the user names none. No I/O except stat.

Every command imports this file, and pathlib would take a twentieth of the time of a short one: paths are text here.
"""

import os
import stat
from collections.abc import Iterator, Mapping

import msgspec

from daemon.model.errors import InvalidInput
lazy from daemon.model.networking.addresses import is_loopback

DEFAULT_PORT = 4647
SOCKET_NAME = "agent.sock"
#: longest path of a unix socket: the size of sun_path in sockaddr_un, less the final NUL.
SOCKET_BYTES_MAX = 107
_SYSTEMS = f"/run/encamp/{SOCKET_NAME}"


class Address(msgspec.Struct, frozen=True):
    """`transport` is tcp or ipc; `target` is host:port or a path."""

    transport: str
    target: str

    def __str__(self) -> str:
        """The address in the form that ZeroMQ expects."""
        return f"{self.transport}://{self.target}"

    @property
    def host(self) -> str:
        """The host of a TCP address, without brackets."""
        return self.target.rpartition(":")[0].strip("[]")

    @property
    def is_private(self) -> bool:
        """True when only this machine can reach the address."""
        return self.transport == "ipc" or is_loopback(self.host)

    def need_keys(self) -> None:
        """Raises InvalidInput unless the address may be used without encryption."""
        if not self.is_private:
            if self.target.endswith(":4646"):
                raise InvalidInput(
                    f"4646 is the port of the HTTP API: write https://{self.target} or http://{self.target}, or use "
                    "the RPC port 4647 with a key file"
                )
            raise InvalidInput(
                f"{self} is not a local address, and remote connections need keys: specify a key file "
                "(`key_file` in an agent's configuration, -key-file or ENCAMP_KEY_FILE for commands); `encamp "
                "operator keygen` creates them"
            )


def parse_address(text: str) -> Address:
    """Read `tcp://host:port`, `host:port`, `host`, `ipc:///path` or `unix:///path`.

    Raises: InvalidInput naming the forms.
    """
    scheme, separator, rest = text.partition("://")
    if separator and scheme in ("ipc", "unix"):
        if not rest.startswith("/") or len(os.fsencode(rest)) > SOCKET_BYTES_MAX:
            raise InvalidInput(
                f"{text!r}: a socket path must be absolute and at most {SOCKET_BYTES_MAX} bytes long"
            )
        return Address("ipc", rest)
    if separator and scheme != "tcp":
        raise InvalidInput(f"{text!r}: use tcp://HOST:PORT, HOST:PORT or ipc:///PATH")
    target = rest if separator else text
    host, colon, port = target.rpartition(":")
    if not colon or target.endswith("]"):
        host, port = target, str(DEFAULT_PORT)
    if not host or not port.isdigit() or int(port) > 65535:
        raise InvalidInput(f"{text!r}: use tcp://HOST:PORT, HOST:PORT or ipc:///PATH")
    return Address("tcp", f"{host}:{port}")


def split_addresses(text: str) -> list[str]:
    """The addresses in a list with commas. The path of a socket may contain commas itself."""
    found = [] if text.startswith(("ipc://", "unix://")) else [each.strip() for each in text.split(",")]
    return list(filter(None, found)) or [text]


def is_http(text: str) -> bool:
    """Whether an address is that of the HTTP API, or of the Task API. Other `unix://` addresses mean `ipc://`."""
    return text.startswith(("http://", "https://")) or (
        text.startswith("unix://") and text.endswith("/api.sock")
    )


def default_socket(environment: Mapping[str, str]) -> str:
    """Where an agent puts its ipc socket: /run/encamp for root, else the user's runtime directory."""
    if os.geteuid() == 0:
        return _SYSTEMS
    base = environment.get("XDG_RUNTIME_DIR") or f"/tmp/encamp-{os.geteuid()}"  # per-user fallback
    return os.path.join(base, "encamp", SOCKET_NAME)


def candidates(explicit: str | None, environment: Mapping[str, str]) -> Iterator[Address]:
    """Addresses to try, in order: `-address`, ENCAMP_ADDR, the ipc sockets that exist, TCP on loopback."""
    named = explicit or environment.get("ENCAMP_ADDR")
    if named:
        yield parse_address(named)
        return
    paths = [_SYSTEMS]
    if environment.get("XDG_RUNTIME_DIR"):
        paths.append(os.path.join(environment["XDG_RUNTIME_DIR"], "encamp", SOCKET_NAME))
    paths.append(default_socket(environment))
    for path in dict.fromkeys(paths):
        if _usable(path):
            yield Address("ipc", path)
    yield Address("tcp", f"127.0.0.1:{DEFAULT_PORT}")


def forbidden_socket(explicit: str | None, environment: Mapping[str, str]) -> str:
    """The socket that a command would use if this user were allowed to open it; "" if there is none."""
    named = explicit or environment.get("ENCAMP_ADDR")
    address = parse_address(named) if named else Address("ipc", _SYSTEMS)
    if address.transport != "ipc":
        return ""
    try:
        os.stat(address.target)
    except PermissionError:
        return address.target
    except OSError:
        return ""
    return "" if os.access(address.target, os.R_OK | os.W_OK) else address.target


def _usable(path: str) -> bool:
    """True for a socket that we may open and that belongs to us, to root, or to the machine's service.

    Only root can create /run/encamp, so the owner of what is there can be trusted.
    """
    try:
        status = os.stat(path)
    except OSError:
        return False
    mine = path == _SYSTEMS or status.st_uid in (os.geteuid(), 0)
    return stat.S_ISSOCK(status.st_mode) and mine and os.access(path, os.R_OK | os.W_OK)
