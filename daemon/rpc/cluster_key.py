"""Derives all keys from the cluster key: the servers' identity, the gossip key, and keys for nodes and operators.

Theory: only servers know this one secret. HKDF derives every other key from it, each with its own label, so that no
derived key reveals anything about another. With several cluster keys the first is in use, and the others are accepted
as well.
"""

import hmac
import secrets

import msgspec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from daemon.rpc.keys import KEY_BYTES
from daemon.rpc.transport.curve import Credentials, public_key


def new_cluster_key() -> bytes:
    return secrets.token_bytes(KEY_BYTES)


class ClusterSecrets(msgspec.Struct, frozen=True, kw_only=True):
    """The keys derived from each cluster key that a server was given. Those of the key in use come first."""

    #: the cluster keys themselves, for servers that join.
    keys: tuple[bytes, ...]
    #: the server's identity, for connections that it makes and that it accepts.
    credentials: Credentials
    #: AES keys of the gossip.
    gossip: tuple[bytes, ...]
    #: keys with which nodes prove that they may enrol.
    joins: tuple[bytes, ...]
    #: the join keys of node pools follow from these; see `pool_joins`.
    pools: tuple[bytes, ...]
    #: keys that encrypt the keys of variables.
    wrapping: tuple[bytes, ...]
    #: public half -> secret half of the operators' key.
    operators: dict[str, bytes]

    def __repr__(self) -> str:
        """Without the secrets."""
        return f"ClusterSecrets({self.credentials})"


def derive(cluster_keys: tuple[bytes, ...]) -> ClusterSecrets:
    """All keys that follow from these cluster keys."""
    servers = [_derived(key, "server identity") for key in cluster_keys]
    accepted = tuple(public_key(secret) for secret in servers)
    operators = [_derived(key, "operator") for key in cluster_keys]
    return ClusterSecrets(
        keys=cluster_keys,
        credentials=Credentials(secret=servers[0], public=accepted[0], servers=accepted),
        gossip=tuple(_derived(key, "gossip") for key in cluster_keys),
        joins=tuple(_derived(key, "node join") for key in cluster_keys),
        pools=tuple(_derived(key, "node pool join") for key in cluster_keys),
        wrapping=tuple(_derived(key, "variables") for key in cluster_keys),
        operators={public_key(secret): secret for secret in operators},
    )


def _derived(key: bytes, label: str) -> bytes:
    return HKDF(SHA256(), KEY_BYTES, salt=None, info=f"encamp 1 {label}".encode()).derive(key)


def pool_joins(cluster: ClusterSecrets, pool: str) -> tuple[bytes, ...]:
    """The join keys of a node pool. They have the form of any join key, so nodes of every version can use them."""
    return tuple(hmac.digest(key, pool.encode(), "sha256") for key in cluster.pools)
