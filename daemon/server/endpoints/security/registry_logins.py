"""Registry.* and Node.RegistryCredentials: people store the credentials for registries, and only nodes read them."""

from daemon.api import catalog as api
from daemon.model.security.acl import as_kind
from daemon.model.security.registry_login import (
    RegistryLogin,
    check_credentials,
    login_key,
    registry_name,
    require_lasting,
)
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.node_secret import own_alloc, task_of
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import blocking, check_namespace, listed, namespace_of, page
from daemon.state.commands import RegistryLoginDelete, RegistryLoginPut


class RegistryLoginEndpoints(Endpoints):
    """The handlers."""

    @handles(api.REGISTRY_LOGIN)
    async def login(self, request: api.RegistryLoginRequest, call: Call) -> api.Empty:
        """Store credentials. No server contacts the registry, so they are not verified."""
        registry = registry_name(request.registry)
        check_credentials(request.username, request.password)
        stored = self._context.state.table("registry_logins").get(
            login_key(namespace_of(request.namespace), registry)
        )
        if not request.is_renewed and (stored is None or stored.username != request.username):
            require_lasting(registry, request.username, request.password)
        await self._tokens.need_key()
        login = self._logins.sealed(
            namespace_of(request.namespace), registry, request.username, request.password
        )
        return await self._commit(RegistryLoginPut(time_ns=self._context.clock.now_ns(), login=login))

    @handles(api.REGISTRY_LOGOUT)
    async def logout(self, request: api.RegistryLogoutRequest, call: Call) -> api.Empty:
        """Delete credentials. Raises: NotFound."""
        command = RegistryLoginDelete(
            time_ns=self._context.clock.now_ns(),
            namespace=namespace_of(request.namespace),
            registry=registry_name(request.registry),
        )
        return await self._commit(command)

    @handles(api.REGISTRY_LIST)
    async def list(self, request: api.Query, call: Call) -> api.RegistryLoginListResponse:
        """The logins of a namespace, or of all (`*`)."""
        state = self._context.state
        is_listed = listed(request, call)
        check_namespace(state, request, call)

        def read() -> api.RegistryLoginListResponse:
            rows = [row for row in state.table("registry_logins").values() if is_listed(row.namespace)]
            taken, token = page(sorted(rows, key=lambda row: row.key), lambda row: row.key, request)
            return api.RegistryLoginListResponse(
                index=max(1, state.table_index("registry_logins")),
                next_token=token,
                logins=tuple(as_kind(RegistryLogin, row) for row in taken),
            )

        return await blocking(self._context, request, read, "registry_logins")

    @handles(api.NODE_REGISTRY_CREDENTIALS)
    async def credentials(self, request: api.TaskQuery, call: Call) -> api.RegistryCredentialsResponse:
        """The credentials for the image of a task that the node runs. Raises: PermissionDenied."""
        await self._context.catch_up(request.state_index)
        state = self._context.state
        alloc = own_alloc(state, request.node_id, request.secret_id, request.alloc_id)
        credentials = self._logins.of_task(alloc.namespace, task_of(state, alloc, request.task))
        return api.RegistryCredentialsResponse(index=state.index, credentials=credentials)
