"""Mutual TLS between two proxies: the contexts of the node's identities, and the handshake."""

import socket
import ssl
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

from daemon.model.networking.intention import identity_in, parts
from daemon.proxy.table import Table
from plugins.tls import client_context, load_key_pair
from plugins.waits import until_ready

#: lets a plain `shutdown` end one direction (relay.py). OpenSSL before 3 lacks the option, so Python does it.
_PLAIN_EOF: int = getattr(ssl, "OP_IGNORE_UNEXPECTED_EOF", 0)
_UNUSED_CONTEXT = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)


class Contexts:
    """The TLS contexts of one set of certificates. Each is made when a connection first needs it."""

    def __init__(self, table: Table) -> None:
        self._material = table.roots, table.certificates
        self._made: dict[tuple[str, bool], ssl.SSLContext] = {}
        #: socket in its handshake -> the identities that it may prove, and the one that the client has asked for.
        self._choices: dict[object, tuple[Sequence[str], str]] = {}

    def update(self, table: Table) -> None:
        """Use other certificates for new connections."""
        material = table.roots, table.certificates
        if material != self._material:
            self._material, self._made = material, {}

    def of(self, identity: str, *, is_server: bool) -> ssl.SSLContext:
        """The context that proves an identity and demands one of the peer. Raises: OSError."""
        if (identity, is_server) not in self._made:
            self._made[identity, is_server] = self._make(identity, is_server)
        return self._made[identity, is_server]

    def _make(self, identity: str, is_server: bool) -> ssl.SSLContext:
        roots, certificates = self._material
        if identity not in certificates or not roots:
            raise OSError(f"this node has no certificate for {identity} yet")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER) if is_server else client_context(ca_pem=roots)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        # the caller compares the peer's identity, which unlike a host name is case-sensitive
        context.check_hostname = False
        context.verify_mode = ssl.CERT_REQUIRED
        context.options |= _PLAIN_EOF
        if is_server:
            # a resumed session would skip the check of the certificate
            context.num_tickets = 0
            # only Caddy offers these, and h2 only for a service that speaks it
            context.set_alpn_protocols(["h2", "http/1.1"])
            context.sni_callback = self._choose
            context.load_verify_locations(cadata=roots)
        load_key_pair(context, certificates[identity].chain, certificates[identity].key)
        return context

    async def accept(self, sock: ssl.SSLSocket, identities: Sequence[str]) -> tuple[str, str]:
        """The handshake of a server whose socket has the context of the first identity. Returns the client's identity,
        and the one that it has asked for. Raises: OSError."""
        self._choices[sock] = identities, identities[0]
        try:
            return await handshake(sock), self._choices[sock][1]
        finally:
            del self._choices[sock]

    def _choose(self, sock: ssl.SSLSocket | ssl.SSLObject, name: str | None, _: object) -> int | None:
        """A terminating gateway has several identities; the client names one as its server name."""
        identities, first = self._choices[sock]
        wanted = next((each for each in identities if parts(each)[1] == name), first)
        if wanted != first:
            try:
                sock.context = self.of(wanted, is_server=True)
            except OSError:
                return ssl.ALERT_DESCRIPTION_UNRECOGNIZED_NAME
            self._choices[sock] = identities, wanted
        return None


def wrap(context: ssl.SSLContext, sock: socket.socket, server_name: str | None = None) -> ssl.SSLSocket:
    """The socket with TLS: as a client that asks for this name, or as a server. Raises: OSError."""
    return context.wrap_socket(
        sock,
        server_side=server_name is None,
        server_hostname=server_name,
        do_handshake_on_connect=False,
        # some versions of Python would also take a reset for the end of the data
        suppress_ragged_eofs=not _PLAIN_EOF,
    )


def clear_error_queue() -> None:
    """Call this after an error of a TLS socket, before any other is used.

    Python 3.15.1 leaves a failed write in OpenSSL's queue, and then fails each connection whose read would block
    (CPython issue 148594). It has no call that only clears the queue, but a refused list of ciphers does so.
    """
    with suppress(ssl.SSLError):
        _UNUSED_CONTEXT.set_ciphers("none")


async def complete[T](sock: ssl.SSLSocket, step: Callable[[], T]) -> T:
    """Repeat a call on a TLS socket until it need not wait. The caller sets the deadline. Raises: OSError."""
    while True:
        try:
            return step()
        except ssl.SSLWantReadError:
            to_write = False
        except ssl.SSLWantWriteError:
            to_write = True
        await until_ready(sock.fileno(), to_write=to_write)


async def handshake(sock: ssl.SSLSocket) -> str:
    """Returns the identity that the peer has proved. Raises: OSError."""
    await complete(sock, sock.do_handshake)
    names: Any = (sock.getpeercert() or {}).get("subjectAltName", ())
    for kind, name in names:
        if kind == "URI" and (found := identity_in(name)):
            return found
    raise OSError("the peer's certificate names no service")
