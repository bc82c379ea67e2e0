"""Quota.*: quotas and their usage."""

from base64 import b64encode
from collections.abc import Iterable
from hashlib import sha256
from typing import Any

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.base import encode
from daemon.model.errors import InvalidInput
from daemon.model.scheduling.quota import QuotaSpec, QuotaUsage, StoredQuota, limit_faults, used_of
from daemon.model.security.acl import as_kind, check_name, check_text
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import blocks_on
from daemon.server.endpoints.resource import ResourceEndpoints
from daemon.server.queries import blocking
from daemon.state.commands import QuotaUpsert

#: quotas and namespaces; the usage.
_SPECS, _USAGE = "settings", "quota_usage"


class QuotaEndpoints(ResourceEndpoints):
    """Handlers of Quota.*."""

    resource = api.QUOTAS

    def visible(self, request: Any, call: Call) -> Iterable[StoredQuota]:
        """All quotas with quota:read, and otherwise those of the caller's namespaces."""
        if call.rights.has("quota:read"):
            return self._table.values()
        attached = self._attached(call)
        return (quota for quota in self._table.values() if quota.name in attached)

    def find(self, key: str, call: Call) -> Any:
        """Raises: PermissionDenied, whether or not a quota that the caller may not read exists; NotFound."""
        if key not in self._attached(call):
            call.require("quota:read")
        return self._found(self._table.get(key), key)

    def shown(self, row: StoredQuota) -> QuotaSpec:
        """Without what only this region stores."""
        return as_kind(QuotaSpec, row)

    async def put(self, request: api.QuotaPutRequest, call: Call) -> api.Empty:
        """Create or replace a quota."""
        context = self._context
        quota = request.quota
        check_name("quota", quota.name)
        check_text("description", quota.description)
        if faults := [fault for _, fault in limit_faults(quota)]:
            raise InvalidInput(f"quota {quota.name!r} is not valid: {'; '.join(faults[:5])}")
        limits = (
            replace(each, hash=sha256(encode(replace(each, hash=b""))).digest()) for each in quota.limits
        )
        quota = replace(quota, limits=tuple(limits))
        command = QuotaUpsert(time_ns=context.clock.now_ns(), quota=quota, region=context.region)
        return await self._commit(command)

    async def delete(self, request: Any, call: Call) -> api.Empty:
        """Delete a quota that no namespace uses. The apply rule reports one that is missing."""
        return await self._delete(check_name("quota", request.name))

    @blocks_on(_SPECS)
    def get(self, request: Any, call: Call) -> api.QuotaResponse:
        """One quota, with those of its namespaces in which the caller has rights."""
        quota = self.shown(self.find(request.name, call))
        names = tuple(self._attached(call).get(quota.name, ()))
        return api.QuotaResponse(index=self._index, quota=quota, namespaces=names)

    @handles(api.QUOTA_USAGE_LIST)
    @blocks_on(_SPECS, _USAGE)
    def list_usages(self, request: api.Query, call: Call) -> api.QuotaUsageListResponse:
        """The usage of the quotas that the caller may read."""
        taken, token = self._page(self.visible(request, call), request)
        usages = tuple(map(self._usage, taken))
        index = max([self._index, *(each.modify_index for each in usages)])
        return api.QuotaUsageListResponse(index=index, usages=usages, next_token=token)

    @handles(api.QUOTA_USAGE_GET)
    async def get_usage(self, request: api.NameQuery, call: Call) -> api.QuotaUsageResponse:
        """The usage of one quota in this region."""

        def read() -> api.QuotaUsageResponse:
            usage = self._usage(self.find(request.name, call))
            return api.QuotaUsageResponse(index=usage.modify_index, usage=usage)

        return await blocking(self._context, request, read, _SPECS, (_USAGE, request.name))

    def _attached(self, call: Call) -> dict[str, list[str]]:
        """Quota -> the namespaces that use it and in which the caller has rights, sorted."""
        found: dict[str, list[str]] = {}
        for space in sorted(self._context.state.table("namespaces").values(), key=lambda space: space.name):
            if space.quota and call.rights.has_any(space.name):
                found.setdefault(space.quota, []).append(space.name)
        return found

    def _usage(self, quota: StoredQuota) -> QuotaUsage:
        row = self._context.state.table("quota_usage").get(quota.name)
        assert row is not None, "a quota and its usage are created together"
        limit = quota.limit_in(quota.region)
        used = {}
        if limit is not None:
            amounts = used_of(limit.region_limit, row.amounts)
            used[b64encode(limit.hash).decode()] = replace(limit, region_limit=amounts)
        index = max(row.modify_index, quota.modify_index)
        return QuotaUsage(name=quota.name, used=used, create_index=row.create_index, modify_index=index)
