"""Messages by which a node keeps a copy of the catalog, from which it answers Consul's HTTP API. Pure."""

from daemon.api.access import OwnNode
from daemon.api.base import Answer, Query
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.networking.consul import CatalogMember
from daemon.model.networking.service import ServiceInstance


class CatalogService(Wire, frozen=True, kw_only=True):
    """All instances of one service, by its name in lower case; none when it has been removed."""

    namespace: str
    name: str
    instances: tuple[ServiceInstance, ...] = ()


class PublicKey(Wire, frozen=True, kw_only=True):
    """One item of a variable that the servers' configuration has made public."""

    key: str
    value: str
    create_index: int = 0
    modify_index: int = 0


class CatalogRequest(Query, frozen=True, kw_only=True):
    """Ask for what has changed. The query blocks until something has."""

    node_id: str
    secret_id: str
    namespaces: tuple[str, ...] = ()
    #: the index and the digests of the last answer; -1: there was none.
    known_index: int = -1
    members_digest: str = ""
    keys_digest: str = ""


class CatalogResponse(Answer, frozen=True, kw_only=True):
    """What has changed. With `next_token`, more services follow."""

    #: these are all services, and not only those that have changed.
    is_whole: bool = False
    services: tuple[CatalogService, ...] = ()
    #: None: they have not changed.
    members: tuple[CatalogMember, ...] | None = None
    keys: tuple[PublicKey, ...] | None = None
    members_digest: str = ""
    keys_digest: str = ""

    @property
    def has_news(self) -> bool:
        """Whether anything has changed."""
        return self.is_whole or bool(self.services) or self.members is not None or self.keys is not None


# fmt: off
NODE_CATALOG = Operation(
    "Node.ReadCatalog", CatalogRequest, CatalogResponse, Kind.LOCAL_READ, needs=OwnNode(), http=None)
