"""Join tokens: what the cluster stores about one, and the text that a new machine gets. Pure."""

import hashlib
from typing import Literal

import msgspec

from daemon.model.base import Wire

PREFIX = "encamp-token-"
SECRET_BYTES = 20
#: of a server's token: a region has no more servers.
SERVER_USES_MAX = 9
TOKENS_MAX = 1000

MachineRole = Literal["node", "server"]


class JoinToken(Wire, frozen=True, kw_only=True):
    """The right to add machines."""

    id: str
    role: MachineRole = "node"
    node_pool: str = "default"
    secret_hash: bytes = b""
    #: by the time of day.
    expires_ns: int = 0
    #: 0: any number.
    max_uses: int = 0
    uses: int = 0
    revoked: bool = False
    #: its machines become approved ingress nodes.
    ingress: bool = False
    created_by: str = ""
    #: as in `TokenStub`.
    creators: tuple[str, ...] = ()
    #: the keys with which servers have used it, so that a repeated request counts once. Nodes' keys are enrolled.
    server_keys: tuple[str, ...] = ()
    create_index: int = 0
    modify_index: int = 0

    def status(self, wall_ns: int) -> Literal["valid", "revoked", "expired", "used"]:
        if self.revoked:
            return "revoked"
        if self.expires_ns <= wall_ns:
            return "expired"
        return "used" if 0 < self.max_uses <= self.uses else "valid"


class JoinTicket(msgspec.Struct, frozen=True, array_like=True):
    """The content of a token's text."""

    role: MachineRole
    #: RPC addresses.
    servers: tuple[str, ...]
    #: only a server that proves one of these public keys gets the secret.
    server_keys: tuple[bytes, ...]
    secret: bytes

    @property
    def id(self) -> str:
        return hash_secret(self.secret).hex()[:12]

    def __repr__(self) -> str:
        """Without the secret."""
        return f"JoinTicket({self.id})"


def hash_secret(secret: bytes) -> bytes:
    """Secrets are random, so a fast hash is enough."""
    return hashlib.sha256(secret).digest()
