"""EnrolledKey: the owner of a key, as the cluster knows it. The public half identifies the key. Pure."""

from enum import StrEnum

from daemon.model.base import Wire


class KeyRole(StrEnum):
    """Who uses a key."""

    NODE = "node"
    OPERATOR = "operator"


class EnrolledKey(Wire, frozen=True, kw_only=True):
    """One key. It is enrolled once and revoked once. A revoked key stays in the state, so that it cannot be enrolled
    again."""

    #: the public half: 64 hex digits.
    id: str
    role: KeyRole
    #: an operator who may look, and change nothing.
    read_only: bool = False
    #: it only opens the connection; requests need a token.
    token_only: bool = False
    #: the only node for which the key may speak.
    node_id: str = ""
    #: the only pool in which that node may be, because it has proved the join key of this pool; "": any.
    node_pool: str = ""
    #: the id of the join token that has enrolled it.
    join_token: str = ""
    #: name of the node or the person, for people to read.
    name: str = ""
    #: as in `TokenStub`.
    creators: tuple[str, ...] = ()
    enrolled_at_ns: int = 0
    #: 0: the key is valid.
    revoked_at_ns: int = 0
    create_index: int = 0
    modify_index: int = 0

    @property
    def revoked(self) -> bool:
        """True when the key is not accepted any more."""
        return self.revoked_at_ns != 0
