"""Namespace.*: create, read and delete namespaces."""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.jobspec.rules.scopes import check_namespace_spec
from daemon.jobspec.validate import errors
from daemon.model.enums import JobStatus
from daemon.model.errors import InvalidInput
from daemon.model.scopes import Namespace
from daemon.rpc.dispatch import Call
from daemon.server.endpoints.resource import ResourceEndpoints
from daemon.server.places import beyond_limits
from daemon.state.commands import NamespaceUpsert

_WARNINGS_MAX = 20


class NamespaceEndpoints(ResourceEndpoints):
    """Handlers of Namespace.*."""

    resource = api.NAMESPACES

    def visible(self, request: Any, call: Call) -> Iterable[Any]:
        """The namespaces in which the caller has some right."""
        scopes = self._context.state.scopes
        return map(scopes.namespace, filter(call.rights.has_any, scopes.namespaces()))

    def find(self, key: str, call: Call) -> Any:
        """A caller without any right in a namespace does not learn whether it exists."""
        if not call.rights.has_any(key):
            call.require("read-job", key)
        return self._found(self._context.state.scopes.namespace(key), key)

    async def put(self, request: api.NamespacePutRequest, call: Call) -> api.NamespacePutResponse:
        """Create or replace a namespace. Raises: InvalidInput."""
        if problems := errors(check_namespace_spec(request.spec)):
            raise InvalidInput(f"the namespace is not valid: {'; '.join(map(str, problems))}")
        spec = request.spec
        stored = self._context.state.scopes.namespace(request.spec.name)
        if request.keeps_restricted and stored is not None:
            spec = replace(
                spec,
                restricted=stored.restricted,
                max_priority=spec.max_priority or stored.max_priority,
                route_hosts=spec.route_hosts or stored.route_hosts,
                allowed_devices=spec.allowed_devices or stored.allowed_devices,
                allowed_plugin_drivers=spec.allowed_plugin_drivers or stored.allowed_plugin_drivers,
            )
        command = NamespaceUpsert(time_ns=self._context.clock.now_ns(), namespace=spec)
        changes = await self._context.propose(command)
        warnings = tuple(islice(self._warnings(spec), _WARNINGS_MAX))
        return api.NamespacePutResponse(index=changes.index, warnings=warnings)

    def _warnings(self, space: Namespace) -> Iterator[str]:
        state = self._context.state
        if state.scopes.node_pool(space.default_pool) is None:
            yield f"the default node pool {space.default_pool!r} does not exist; `encamp node pool apply` creates it"
        if not space.restricted and (space.allowed_devices or space.allowed_plugin_drivers):
            yield "without restricted = true, allowed_devices and allowed_plugin_drivers limit nothing"
        for key, job, _ in state.jobs_from((space.name, ""), children=False):
            if key[0] != space.name:
                return
            if job.status == JobStatus.DEAD:
                continue
            if problems := beyond_limits(state, job, space, is_stored=True):
                yield f"job {job.id!r} keeps running until it is stopped or changed, although: {problems[0]}"
