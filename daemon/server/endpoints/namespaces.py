"""Namespace.*: create, read and delete namespaces."""

from __future__ import annotations

from daemon.api import catalog as api
from daemon.jobspec.rules.scopes import check_namespace_spec
from daemon.jobspec.validate import errors
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.scopes import Namespace
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import blocking, page
from daemon.state.commands import NamespaceDelete, NamespaceUpsert


class NamespaceEndpoints(Endpoints):
    """Handlers of Namespace.*."""

    @handles(api.NAMESPACE_PUT)
    async def put(self, request: api.NamespacePutRequest, call: Call) -> api.Empty:
        """Create or replace a namespace. Raises: InvalidInput."""
        if problems := errors(check_namespace_spec(request.spec)):
            raise InvalidInput(f"the namespace is not valid: {'; '.join(map(str, problems))}")
        command = NamespaceUpsert(time_ns=self._context.clock.now_ns(), namespace=request.spec)
        return api.Empty(index=(await self._context.propose(command)).index)

    @handles(api.NAMESPACE_DELETE)
    async def delete(self, request: api.NameWrite, call: Call) -> api.Empty:
        """Delete an empty namespace. Raises: NotFound, Conflict, InvalidInput."""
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
