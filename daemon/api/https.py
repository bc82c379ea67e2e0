"""Messages about the certificates that the cluster issues for its own HTTP API. Pure."""

from daemon.api.access import InCluster, OwnNode
from daemon.api.base import Answer, Query, Write
from daemon.api.operation import Kind, Operation

#: only the certificates of servers have this name. Those of nodes have NODE_NAME, and no other.
SERVER_NAME = "server.encamp"
NODE_NAME = "node.encamp"


class HttpsSignRequest(Write, frozen=True, kw_only=True):
    """An agent asks for a certificate. `names`: of a server, its host names and IP addresses."""

    node_id: str
    public_key: str
    ttl_ns: int
    names: tuple[str, ...] = ()


class HttpsWatchRequest(Query, frozen=True, kw_only=True):
    """An agent follows the root, which a rotation or a restore replaces."""

    node_id: str


class HttpsRootResponse(Answer, frozen=True, kw_only=True):
    """The root certificate in PEM; "" while there is none."""

    root: str = ""
    root_expires_ns: int = 0


class HttpsSignResponse(Answer, frozen=True, kw_only=True):
    """A certificate and its root, in PEM."""

    certificate: str
    root: str


# fmt: off
HTTPS_SIGN = Operation("HTTPS.Sign", HttpsSignRequest, HttpsSignResponse, Kind.IDEMPOTENT, needs=OwnNode(), http=None)
HTTPS_WATCH = Operation(
    "HTTPS.Watch", HttpsWatchRequest, HttpsRootResponse, Kind.LOCAL_READ, needs=OwnNode(), http=None)
HTTPS_ROOT = Operation(
    "HTTPS.Root", Query, HttpsRootResponse, Kind.READ, needs=InCluster("status:read"), http="GET /v1/operator/ca")
HTTPS_ROTATE = Operation(
    "HTTPS.Rotate", Write, HttpsRootResponse, Kind.AT_MOST_ONCE,
    needs=InCluster("cluster:manage"), http="PUT /v1/operator/ca/rotate")
