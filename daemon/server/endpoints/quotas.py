"""Quota.*: quotas and their usage."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Sequence
from hashlib import sha256

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.acl import as_kind, check_name, check_text
from daemon.model.base import encode
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.quota import QuotaSpec, QuotaUsage, StoredQuota, limit_faults, used_of
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import blocking, page
from daemon.state.commands import QuotaDelete, QuotaUpsert

#: quotas and namespaces; the usage.
_SPECS, _USAGE = "settings", "quota_usage"


class QuotaEndpoints(Endpoints):
    """Handlers of Quota.*."""

    @handles(api.QUOTA_PUT)
    async def put(self, request: api.QuotaPutRequest, call: Call) -> api.Empty:
        """Create or replace a quota."""
        context, quota = self._context, request.quota
        check_name("quota", quota.name)
        check_text("description", quota.description)
        if faults := [fault for _, fault in limit_faults(quota)]:
            raise InvalidInput(f"quota {quota.name!r} is not valid: {'; '.join(faults[:5])}")
        limits = (
            replace(each, hash=sha256(encode(replace(each, hash=b""))).digest()) for each in quota.limits
        )
        quota = replace(quota, limits=tuple(limits))
        command = QuotaUpsert(time_ns=context.clock.now_ns(), quota=quota, region=context.region)
        return api.Empty(index=(await context.propose(command)).index)

    @handles(api.QUOTA_DELETE)
    async def delete(self, request: api.NameWrite, call: Call) -> api.Empty:
        """Delete a quota that no namespace uses."""
        command = QuotaDelete(time_ns=self._context.clock.now_ns(), name=check_name("quota", request.name))
        return api.Empty(index=(await self._context.propose(command)).index)

    @handles(api.QUOTA_LIST)
    async def list_quotas(self, request: api.Query, call: Call) -> api.QuotaListResponse:
        """The quotas that the caller may read."""

        def read() -> api.QuotaListResponse:
            taken, token = self._page(request, call)
            quotas = tuple(as_kind(QuotaSpec, each) for each in taken)
            return api.QuotaListResponse(index=self._index(_SPECS), quotas=quotas, next_token=token)

        return await blocking(self._context, request, read, _SPECS)

    @handles(api.QUOTA_GET)
    async def get(self, request: api.NameQuery, call: Call) -> api.QuotaResponse:
        """One quota, with those of its namespaces in which the caller has rights."""

        def read() -> api.QuotaResponse:
            quota = as_kind(QuotaSpec, self._find(request.name, call))
            names = tuple(self._attached(call).get(quota.name, ()))
            return api.QuotaResponse(index=self._index(_SPECS), quota=quota, namespaces=names)

        return await blocking(self._context, request, read, _SPECS)

    @handles(api.QUOTA_USAGE_LIST)
    async def list_usages(self, request: api.Query, call: Call) -> api.QuotaUsageListResponse:
        """The usage of the quotas that the caller may read."""

        def read() -> api.QuotaUsageListResponse:
            taken, token = self._page(request, call)
            usages = tuple(map(self._usage, taken))
            index = max([self._index(_SPECS), *(each.modify_index for each in usages)])
            return api.QuotaUsageListResponse(index=index, usages=usages, next_token=token)

        return await blocking(self._context, request, read, _SPECS, _USAGE)

    @handles(api.QUOTA_USAGE_GET)
    async def get_usage(self, request: api.NameQuery, call: Call) -> api.QuotaUsageResponse:
        """The usage of one quota in this region."""

        def read() -> api.QuotaUsageResponse:
            usage = self._usage(self._find(request.name, call))
            return api.QuotaUsageResponse(index=usage.modify_index, usage=usage)

        return await blocking(self._context, request, read, _SPECS, (_USAGE, request.name))

    def _index(self, topic: str) -> int:
        return max(1, self._context.state.table_index(topic))

    def _attached(self, call: Call) -> dict[str, list[str]]:
        """Quota -> the namespaces that use it and in which the caller has rights, sorted."""
        found: dict[str, list[str]] = {}
        for space in sorted(self._context.state.table("namespaces").values(), key=lambda space: space.name):
            if space.quota and call.rights.has_any(space.name):
                found.setdefault(space.quota, []).append(space.name)
        return found

    def _page(self, request: api.Query, call: Call) -> tuple[Sequence[StoredQuota], str]:
        own = None if call.rights.has("quota:read") else self._attached(call)
        found = [
            each
            for each in self._context.state.table("quotas").values()
            if each.name.startswith(request.prefix) and (own is None or each.name in own)
        ]
        return page(sorted(found, key=lambda each: each.name), lambda each: each.name, request)

    def _find(self, name: str, call: Call) -> StoredQuota:
        """Raises: PermissionDenied, whether or not a quota that the caller may not read exists; NotFound."""
        if name not in self._attached(call):
            call.require("quota:read")
        found: StoredQuota | None = self._context.state.table("quotas").get(name)
        if found is None:
            raise NotFound(f"quota not found: {name[:140]!r}; `encamp quota list` lists them")
        return found

    def _usage(self, quota: StoredQuota) -> QuotaUsage:
        row = self._context.state.table("quota_usage").get(quota.name)
        assert row is not None, "a quota and its usage are created together"
        limit, used = quota.limit_in(quota.region), {}
        if limit is not None:
            amounts = used_of(limit.region_limit, row.amounts)
            used[b64encode(limit.hash).decode()] = replace(limit, region_limit=amounts)
        index = max(row.modify_index, quota.modify_index)
        return QuotaUsage(name=quota.name, used=used, create_index=row.create_index, modify_index=index)
