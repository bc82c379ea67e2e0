"""Messages about regions, and from one region to another. Pure."""

from daemon.api.access import InCluster, Servers
from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.security.key import EnrolledKey


class Region(Wire, frozen=True, kw_only=True):
    """One region, as the server that answers knows it."""

    name: str
    #: how many servers it has, and how many of them are there now.
    servers: int = 0
    alive: int = 0


class RegionListResponse(Answer, frozen=True, kw_only=True):
    """All regions. `region`: that of the server that answers."""

    region: str = ""
    regions: tuple[Region, ...] = ()


class RegionRequest(Wire, frozen=True, kw_only=True):
    """A request from another region, unchanged. The region that answers judges the key of the caller itself."""

    region: str
    method: str
    body: bytes
    #: the public key that the caller has proved; "": it is the asking server itself, or may control that server.
    key: str = ""
    #: of the sender, so that a refusal can name it.
    sender: str = ""
    timeout_s: float = 0.0
    #: the request has a token, so a key that is unknown there is no reason to refuse it.
    has_token: bool = False
    #: where the caller has connected from.
    address: str = ""


class RegionResponse(Wire, frozen=True, kw_only=True):
    """The answer of the other region."""

    body: bytes


class RevokedKeysRequest(Query, frozen=True, kw_only=True):
    """Ask a region for the keys that it has revoked after this index of its log."""

    after_index: int = 0


class RevokedKeysResponse(Answer, frozen=True, kw_only=True):
    """The keys that a region has revoked."""

    keys: tuple[EnrolledKey, ...] = ()


class SharedRequest(Query, frozen=True, kw_only=True):
    """Ask the authoritative region for what all regions share, with the rows that have changed after an index."""

    after_index: int = 0


class SharedTable(Wire, frozen=True, kw_only=True):
    """The keys of all rows of a table, and the changed rows, encoded."""

    keys: tuple[str, ...] = ()
    changed: dict[str, bytes] = {}


class SharedResponse(Answer, frozen=True, kw_only=True):
    """By table name."""

    tables: dict[str, SharedTable] = {}
    #: the cluster id of the responding region.
    cluster_id: str = ""
    #: its state comes from an earlier cluster, by a restore or a recovery.
    is_continued: bool = False


# fmt: off
REGION_SHARED = Operation("Region.ReadShared", SharedRequest, SharedResponse, Kind.READ, needs=Servers(), http=None)
REGION_ACCEPT = Operation(
    "Region.AcceptAuthority", Write, Empty, Kind.WRITE, needs=InCluster("cluster:manage"), http=None)
REGION_LIST = Operation(
    "Region.List", Query, RegionListResponse, Kind.READ, served_by="agent",
    needs=InCluster("status:read"), http="GET /v1/regions")
REGION_ASK = Operation(
    "Region.Ask", RegionRequest, RegionResponse, Kind.AT_MOST_ONCE, needs=Servers(), http=None, served_by="agent")
REGION_STREAM = Operation(
    "Region.Stream", RegionRequest, Empty, Kind.AT_MOST_ONCE, served_by="agent", is_stream=True,
    needs=Servers(), http=None)
KEY_REVOKED = Operation(
    "Key.Revoked", RevokedKeysRequest, RevokedKeysResponse, Kind.READ, needs=Servers(), http=None)
