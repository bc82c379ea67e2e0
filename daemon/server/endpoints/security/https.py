"""HTTPS.*: the certificate authority for the agents' own HTTP API (`tls { auto = true }`).

Theory: nobody verifies the name and addresses that a node reports, so its certificate has none of them. Otherwise a
node could pose as a server to browsers, and collect tokens.
"""

from daemon.api import catalog as api
from daemon.api.access import Role
from daemon.config.settings import CERTIFICATE_TTL_MAX_S
from daemon.model.base import NS_PER_S
from daemon.model.networking.addresses import parse_ip
from daemon.model.security.authority import HTTPS
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import blocking
lazy from daemon.server.authorities.signing import Names


class HttpsEndpoints(Endpoints):
    """Handlers of HTTPS.*."""

    @handles(api.HTTPS_SIGN)
    async def sign(self, request: api.HttpsSignRequest, call: Call) -> api.HttpsSignResponse:
        """Certify the key of an agent."""
        names = Names(api.NODE_NAME, [api.NODE_NAME])
        if call.caller.role in (Role.LOCAL, Role.SERVER):
            hosts = [each for each in request.names if not parse_ip(each)]
            names = Names(api.SERVER_NAME, [api.SERVER_NAME, *hosts], list(filter(parse_ip, request.names)))
        authority = await self._authorities.ensure(HTTPS)
        ttl_ns = min(request.ttl_ns, CERTIFICATE_TTL_MAX_S * NS_PER_S)
        signed = self._authorities.sign(HTTPS, request.public_key, names, ttl_ns)
        return api.HttpsSignResponse(
            index=self._context.state.index,
            certificate=signed.certificate,
            root=authority.signing_root.certificate,
        )

    @handles(api.HTTPS_WATCH)
    async def watch(self, request: api.HttpsWatchRequest, call: Call) -> api.HttpsRootResponse:
        """The root, for an agent."""
        return await blocking(self._context, request, self._read, "authorities")

    @handles(api.HTTPS_ROOT)
    async def root(self, request: api.Query, call: Call) -> api.HttpsRootResponse:
        """The CA certificate of the agents' automatic certificates."""
        return await blocking(self._context, request, self._read, "authorities")

    @handles(api.HTTPS_ROTATE)
    async def rotate(self, request: api.Write, call: Call) -> api.HttpsRootResponse:
        """Replace the CA. Clients must be given the new one."""
        await self._authorities.rotate(HTTPS, overlap_ns=0)
        return self._read()

    def _read(self) -> api.HttpsRootResponse:
        index = max(1, self._context.state.table_index("authorities"))
        if (found := self._authorities.get(HTTPS)) is None:
            return api.HttpsRootResponse(index=index)
        root = found.signing_root
        return api.HttpsRootResponse(index=index, root=root.certificate, root_expires_ns=root.expires_ns)
