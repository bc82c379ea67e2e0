"""Messages about keys. Pure."""

from daemon.api.access import InCluster, OwnKey
from daemon.api.base import Answer, Empty, IdWrite, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.model.security.key import EnrolledKey


class KeyEnrolRequest(Write, frozen=True, kw_only=True):
    """A node enrols its key. Each proof is made with one join key, and is valid for this key and this node only."""

    key: str
    node_id: str
    name: str = ""
    proofs: tuple[bytes, ...] = ()


class KeyAddRequest(Write, frozen=True, kw_only=True):
    """Enrol the key of another operator."""

    key: str
    name: str
    read_only: bool = False
    token_only: bool = False


class KeyAddResponse(Answer, frozen=True, kw_only=True):
    """The public keys by which the new operator recognises the servers."""

    servers: tuple[str, ...]


class KeyListResponse(Answer, frozen=True, kw_only=True):
    """All keys of nodes and operators, including revoked ones."""

    keys: tuple[EnrolledKey, ...] = ()


class KeyRevokeResponse(Answer, frozen=True, kw_only=True):
    """The key after the change."""

    key: EnrolledKey


# fmt: off
KEY_ENROL = Operation(
    "Key.Enrol", KeyEnrolRequest, Empty, Kind.IDEMPOTENT, needs=OwnKey(), http=None)
KEY_ADD = Operation(
    "Key.Add", KeyAddRequest, KeyAddResponse, Kind.AT_MOST_ONCE,
    needs=InCluster("cluster:manage"), http="PUT /v1/operator/keys")
KEY_LIST = Operation(
    "Key.List", Query, KeyListResponse, Kind.READ, needs=InCluster("operator:read"), http="GET /v1/operator/keys")
#: `id` is the id of the key, a prefix of it, or the id of the node that uses the key.
KEY_REVOKE = Operation(
    "Key.Revoke", IdWrite, KeyRevokeResponse, Kind.AT_MOST_ONCE,
    needs=InCluster("cluster:manage"), http="DELETE /v1/operator/key/{id}")
