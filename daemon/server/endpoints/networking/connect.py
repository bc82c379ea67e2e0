"""Intention.* and Connect.*: the service mesh, for people and for the nodes' proxies."""

from collections.abc import Iterator

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput, PermissionDenied
from daemon.model.job import TaskGroup
from daemon.model.networking.connect import AUTHORITY
from daemon.model.networking.intention import ANY, Intention, check_intention, identity, parts, spiffe_id
from daemon.model.networking.route import backend_name
from daemon.rpc.dispatch import Call, handles, require
from daemon.server import mesh
from daemon.server.auth.node_secret import authenticate, own_alloc
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import blocking, check_namespace, list_in_namespaces, listed, namespace_of
from daemon.state.commands.intentions import IntentionDelete, IntentionUpsert
lazy from daemon.server.authorities.signing import Names

#: nodes renew after half of it, so the mesh survives 36 hours without servers.
CERTIFICATE_TTL_NS = 72 * 3600 * NS_PER_S


class ConnectEndpoints(Endpoints):
    """Handlers about the service mesh."""

    @handles(api.INTENTION_PUT)
    async def put(self, request: api.IntentionPutRequest, call: Call) -> api.Empty:
        """Create or replace an intention. Raises: InvalidInput, NotFound, Conflict."""
        namespace = namespace_of(request.namespace)
        if request.intention.namespace not in ("", namespace):
            raise InvalidInput(
                f"the intention is in {request.intention.namespace!r}, but the request in {namespace!r}"
            )
        source_namespace = request.intention.source_namespace or namespace
        intention = replace(request.intention, namespace=namespace, source_namespace=source_namespace)
        check_intention(intention)
        command = IntentionUpsert(
            time_ns=self._context.clock.now_ns(), intention=intention, replace=request.replace
        )
        return await self._commit(command)

    @handles(api.INTENTION_DELETE)
    async def delete(self, request: api.IntentionDeleteRequest, call: Call) -> api.Empty:
        """Raises: NotFound."""
        source, destination = _identities(request)
        command = IntentionDelete(
            time_ns=self._context.clock.now_ns(), source=source, destination=destination
        )
        return await self._commit(command)

    @handles(api.INTENTION_LIST)
    async def list(self, request: api.Query, call: Call) -> api.IntentionListResponse:
        """The intentions whose destination is in a namespace, or in any (`*`)."""
        return await list_in_namespaces(self._context, request, call, "intentions", api.IntentionListResponse)

    def _intentions(self) -> Iterator[Intention]:
        return iter(sorted(self._context.state.table("intentions").values(), key=lambda each: each.key))

    @handles(api.INTENTION_CHECK)
    async def check(self, request: api.IntentionCheckRequest, call: Call) -> api.IntentionCheckResponse:
        """Whether a connection would be allowed. Raises: InvalidInput."""
        if ANY in request.source + request.destination:
            raise InvalidInput("a connection is between two services; name both instead of `*`")
        allowed, intention = mesh.check(self._context.state, *_identities(request))
        return api.IntentionCheckResponse(
            index=self._context.state.index, allowed=allowed, intention=intention
        )

    @handles(api.MESH_STATUS)
    async def status(self, request: api.Query, call: Call) -> api.MeshStatusResponse:
        """The upstreams of the running allocations of a namespace, or of all (`*`)."""
        state = self._context.state
        is_listed = listed(request, call)
        check_namespace(state, request, call)
        alloc_ids: list[str] = []
        groups: dict[tuple[object, ...], tuple[str, TaskGroup]] = {}
        for job in state.jobs():
            if not is_listed(job.namespace) or not any(group.connects for group in job.task_groups):
                continue
            for alloc in state.allocs_by_job(*job.key, brief=True):
                if alloc.client_terminal:
                    continue
                group = state.volumes.group_of(alloc)
                if group is not None and group.connects:
                    alloc_ids.append(alloc.id)
                    groups[job.key, alloc.job_version, group.name] = job.namespace, group
        found = {
            each for namespace, group in groups.values() for each in mesh.upstreams(state, namespace, group)
        }
        upstreams = sorted(found, key=lambda each: (each.source, each.destination, each.healthy))
        return api.MeshStatusResponse(
            index=state.index, upstreams=tuple(upstreams), alloc_ids=tuple(alloc_ids)
        )

    @handles(api.MESH_ROTATE)
    async def rotate(self, request: api.MeshRotateRequest, call: Call) -> api.MeshRotateResponse:
        """Sign with a new root. Raises: NotFound, Conflict."""
        root = await self._authorities.rotate(
            AUTHORITY, overlap_ns=0 if request.revoke else CERTIFICATE_TTL_NS
        )
        return api.MeshRotateResponse(index=self._context.state.index, root_id=root.id)

    @handles(api.NODE_MESH_TRUST)
    async def trust(self, request: api.MeshTrustRequest, call: Call) -> api.MeshTrustResponse:
        """The roots and intentions, when they have changed."""
        await self._context.catch_up(request.state_index)
        state = self._context.state
        namespaces = set(request.namespaces)

        def read() -> api.MeshTrustResponse:
            authenticate(state, request.node_id, request.secret_id)
            authority = self._authorities.get(AUTHORITY)
            roots = authority.trusted(self._context.clock.wall_ns()) if authority else ()
            return api.MeshTrustResponse(
                index=max(1, state.table_index("intentions"), authority.modify_index if authority else 0),
                roots="".join(root.certificate for root in roots),
                root_id=roots[-1].id if roots else "",
                intentions=tuple(each for each in self._intentions() if each.namespace in namespaces),
            )

        return await blocking(self._context, request, read, "intentions", ("authorities", AUTHORITY))

    @handles(api.NODE_MESH_SIGN)
    async def sign(self, request: api.MeshSignRequest, call: Call) -> api.MeshSignResponse:
        """The certificate of a service that the node runs. Raises: PermissionDenied, InvalidInput."""
        state = self._context.state
        alloc = own_alloc(state, request.node_id, request.secret_id, request.alloc_id)
        group = state.volumes.group_of(alloc)
        mesh_names: set[str] = set()
        is_route_backend = False
        if group is not None:
            for name, connect in group.connects:
                mesh_names.update((name, *connect.accepted(name)))
            if group.route_ports:
                is_route_backend = request.service == backend_name(alloc.namespace, alloc.job_id)
        if not is_route_backend and request.service not in mesh_names:
            raise PermissionDenied(
                f"allocation {alloc.id} has no service {request.service[:80]!r} in the mesh"
            )
        await self._authorities.ensure(AUTHORITY)
        uri = spiffe_id(f"{state.cluster_id}.encamp", self._context.region, alloc.namespace, request.service)
        # the ingress proxy (Caddy) verifies only DNS names, so the backend of a route needs one
        certified = Names(request.service, dns=[request.service] if is_route_backend else [], uris=[uri])
        signed = self._authorities.sign(AUTHORITY, request.public_key, certified, CERTIFICATE_TTL_NS)
        authority = await self._authorities.ensure(AUTHORITY)
        return api.MeshSignResponse(
            index=authority.modify_index,
            chain=signed.certificate + self._authorities.cross_certificates(AUTHORITY),
            root_id=authority.signing_root.id,
            ttl_ns=signed.expires_ns - self._context.clock.wall_ns(),
        )


def _identities(request: api.IntentionDeleteRequest | api.IntentionCheckRequest) -> tuple[str, str]:
    """(source, destination). The destination is always in the namespace in which the caller was authorized."""
    namespace = namespace_of(request.namespace)
    source = identity(*parts(require(request.source, "a source"), namespace))
    if "/" in require(request.destination, "a destination"):
        raise InvalidInput("the destination is a service in the request's namespace; give its name alone")
    return source, identity(namespace, request.destination)
