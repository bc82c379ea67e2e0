"""Decides which keys may connect and with which role, from the keys in the state and the cluster key.

Theory: the cluster key alone says which keys belong to servers, and which join keys are valid. Enrolled keys are in the
state, which is the same on every server. An unknown key gets the role of a stranger: it may connect, but only to enrol.
"""

import hmac
from collections.abc import Callable

from daemon.api.access import Principal, Role
from daemon.model.errors import Unavailable
from daemon.model.security.key import EnrolledKey, KeyRole
from daemon.rpc.keys import join_proof
from daemon.state.changes import Changes
from daemon.state.state import State
lazy from daemon.rpc.cluster_key import ClusterSecrets, pool_joins

#: limit of proofs checked in one request; a node has one for each join key in its key file.
_PROOFS_MAX = 8


class Keyring:
    """Identifies keys. Without secrets no key is accepted, and only requests that need no key are served."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._secrets: ClusterSecrets | None = None
        self._on_change: Callable[[tuple[str, ...] | None], None] = lambda keys: None

    def use(self, secrets: ClusterSecrets, on_change: Callable[[tuple[str, ...] | None], None]) -> None:
        """Set what follows from the cluster key, and the callback for changed keys (None: any may have changed)."""
        self._secrets = secrets
        self._on_change = on_change

    def observe(self, changes: Changes) -> None:
        """Consumer of changes."""
        if changes.reset:
            self._on_change(None)
        elif keys := changes.keys_of("keys"):
            self._on_change(tuple(keys))

    def identify(self, key: str) -> Principal | None:
        """The role of a key; None when it was revoked."""
        if self._secrets is None:
            return None
        if key in self._secrets.credentials.servers:
            return Principal(Role.SERVER)
        known = self._state.keys.get(key)
        if known is not None:
            if known.revoked:
                return None
            if known.token_only:
                return Principal(Role.GUEST)
            return Principal(Role.READER if known.read_only else Role(known.role.value), known.node_id)
        return Principal(Role.OPERATOR if key in self._secrets.operators else Role.STRANGER)

    def proved_pool(self, key: str, node_id: str, proofs: tuple[bytes, ...]) -> str | None:
        """The node pool with whose join key a proof was made, for exactly this key and node.

        "": only the general join key was proved; None: no join key was. Among several pools, the first proof counts.
        """
        if self._secrets is None:
            return None
        proofs = proofs[:_PROOFS_MAX]

        def is_proved(proof: bytes, joins: tuple[bytes, ...]) -> bool:
            return any(hmac.compare_digest(proof, join_proof(join, key, node_id)) for join in joins)

        pool_proofs = [proof for proof in proofs if not is_proved(proof, self._secrets.joins)]
        # a proof does not name its pool, so try the join keys of every pool
        for proof in pool_proofs:
            for pool in self._state.scopes.node_pools():
                if is_proved(proof, pool_joins(self._secrets, pool)):
                    return pool
        has_general_proof = len(pool_proofs) < len(proofs)
        return "" if has_general_proof else None

    def servers(self) -> tuple[str, ...]:
        """Public keys of the servers. Raises Unavailable where there are none."""
        return self.secrets().credentials.servers

    def secrets(self) -> ClusterSecrets:
        """Raises Unavailable where there are none."""
        if self._secrets is None:
            raise Unavailable(
                "this server runs without keys: `encamp operator keygen` creates them; then set key_file"
            )
        return self._secrets

    def all(self) -> list[EnrolledKey]:
        """All keys of nodes and operators: enrolled ones, and those that come with the cluster key."""
        found = {key.id: key for key in self._state.keys.all()}
        operators = self._secrets.operators if self._secrets is not None else ()
        for key in operators:
            found.setdefault(key, EnrolledKey(id=key, role=KeyRole.OPERATOR, name="operator keygen"))
        return sorted(found.values(), key=lambda key: key.id)
