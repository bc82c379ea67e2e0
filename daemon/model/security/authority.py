"""Certificate authorities that the servers keep. Pure."""

from daemon.model.base import Strict
from daemon.model.security.acl import Sealed

ROOTS_MAX = 4
#: the authority of `tls { auto = true }`.
HTTPS = "https"


class Root(Strict, frozen=True, kw_only=True):
    """One self-signed certificate of an authority."""

    id: str
    #: in PEM.
    certificate: str
    #: both by the time of day.
    create_time_ns: int = 0
    expires_ns: int = 0
    #: the same key and name, signed by the root before it.
    cross_certificate: str = ""
    #: for a root that was replaced: when it stops being trusted, by the time of day.
    retires_ns: int = 0


class Authority(Strict, frozen=True, kw_only=True):
    """The roots that are trusted under one name, the oldest first. There are several only during a rotation."""

    name: str
    roots: tuple[Root, ...]
    #: the private key of the newest root, in PEM.
    secret: Sealed
    create_index: int = 0
    modify_index: int = 0

    @property
    def signing_root(self) -> Root:
        """The root that signs new certificates."""
        return self.roots[-1]

    def trusted(self, now_ns: int) -> tuple[Root, ...]:
        """The roots that have not retired by this time of day."""
        return tuple(root for root in self.roots if not root.retires_ns or now_ns < root.retires_ns)

    @property
    def bundle(self) -> str:
        """All roots in PEM: what a peer must trust."""
        return "".join(root.certificate for root in self.roots)
