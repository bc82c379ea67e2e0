"""Route.* and Ingress.*, and the query with which ingress nodes follow the routes."""

import re

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.jobspec.rules.problem import Report
from daemon.jobspec.rules.routes import check_route
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.networking.ingress import Attempts, IngressConfig
from daemon.model.networking.route import ACME, NO_TLS, Route
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.node_secret import authenticate
from daemon.server.controllers.ingress.certificates import AUTHORITY
from daemon.server.controllers.ingress.status import Status
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import check_namespace, find, listed, namespace_of
from daemon.state.commands import CertificatesUpdate, Command, IngressAcmePut, IngressApprove, IngressUiPut
from daemon.state.routes import proof_of

_WAIT_MAX_S = 60.0
#: the failed orders after which only an operator can cut the wait short: all namespaces share the rate limits.
_RETRIES_MAX = 5
_UNAPPROVED = "unapproved"


class IngressEndpoints(Endpoints):
    """The handlers."""

    def _status(self) -> Status:
        return Status(self._context.state, self._leader().routes, self._context.clock.wall_ns())

    async def _propose(self, command: Command) -> api.Empty:
        """Stamp a command with the current time, and propose it."""
        return await self._commit(replace(command, time_ns=self._context.clock.now_ns()))

    @handles(api.ROUTE_LIST)
    async def list(self, request: api.RouteListRequest, call: Call) -> api.RouteListResponse:
        """List the routes with their status. Only operators see the web UI's route, which has no job."""
        check_namespace(self._context.state, request, call)
        status = self._status()
        is_listed = listed(request, call)
        routes = []
        for backend in self._leader().routes.backends.values():
            claim = backend.claim
            if request.host not in ("", claim.route.host) or request.job not in ("", claim.job_id):
                continue
            may_see = is_listed(claim.namespace) if claim.job_id else call.rights.has("operator:read")
            if may_see:
                routes.append(status.route(backend))
        return api.RouteListResponse(index=self._context.state.index, routes=tuple(routes))

    @handles(api.ROUTE_RETRY)
    async def retry(self, request: api.RouteRetryRequest, call: Call) -> api.Empty:
        """Retry a failed order of a certificate now, or replace the certificate. Raises: NotFound, Conflict."""
        routes = self._leader().routes
        is_operator = call.rights.has("operator:write")
        routes.refresh()
        owners = {
            each.claim.namespace for each in routes.backends.values() if each.claim.route.host == request.host
        }
        is_owner = namespace_of(request.namespace) in owners
        if not owners or not (is_owner or is_operator):
            raise NotFound(f"there is no route for {request.host[:260]!r}")
        rows = self._context.state.routes.certificates
        if request.replace:
            served = routes.served.get(request.host)
            row = rows.get(f"{served.source}/{request.host}") if served is not None else None
            if not is_operator or row is None:
                raise Conflict(
                    "only an operator can replace a certificate, and only one from ACME or the cluster"
                )
            # clearing the issuer forces a renewal, because a certificate from a different issuer is due at once
            return await self._propose(
                CertificatesUpdate(time_ns=0, issued=(replace(row, issuer="", attempts=Attempts()),))
            )
        row = rows.get(f"{ACME}/{request.host}")
        if row is None or not row.attempts.next_ns:
            raise Conflict(
                f"no attempt to get a certificate for {request.host} is waiting; see `encamp route status`"
            )
        if row.attempts.orders >= _RETRIES_MAX and not is_operator:
            raise Conflict(
                f"{row.attempts.orders} orders have failed; wait for the next attempt, or ask an operator"
            )
        return await self._propose(
            CertificatesUpdate(time_ns=0, attempts={row.id: replace(row.attempts, checks=0, next_ns=0)})
        )

    @handles(api.INGRESS_ROOT)
    async def root(self, request: api.Query, call: Call) -> api.IngressRootResponse:
        """The root certificate of the cluster's authority for routes. Raises: NotFound."""
        if (authority := self._context.state.table("authorities").get(AUTHORITY)) is None:
            raise NotFound("the certificate authority for routes is created when a route first needs it")
        return api.IngressRootResponse(index=authority.modify_index, root=authority.signing_root.certificate)

    @handles(api.INGRESS_STATUS)
    async def status(self, request: api.Query, call: Call) -> api.IngressStatusResponse:
        state = self._context.state
        settings = self._context.state.routes.settings
        return api.IngressStatusResponse(
            index=state.index, nodes=tuple(self._status().nodes), acme=settings.acme, ui=settings.ui
        )

    @handles(api.INGRESS_APPROVE)
    async def approve(self, request: api.IngressApproveRequest, call: Call) -> api.Empty:
        """Approve an ingress node, or revoke its approval. Raises: NotFound."""
        # a node that was garbage collected may come back, so its approval can be revoked by its id
        if request.revoke and request.id in self._context.state.routes.settings.approved:
            return await self._propose(IngressApprove(time_ns=0, node_id=request.id))
        node = find(self._context.state, "node", request.id)
        return await self._propose(
            IngressApprove(time_ns=0, node_id=node.id, proof="" if request.revoke else proof_of(node))
        )

    @handles(api.INGRESS_ACME)
    async def acme(self, request: api.IngressAcmeRequest, call: Call) -> api.Empty:
        """Register the ACME account or, without settings, remove it. Raises: InvalidInput."""
        if (acme := request.acme) is None:
            return await self._propose(IngressAcmePut(time_ns=0))
        for text, form, what in (
            (acme.email, r"[^@\s,]{1,64}@[^@\s,]{1,253}", "an email address"),
            (acme.directory, r"https://\S{1,1000}", "the https URL of an ACME directory"),
            (
                acme.resolver,
                r"|(\d+(\.\d+){3}|\[[0-9a-f:]+\])(:\d{1,5})?",
                "a name server such as 10.0.0.1 or [fd00::1]:53",
            ),
        ):
            if not re.fullmatch(form, text):
                raise InvalidInput(f"{text[:100]!r} is not {what}")
        return await self._propose(
            await self._leader().certificates.register(acme, accepts_terms=request.accept_terms)
        )

    @handles(api.INGRESS_UI)
    async def ui(self, request: api.IngressUiRequest, call: Call) -> api.Empty:
        """Set or remove the route of the web UI. Raises: InvalidInput, Conflict."""
        route = request.route
        if route is not None:
            report = Report()
            check_route(route, report)
            is_plain = (
                route == Route(host=route.host, tls=route.tls, allow=route.allow) and route.tls != NO_TLS
            )
            report.need(is_plain, "", 'it can have only host, allow, and a tls other than "none"')
            is_secure = self._config.acl.enabled and bool(self._config.inherited.get("tls.auto"))
            report.need(
                is_secure, "", "the servers need acl.enabled and tls.auto, which `encamp cluster init` sets"
            )
            if report.problems:
                raise InvalidInput(
                    "the route of the web UI was refused: " + "; ".join(map(str, report.problems))
                )
        return await self._propose(IngressUiPut(time_ns=0, route=route))

    @handles(api.NODE_WATCH_INGRESS)
    async def watch(self, request: api.IngressWatchRequest, call: Call) -> api.IngressWatchResponse:
        """Take an ingress node's report, and wait for a configuration or upstreams that it does not have yet.

        A node that is not approved gets no routes. Raises: NotFound, PermissionDenied.
        """
        context = self._context
        wait_s = min(_WAIT_MAX_S, request.max_query_time_ns / NS_PER_S)
        until_s = context.clock.mono_s() + wait_s
        node = authenticate(context.state, request.node_id, request.secret_id)
        self._leader().routes.heard(node, request.report, wait_s)
        while True:
            routes = self._leader().routes
            if not routes.pools_version:
                routes.refresh()
            is_approved = routes.is_approved(authenticate(context.state, request.node_id, request.secret_id))
            config_version = routes.config_version if is_approved else _UNAPPROVED
            pools_version = routes.pools_version if is_approved else _UNAPPROVED
            has_new_config = config_version != request.config_version
            has_new_pools = pools_version != request.pools_version
            left_s = until_s - context.clock.mono_s()
            if has_new_config or has_new_pools or left_s <= 0:
                break
            await routes.changed.wait_past(routes.changed.value, left_s)
        config = routes.config if is_approved else IngressConfig()
        pools = routes.pools if is_approved else {}
        sends_probes = is_approved and has_new_pools
        return api.IngressWatchResponse(
            index=context.state.index,
            config_version=config_version,
            pools_version=pools_version,
            config=config if has_new_config else None,
            pools=pools if has_new_pools else None,
            suspected=routes.suspected if is_approved else (),
            checks=routes.checks if sends_probes else {},
            first_probes=routes.first_probes if sends_probes else (),
            awaited=routes.awaited if sends_probes else (),
            departures=tuple(routes.departures.values()) if sends_probes else (),
        )

    @handles(api.NODE_AWAIT_RELEASE)
    async def await_release(self, request: api.AwaitReleaseRequest, call: Call) -> api.AwaitReleaseResponse:
        """Wait until all ingress nodes are done with an allocation, or it needs overtime; or grant that.

        Raises: NotFound, PermissionDenied.
        """
        context = self._context
        until_s = context.clock.mono_s() + min(_WAIT_MAX_S, request.max_query_time_ns / NS_PER_S)
        node = authenticate(context.state, request.node_id, request.secret_id)
        if request.wants_overtime:
            await self._grant_overtime(request.alloc_id, node.id, until_s)
            return api.AwaitReleaseResponse(index=context.state.index)
        while True:
            routes = self._leader().routes
            answer = api.AwaitReleaseResponse(
                index=context.state.index,
                is_released=routes.is_released(request.alloc_id, node.id),
                needs_overtime=routes.needs_overtime(request.alloc_id, node.id),
            )
            left_s = until_s - context.clock.mono_s()
            if answer.is_released or answer.needs_overtime or left_s <= 0:
                return answer
            await routes.releases.wait_past(routes.releases.value, left_s)

    async def _grant_overtime(self, alloc_id: str, node_id: str, until_s: float) -> None:
        """The allocation is listed only while its node waits for this call, and so sends no stop signal."""
        routes = self._leader().routes
        if not routes.needs_overtime(alloc_id, node_id):
            return
        with routes.overtime(alloc_id):
            while self._leader().routes.needs_overtime(alloc_id, node_id):
                if (left_s := until_s - self._context.clock.mono_s()) <= 0:
                    return
                await routes.releases.wait_past(routes.releases.value, left_s)
