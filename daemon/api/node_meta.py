"""Messages about the metadata of a node. The node itself keeps it. Pure."""

from daemon.api.access import InCluster, Target
from daemon.api.base import Answer, IdQuery, Write
from daemon.api.operation import Kind, Operation


class NodeMetaRequest(Write, frozen=True, kw_only=True):
    """Set keys of the node with this id; None unsets a key. Other keys stay."""

    id: str
    meta: dict[str, str | None] = {}


class NodeMetaResponse(Answer, frozen=True, kw_only=True):
    """`meta` is `static`, from the agent's configuration, with the changes in `dynamic`."""

    meta: dict[str, str] = {}
    dynamic: dict[str, str | None] = {}
    static: dict[str, str] = {}


# fmt: off
NODE_META_APPLY = Operation(
    "NodeMeta.Apply", NodeMetaRequest, NodeMetaResponse, Kind.IDEMPOTENT, served_by="node",
    needs=InCluster("node:write", of=Target("node")), http="PUT /v1/client/metadata")
NODE_META_READ = Operation(
    "NodeMeta.Read", IdQuery, NodeMetaResponse, Kind.READ, served_by="node",
    needs=InCluster("node:read", of=Target("node")), http="GET /v1/client/metadata")
