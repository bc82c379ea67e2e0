"""Messages about namespaces. Pure."""

from daemon.api.access import InCluster
from daemon.api.acl import NameQuery, NameWrite
from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.api.resource import Resource
from daemon.model.scopes import Namespace


class NamespacePutRequest(Write, frozen=True, kw_only=True):
    """Create or replace a namespace."""

    spec: Namespace
    #: the client does not know `restricted`, so its stored value stays, as do encamp's other fields if unset.
    keeps_restricted: bool = False


class NamespacePutResponse(Answer, frozen=True, kw_only=True):
    """`warnings`: about jobs that keep running, although the new limits do not allow them."""

    warnings: tuple[str, ...] = ()


class NamespaceResponse(Answer, frozen=True, kw_only=True):
    """One namespace."""

    namespace: Namespace


class NamespaceListResponse(Answer, frozen=True, kw_only=True):
    """The namespaces in which the caller has some right, by name."""

    namespaces: tuple[Namespace, ...] = ()


# fmt: off
NAMESPACE_PUT = Operation(
    "Namespace.UpsertNamespace", NamespacePutRequest, NamespacePutResponse, Kind.WRITE, is_shared=True,
    needs=InCluster("cluster:manage"), http="PUT /v1/namespace/{spec.name}")
NAMESPACE_DELETE = Operation(
    "Namespace.DeleteNamespace", NameWrite, Empty, Kind.WRITE, is_shared=True,
    needs=InCluster("cluster:manage"), http="DELETE /v1/namespace/{name}")
NAMESPACE_LIST = Operation(
    "Namespace.ListNamespaces", Query, NamespaceListResponse, Kind.READ,
    needs=InCluster("self:read"), http="GET /v1/namespaces")
NAMESPACE_GET = Operation(
    "Namespace.GetNamespace", NameQuery, NamespaceResponse, Kind.READ,
    needs=InCluster("self:read"), http="GET /v1/namespace/{name}")

NAMESPACES = Resource(
    noun="namespace", row=Namespace, table="namespaces", topic="settings", command="namespace", suffix="namespace",
    list=NAMESPACE_LIST, get=NAMESPACE_GET, put=NAMESPACE_PUT, delete=NAMESPACE_DELETE)
