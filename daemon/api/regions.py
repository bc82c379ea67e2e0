"""Messages about regions, and from one region to another. Pure."""

from __future__ import annotations

from daemon.api.base import Answer, Empty, Query
from daemon.api.operation import operation
from daemon.model.base import Wire
from daemon.model.key import EnrolledKey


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


class RegionResponse(Wire, frozen=True, kw_only=True):
    """The answer of the other region."""

    body: bytes


class RevokedKeysRequest(Query, frozen=True, kw_only=True):
    """Ask a region for the keys that it has revoked after this index of its log."""

    after_index: int = 0


class RevokedKeysResponse(Answer, frozen=True, kw_only=True):
    """These keys."""

    keys: tuple[EnrolledKey, ...] = ()


REGION_LIST = operation("Region.List", Query, RegionListResponse, target="agent")
REGION_ASK = operation("Region.Ask", RegionRequest, RegionResponse, target="agent", server_only=True)
REGION_STREAM = operation(
    "Region.Stream", RegionRequest, Empty, target="agent", stream=True, server_only=True
)
KEY_REVOKED = operation("Key.Revoked", RevokedKeysRequest, RevokedKeysResponse, server_only=True)
