"""Region.*: the regions, for operators, and the requests that other regions pass on to this one."""

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.replication import TOPICS, read_shared, shared_tables
from daemon.server.endpoints.base import Endpoints, Parts
from daemon.server.queries import blocking
from daemon.state.commands import AuthoritySet


class RegionEndpoints(Endpoints):
    """Handlers about regions."""

    def __init__(self, parts: Parts) -> None:
        super().__init__(parts)
        self._shared = shared_tables(parts.context, parts.tokens)

    @handles(api.REGION_LIST)
    async def list(self, request: api.Query, call: Call) -> api.RegionListResponse:
        """All regions that this server knows, with its own."""
        return api.RegionListResponse(
            index=self._context.state.index, region=self._regions.own, regions=self._regions.counted()
        )

    @handles(api.REGION_ACCEPT)
    async def accept_authority(self, request: api.Write, call: Call) -> api.Empty:
        """Copy from the authoritative region, whichever cluster it is now."""
        if self._regions.authoritative in ("", self._regions.own):
            raise InvalidInput(
                f"region {self._regions.own!r} copies from no other region; name one that does with -region"
            )
        return await self._commit(AuthoritySet(time_ns=self._context.clock.now_ns()))

    @handles(api.REGION_ASK)
    async def ask(self, request: api.RegionRequest, call: Call) -> api.RegionResponse:
        """Answer a request from another region, with the rights that its caller has here."""
        asking = self._admit(request, call.caller)
        body = await self._parts.dispatcher.call(request.method, request.body, asking, request.timeout_s)
        return api.RegionResponse(body=body)

    @handles(api.REGION_STREAM)
    async def stream(self, request: api.RegionRequest, call: Call) -> None:
        """Like `ask`, for a stream."""
        asking = self._admit(request, call.caller)
        await self._parts.dispatcher.call(request.method, request.body, asking, stream=call.stream)

    def _admit(self, request: api.RegionRequest, caller: Caller) -> Caller:
        """Call `_caller`, and record a refusal in the audit log, because the dispatcher never sees such a request."""
        try:
            return self._caller(request, caller)
        except PermissionDenied as error:
            if self._parts.dispatcher.audit is not None and (operation := api.OPERATIONS.get(request.method)):
                stranger = Caller(Role.STRANGER, key=request.key, address=request.address)
                self._parts.dispatcher.audit.end(None, Call(operation, stranger), error)
            raise

    def _caller(self, request: api.RegionRequest, caller: Caller) -> Caller:
        """What the caller in the other region may do here. Raises: PermissionDenied, NotFound."""
        own = self._regions.own
        if request.region != own:
            raise NotFound(f"this server is in region {own!r}, and no longer in {request.region!r}")
        caller = replace(caller, address=request.address)
        if not request.key:
            return replace(caller, role=Role.LOCAL, key="", is_relayed=True)
        principal = self._keyring.identify(request.key)
        short = request.key[:12]
        if principal is None:
            raise PermissionDenied(f"the key {short} was revoked in region {own!r}", key=request.key)
        if principal.role is Role.STRANGER and request.has_token:
            return replace(caller, role=Role.GUEST, key=request.key, is_relayed=True)
        if principal.role is Role.STRANGER:
            raise PermissionDenied(
                f"region {own!r} does not know the key {short}, which region {request.sender!r} accepts: an operator "
                f"whom both know can add it with `encamp operator keys accept -region {own} NAME KEY`",
                key=request.key,
            )
        role = Role.LOCAL if principal.role is Role.SERVER else principal.role
        return replace(caller, role=role, key=request.key, node_id=principal.node_id, is_relayed=True)

    @handles(api.REGION_SHARED)
    async def shared(self, request: api.SharedRequest, call: Call) -> api.SharedResponse:
        """What other regions copy from this one."""
        state = self._context.state

        def index() -> api.Empty:
            return api.Empty(index=max(1, *map(state.table_index, TOPICS)))

        await blocking(self._context, request, index, *TOPICS)
        return read_shared(state, self._shared, request.after_index)

    @handles(api.KEY_REVOKED)
    async def revoked(self, request: api.RevokedKeysRequest, call: Call) -> api.RevokedKeysResponse:
        """The keys that were revoked here, for other regions."""
        state = self._context.state
        keys = (key for key in state.keys.all() if key.revoked and key.modify_index > request.after_index)
        return api.RevokedKeysResponse(index=state.index, keys=tuple(keys))
