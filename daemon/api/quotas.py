"""Messages about quotas. Pure."""

from daemon.api.access import InCluster
from daemon.api.acl import NameQuery, NameWrite
from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.api.resource import Resource
from daemon.model.scheduling.quota import QuotaSpec, QuotaUsage


class QuotaPutRequest(Write, frozen=True, kw_only=True):
    """Create or replace a quota."""

    quota: QuotaSpec


class QuotaResponse(Answer, frozen=True, kw_only=True):
    """One quota."""

    quota: QuotaSpec
    #: the namespaces that use it, as far as the caller may know them.
    namespaces: tuple[str, ...] = ()


class QuotaListResponse(Answer, frozen=True, kw_only=True):
    """Quotas by name."""

    quotas: tuple[QuotaSpec, ...] = ()


class QuotaUsageResponse(Answer, frozen=True, kw_only=True):
    """The usage of one quota in the region that answers."""

    usage: QuotaUsage


class QuotaUsageListResponse(Answer, frozen=True, kw_only=True):
    """The usage of quotas in the region that answers, by name."""

    usages: tuple[QuotaUsage, ...] = ()


_WRITE = InCluster("quota:write")
#: the handlers show all quotas with quota:read, and otherwise those of the caller's namespaces.
_READ = InCluster("self:read")

# fmt: off
QUOTA_PUT = Operation(
    "Quota.UpsertQuotaSpec", QuotaPutRequest, Empty, Kind.WRITE, is_shared=True,
    needs=_WRITE, http="PUT /v1/quota/{quota.name}")
QUOTA_DELETE = Operation(
    "Quota.DeleteQuotaSpec", NameWrite, Empty, Kind.WRITE, is_shared=True, needs=_WRITE, http="DELETE /v1/quota/{name}")
QUOTA_LIST = Operation("Quota.ListQuotaSpecs", Query, QuotaListResponse, Kind.READ, needs=_READ, http="GET /v1/quotas")
QUOTA_GET = Operation(
    "Quota.GetQuotaSpec", NameQuery, QuotaResponse, Kind.READ, needs=_READ, http="GET /v1/quota/{name}")
QUOTA_USAGE_LIST = Operation(
    "Quota.ListQuotaUsages", Query, QuotaUsageListResponse, Kind.READ, needs=_READ, http="GET /v1/quota-usages")
QUOTA_USAGE_GET = Operation(
    "Quota.GetQuotaUsage", NameQuery, QuotaUsageResponse, Kind.READ, needs=_READ, http="GET /v1/quota/usage/{name}")

QUOTAS = Resource(
    noun="quota", row=QuotaSpec, table="quotas", topic="settings", command="quota", suffix="quota",
    list=QUOTA_LIST, get=QUOTA_GET, put=QUOTA_PUT, delete=QUOTA_DELETE)
