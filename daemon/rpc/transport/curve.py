"""Encryption and authentication for ZeroMQ sockets: CURVE, with an authenticator that admits keys.

Theory: in the handshake both sides prove that they have a key. The client knows the server's key beforehand. The server
asks its authenticator (a ZAP handler, one for each context) about the client's key. After that, the identity of a peer
comes from what the authenticator wrote on the connection, never from what the peer says: a line `SERIAL KEY`, whose
serial number is unique for each connection. A guarded socket without its authenticator accepts no connection.

For another transport in this process:

    auth = Authenticator(context, credentials)  # on the running loop; accepts only servers, unless `admit` is given
    auth.guard(socket)                          # before socket.bind
    connect(socket, credentials)                # the calling side, before socket.connect
    auth.close()                                # before context.term

Keys are 32 bytes. Names and tables use the public half as 64 hex digits.

Source: RFC 26 (CurveZMQ), RFC 27 (ZAP).
"""

import itertools
import logging
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import msgspec
import zmq
from zmq.utils import z85

from daemon.model.errors import InvalidInput
from daemon.rpc.keys import read_keys
from daemon.rpc.transport.pump import read_parts
lazy from daemon.rpc.transport.pump import Pump

log = logging.getLogger("encamp.security")

_DOMAIN = b"encamp"
_ZAP_ADDRESS = "inproc://zeromq.zap.01"


class Credentials(msgspec.Struct, kw_only=True):
    """The identity that a process proves, and the servers that it trusts. `servers` may change while it runs."""

    secret: bytes
    #: the public half of `secret`.
    public: str
    #: public keys of servers; more than one during key rotation.
    servers: tuple[str, ...]

    def __repr__(self) -> str:
        """Without the secret."""
        return f"Credentials(public={self.public[:8]}, servers={[key[:8] for key in self.servers]})"


def public_key(secret: bytes) -> str:
    """The public half of a CURVE key."""
    return z85.decode(zmq.curve_public(z85.encode(secret))).hex()


def connect(socket: zmq.Socket[Any], credentials: Credentials, attempt: int = 0) -> None:
    """Make the socket prove our key and connect to servers only.

    `attempt`: number of the try at this address. During key rotation each try expects another one of the servers' keys.
    """
    socket.setsockopt(zmq.CURVE_SECRETKEY, credentials.secret)
    socket.setsockopt(zmq.CURVE_PUBLICKEY, bytes.fromhex(credentials.public))
    server = credentials.servers[attempt % len(credentials.servers)]
    socket.setsockopt(zmq.CURVE_SERVERKEY, bytes.fromhex(server))


def operator_credentials(key_file: str) -> Credentials:
    """The credentials with which commands call servers.

    Raises: InvalidInput when the file is not an operator's key file; OSError.
    """
    keys = read_keys(Path(key_file))
    if not keys.operator or not keys.server:
        raise InvalidInput(
            f"{key_file} is not an operator's key file: it lacks the operator key or the server key; use the "
            "operator.key that `encamp operator keygen` created"
        )
    return Credentials(
        secret=keys.operator[0],
        public=public_key(keys.operator[0]),
        servers=tuple(key.hex() for key in keys.server),
    )


class Authenticator:
    """The ZAP handler of one context. In each handshake, it calls `admit` with the peer's public key."""

    def __init__(
        self,
        context: zmq.Context[zmq.Socket[bytes]],
        credentials: Credentials,
        admit: Callable[[str], bool] | None = None,
    ) -> None:
        self._credentials = credentials
        self._admit = admit or (lambda key: key in credentials.servers)
        self._serials = itertools.count(1)
        self._socket = context.socket(zmq.ROUTER)
        self._socket.setsockopt(zmq.LINGER, 0)
        self._socket.bind(_ZAP_ADDRESS)
        self._pump = Pump(self._socket, self._on_request)

    def guard(self, socket: zmq.Socket[Any]) -> None:
        """Make the socket a CURVE server behind this authenticator."""
        socket.setsockopt(zmq.CURVE_SERVER, 1)
        socket.setsockopt(zmq.CURVE_SECRETKEY, self._credentials.secret)
        socket.setsockopt(zmq.ZAP_DOMAIN, _DOMAIN)
        # without this option, ZeroMQ accepts every peer when there is no ZAP handler
        socket.setsockopt(zmq.ZAP_ENFORCE_DOMAIN, 1)

    def _on_request(self, parts: list[bytes]) -> None:
        answer = zap_reply(parts[1:], self._admit, self._serials)
        if answer is not None:
            self._pump.send([parts[0], *answer])

    def close(self) -> None:
        """Accept no further connections. Established connections stay. Idempotent."""
        self._pump.close()
        self._socket.close(0)


def zap_reply(
    request: list[bytes], admit: Callable[[str], bool], serials: Iterator[int]
) -> list[bytes] | None:
    """The answer to a ZAP request; None when the message is not a ZAP request. Never raises: a key that cannot be
    checked is refused."""
    if len(request) < 7 or request[0] or request[1] != b"1.0":
        log.error("the gate was asked something that is not a ZAP request")
        return None
    _, version, number, domain, address, _, mechanism, *proof = request
    head = [b"", version, number]
    if domain != _DOMAIN or mechanism != b"CURVE" or len(proof) != 1 or len(proof[0]) != 32:
        return [*head, b"400", b"only CURVE is spoken here", b"", b""]
    key = proof[0].hex()
    try:
        admitted = admit(key)
    except Exception:
        log.exception("the key %s could not be checked", key[:8])
        return [*head, b"500", b"the key could not be judged", b"", b""]
    if not admitted:
        log.warning("refused the key %s from %s", key[:8], address.decode("ascii", "replace"))
        return [*head, b"400", b"this key may not speak here", b"", b""]
    return [*head, b"200", b"", f"{next(serials)} {key}".encode(), b""]


class Proof(msgspec.Struct, frozen=True):
    """The identity of the peer on a guarded connection."""

    key: str
    #: the connection's file descriptor in this process, while the connection exists.
    fd: int


def receive(socket: zmq.Socket[bytes], flags: int) -> list[bytes]:
    """Read a message of a guarded ROUTER socket. The first part returned is a line that identifies the connection."""
    first = socket.recv(flags, copy=False)
    line = f"{first.get('User-Id')} {first.get('__fd')}".encode()
    return [line, first.bytes, *read_parts(socket, flags)]


def read_proof(line: bytes) -> Proof:
    """The sender of a message that `receive` has read."""
    _, key, fd = line.decode().split()
    return Proof(key, int(fd))
