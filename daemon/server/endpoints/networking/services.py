"""Service.*: the services and their instances, for people and for programs that look for an address."""

from collections import Counter
from collections.abc import Callable, Iterable

from daemon.api import catalog as api
from daemon.api.access import Role
from daemon.api.base import Empty, Query
from daemon.model.networking.service import chosen, read_choose
from daemon.rpc.dispatch import Call, handles, require
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import blocking, check_namespace, listed, namespace_of, page
from daemon.state.commands import ServiceDelete


class ServiceEndpoints(Endpoints):
    """Handlers about services."""

    @handles(api.SERVICE_LIST)
    async def list(self, request: Query, call: Call) -> api.ServiceListResponse:
        """All services of a namespace, or of all of them (`*`)."""
        state = self._context.state
        is_listed = listed(request, call)
        if call.caller.role is not Role.HTTP:
            # over HTTP an unknown namespace is no error: programs such as Traefik expect an empty list
            check_namespace(state, request, call)

        def read() -> api.ServiceListResponse:
            keys = (
                key
                for key in state.services.names()
                if is_listed(key[0]) and key[1].startswith(request.prefix)
            )
            found, token = page(keys, lambda key: "\0".join(key), request)
            return api.ServiceListResponse(
                index=max(state.table_index("services"), 1),
                services=tuple(self._stub(*key) for key in found),
                next_token=token,
            )

        return await blocking(self._context, request, read, "services")

    def _stub(self, namespace: str, name: str) -> api.ServiceStub:
        instances = self._context.state.services.named(namespace, name)
        return api.ServiceStub(
            service_name=name,
            namespace=namespace,
            tags=tuple(sorted({tag for each in instances for tag in each.tags})),
            instances=dict(Counter(str(each.status) for each in instances)),
        )

    @handles(api.SERVICE_GET)
    async def get(self, request: api.ServiceGetRequest, call: Call) -> api.ServiceGetResponse:
        """The instances of one service. Raises: InvalidInput, when `choose` cannot be read."""
        state = self._context.state
        namespace = namespace_of(request.namespace)
        name = require(request.name, "a service's name")
        choose = read_choose(request.choose) if request.choose else None

        def read() -> api.ServiceGetResponse:
            found = state.services.named(namespace, name)
            if request.passing:
                found = [each for each in found if each.is_usable]
            taken, token = page(found, lambda each: each.id, request)
            if choose is not None:
                taken = chosen(taken, *choose)
            index = max(state.services.index(namespace, name), 1)
            names = {node.id: node.name for each in taken if (node := state.node(each.node_id)) is not None}
            return api.ServiceGetResponse(
                index=index, instances=tuple(taken), node_names=names, next_token=token
            )

        return await blocking(self._context, request, read, ("services", (namespace, name)))

    @handles(api.JOB_SERVICES)
    async def of_job(self, request: api.IdQuery, call: Call) -> api.ServiceGetResponse:
        """The instances of all allocations of a job."""
        state = self._context.state
        return await self._of(
            request, lambda: (each.id for each in state.allocs_by_job(*call.target.key, brief=True))
        )

    @handles(api.ALLOC_SERVICES)
    async def of_alloc(self, request: api.IdQuery, call: Call) -> api.ServiceGetResponse:
        """The instances of one allocation."""
        return await self._of(request, lambda: [call.target.id])

    async def _of(self, request: Query, alloc_ids: Callable[[], Iterable[str]]) -> api.ServiceGetResponse:
        state = self._context.state

        def read() -> api.ServiceGetResponse:
            found = (each for id_ in alloc_ids() for each in state.services.offered(id_))
            taken, token = page(sorted(found, key=lambda each: each.id), lambda each: each.id, request)
            index = max(state.table_index("services"), 1)
            return api.ServiceGetResponse(index=index, instances=tuple(taken), next_token=token)

        return await blocking(self._context, request, read, "services")

    @handles(api.SERVICE_DELETE)
    async def delete(self, request: api.ServiceDeleteRequest, call: Call) -> Empty:
        """Remove one instance. Raises: NotFound."""
        return await self._commit(
            ServiceDelete(
                time_ns=self._context.clock.now_ns(),
                namespace=namespace_of(request.namespace),
                name=require(request.name, "a service's name"),
                id=require(request.id, "the instance's id"),
            )
        )
