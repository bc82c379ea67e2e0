"""Namespace.*: create, read and delete namespaces."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.jobspec.rules.scopes import check_namespace_spec
from daemon.jobspec.validate import errors
from daemon.model.enums import JobStatus
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.scopes import Namespace
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints
from daemon.server.places import beyond_limits
from daemon.server.queries import blocking, page
from daemon.state.commands import NamespaceDelete, NamespaceUpsert

_WARNINGS_MAX = 20


class NamespaceEndpoints(Endpoints):
    """Handlers of Namespace.*."""

    @handles(api.NAMESPACE_PUT)
    async def put(self, request: api.NamespacePutRequest, call: Call) -> api.NamespacePutResponse:
        """Create or replace a namespace. Raises: InvalidInput."""
        if problems := errors(check_namespace_spec(request.spec)):
            raise InvalidInput(f"the namespace is not valid: {'; '.join(map(str, problems))}")
        spec, stored = request.spec, self._context.state.scopes.namespace(request.spec.name)
        if request.keeps_restricted and stored is not None:
            spec = replace(
                spec, restricted=stored.restricted, max_priority=spec.max_priority or stored.max_priority
            )
        command = NamespaceUpsert(time_ns=self._context.clock.now_ns(), namespace=spec)
        changes = await self._context.propose(command)
        warnings = tuple(islice(self._warnings(spec), _WARNINGS_MAX))
        return api.NamespacePutResponse(index=changes.index, warnings=warnings)

    def _warnings(self, space: Namespace) -> Iterator[str]:
        state = self._context.state
        if state.scopes.node_pool(space.default_pool) is None:
            yield f"the default node pool {space.default_pool!r} does not exist; `encamp node pool apply` creates it"
        for key, job, _ in state.jobs_from((space.name, ""), children=False):
            if key[0] != space.name:
                return
            if job.status != JobStatus.DEAD and (
                problems := beyond_limits(state, job, space, is_stored=True)
            ):
                yield f"job {job.id!r} keeps running until it is stopped or changed, although: {problems[0]}"

    @handles(api.NAMESPACE_DELETE)
    async def delete(self, request: api.NameWrite, call: Call) -> api.Empty:
        """Delete a namespace with its ended jobs. Raises: NotFound, Conflict, InvalidInput."""
        command = NamespaceDelete(time_ns=self._context.clock.now_ns(), name=self._find(request.name).name)
        return api.Empty(index=(await self._context.propose(command)).index)

    @handles(api.NAMESPACE_LIST)
    async def list(self, request: api.Query, call: Call) -> api.NamespaceListResponse:
        """The namespaces in which the caller has some right."""
        state = self._context.state

        def read() -> api.NamespaceListResponse:
            names = (each for each in state.scopes.namespaces() if each.startswith(request.prefix))
            taken, token = page(filter(call.rights.has_any, names), str, request)
            return api.NamespaceListResponse(
                index=max(1, state.table_index("settings")),
                namespaces=tuple(map(self._find, taken)),
                next_token=token,
            )

        return await blocking(self._context, request, read, "settings")

    @handles(api.NAMESPACE_GET)
    async def get(self, request: api.NameQuery, call: Call) -> api.NamespaceResponse:
        """One namespace. A caller without any right in it does not learn whether it exists."""
        if not call.rights.has_any(request.name):
            call.require("read-job", request.name)

        def read() -> api.NamespaceResponse:
            found = self._find(request.name)
            return api.NamespaceResponse(index=max(1, found.modify_index), namespace=found)

        return await blocking(self._context, request, read, "settings")

    def _find(self, name: str) -> Namespace:
        found = self._context.state.scopes.namespace(name)
        if found is None:
            raise NotFound(f"namespace not found: {name[:140]!r}; `encamp namespace list` lists them")
        return found
