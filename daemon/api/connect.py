"""Messages about the service mesh: intentions, certificates and traffic. Pure."""

from daemon.api.access import Filtered, InCluster, InNamespace, OwnNode, Target
from daemon.api.base import Answer, Empty, IdQuery, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.networking.connect import Traffic
from daemon.model.networking.intention import Intention

#: how long a node waits for its proxy when it is asked about one allocation.
PROXY_ANSWER_S = 3.0
#: the detail of an error that says why the proxy has given no counters.
PROXY_PROBLEM = "proxy_problem"


class IntentionPutRequest(Write, frozen=True, kw_only=True):
    """Create an intention in the request's namespace, which is that of its destination."""

    intention: Intention
    #: replace one that has the same source and destination.
    replace: bool = False


class IntentionDeleteRequest(Write, frozen=True, kw_only=True):
    """Delete an intention. `source` is `[NAMESPACE/]SERVICE`; the destination is in the request's namespace."""

    source: str
    destination: str


class IntentionCheckRequest(Query, frozen=True, kw_only=True):
    """Ask whether a connection would be allowed. The names are as in `IntentionDeleteRequest`."""

    source: str
    destination: str


class IntentionCheckResponse(Answer, frozen=True, kw_only=True):
    """`intention`: the one that decides; None: the default does."""

    allowed: bool = False
    intention: Intention | None = None


class IntentionListResponse(Answer, frozen=True, kw_only=True):
    """Intentions by destination and source."""

    intentions: tuple[Intention, ...] = ()


class MeshUpstream(Wire, frozen=True, kw_only=True):
    """An upstream that running allocations have. Services are named `NAMESPACE/SERVICE`."""

    source: str
    destination: str
    allowed: bool = False
    #: healthy instances of the destination that are in the mesh; 0 if the source may not connect.
    healthy: int = 0


class MeshStatusResponse(Answer, frozen=True, kw_only=True):
    """The upstreams, and the running allocations that are in the mesh."""

    upstreams: tuple[MeshUpstream, ...] = ()
    alloc_ids: tuple[str, ...] = ()


class MeshTrafficResponse(Answer, frozen=True, kw_only=True):
    """The counters of one allocation."""

    traffic: tuple[Traffic, ...] = ()
    #: why the proxy does not serve the allocation as it should.
    problem: str = ""


class MeshRotateRequest(Write, frozen=True, kw_only=True):
    """Replace the root certificate of the mesh."""

    #: stop trusting the earlier roots at once.
    revoke: bool = False


class MeshRotateResponse(Answer, frozen=True, kw_only=True):
    """The new root."""

    root_id: str = ""


class MeshTrustRequest(Query, frozen=True, kw_only=True):
    """A node asks whom its proxy may accept. `state_index`: a server waits until it knows as much."""

    node_id: str
    secret_id: str
    state_index: int = 0
    namespaces: tuple[str, ...] = ()


class MeshTrustResponse(Answer, frozen=True, kw_only=True):
    """The trusted roots in PEM, the id of the one that signs, and the intentions of these namespaces."""

    roots: str = ""
    root_id: str = ""
    intentions: tuple[Intention, ...] = ()


class MeshSignRequest(Query, frozen=True, kw_only=True):
    """A node asks for the certificate of a service of one of its allocations."""

    node_id: str
    secret_id: str
    alloc_id: str
    service: str
    #: in PEM.
    public_key: str


class MeshSignResponse(Answer, frozen=True, kw_only=True):
    """`chain`: the certificate and any intermediate ones, in PEM."""

    chain: str = ""
    root_id: str = ""
    ttl_ns: int = 0


# fmt: off
INTENTION_PUT = Operation(
    "Intention.Upsert", IntentionPutRequest, Empty, Kind.WRITE,
    needs=InNamespace("write-intentions"), http="PUT /v1/connect/intention")
INTENTION_DELETE = Operation(
    "Intention.Delete", IntentionDeleteRequest, Empty, Kind.WRITE,
    needs=InNamespace("write-intentions"), http="DELETE /v1/connect/intention")
INTENTION_LIST = Operation(
    "Intention.List", Query, IntentionListResponse, Kind.READ,
    needs=Filtered("read-intentions"), http="GET /v1/connect/intentions")
INTENTION_CHECK = Operation(
    "Intention.Check", IntentionCheckRequest, IntentionCheckResponse, Kind.READ,
    needs=InNamespace("read-intentions"), http="GET /v1/connect/intentions/check")
MESH_STATUS = Operation(
    "Connect.Status", Query, MeshStatusResponse, Kind.READ, needs=Filtered("read-job"), http="GET /v1/connect/status")
MESH_TRAFFIC = Operation(
    "Allocations.Traffic", IdQuery, MeshTrafficResponse, Kind.READ, served_by="node",
    needs=InNamespace("read-job", of=Target("allocation")), http="GET /v1/client/allocation/{id}/traffic")
MESH_ROTATE = Operation(
    "Connect.Rotate", MeshRotateRequest, MeshRotateResponse, Kind.AT_MOST_ONCE,
    needs=InCluster("keyring:rotate"), http="PUT /v1/connect/rotate")
NODE_MESH_TRUST = Operation(
    "Node.WatchMesh", MeshTrustRequest, MeshTrustResponse, Kind.LOCAL_READ, needs=OwnNode(), http=None)
NODE_MESH_SIGN = Operation(
    "Node.SignMesh", MeshSignRequest, MeshSignResponse, Kind.LEADER_READ, needs=OwnNode(), http=None)
