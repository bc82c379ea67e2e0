"""JoinToken.*: operators create tokens, and new machines check and redeem them.

Theory: the stored token decides what a machine gets, never its request. A node gets no secret at all: its own key is
enrolled for one pool.
"""

import hmac
import re
from contextlib import suppress

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Role, refuse
from daemon.config.generated import WILDCARD
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.levels import OLDEST_VERSION
from daemon.model.networking.addresses import is_public
from daemon.model.security import join_token as tokens
from daemon.model.security.armor import armor
from daemon.model.security.join_token import JoinTicket, JoinToken, hash_secret
from daemon.rpc import probe
from daemon.rpc.dispatch import Call, handles
from daemon.rpc.keys import Kind, key_text
from daemon.server.auth.node_secret import check_secret
from daemon.server.endpoints.base import Endpoints, blocks_on
from daemon.server.endpoints.security.keys import checked_key, checked_name
from daemon.state.apply.join_tokens import refusal
from daemon.state.commands.keys import JoinTokenPut, JoinTokenRevoke, JoinTokenUse

_TTL_MAX_NS = 366 * 24 * 3600 * NS_PER_S
_LISTENERS_MAX = 4
_TABLE = "join_tokens"


class JoinEndpoints(Endpoints):
    """Handlers of JoinToken.*."""

    @handles(api.JOIN_TOKEN_CREATE)
    async def create(self, request: api.JoinTokenCreateRequest, call: Call) -> api.JoinTokenResponse:
        """Create a join token."""
        context = self._context
        if not 0 < request.ttl_ns <= _TTL_MAX_NS:
            raise InvalidInput("the lifetime of a join token must be positive, and at most a year")
        limit = tokens.SERVER_USES_MAX if request.role == "server" else 1_000_000
        if not 0 <= request.max_uses <= limit:
            raise InvalidInput(f"a token for {request.role}s has 1 to {limit} uses")
        self._require_pool(request.node_pool)
        keys = tuple(map(bytes.fromhex, self._keyring.servers()))
        # a join token can yield the cluster key, so an operator's key or an open HTTP API is not enough
        if call.bearer:
            is_trusted = call.bearer.kind == "token"
        else:
            is_trusted = call.caller.role is Role.LOCAL
        if not is_trusted:
            refuse(
                call.operation.name, "it needs a management token; or run the command on a server, as root"
            )
        addresses = tuple(sorted(filter(None, (each.rpc_address for each in context.state.servers()))))
        ticket = JoinTicket(request.role, addresses, keys, context.ids.secret(tokens.SECRET_BYTES))
        default_uses = 1 if request.role == "server" else 0  # 0: any number
        # or else all routes would go down with the first machine
        default_ingress = request.role == "server" and bool(context.state.routes.settings.approved)
        token = JoinToken(
            id=ticket.id,
            role=request.role,
            node_pool=request.node_pool,
            secret_hash=hash_secret(ticket.secret),
            expires_ns=context.clock.wall_ns() + request.ttl_ns,
            max_uses=request.max_uses or default_uses,
            ingress=default_ingress if request.ingress is None else request.ingress,
            created_by=context.who(call),
            creators=context.creators(call),
        )
        changes = await context.propose(
            JoinTokenPut(time_ns=context.clock.now_ns(), wall_ns=context.clock.wall_ns(), token=token)
        )
        return api.JoinTokenResponse(
            index=changes.index, join_token=_shown(token), text=armor(tokens.PREFIX, ticket)
        )

    @handles(api.JOIN_TOKEN_LIST)
    @blocks_on("keys")
    def list(self, request: api.Query, call: Call) -> api.JoinTokenListResponse:
        """The join tokens, without their secrets."""
        state = self._context.state
        rows = sorted(state.table(_TABLE).values(), key=lambda each: each.create_index)
        return api.JoinTokenListResponse(
            index=max(1, state.table_index("keys")),
            join_tokens=tuple(_shown(each) for each in rows if each.id.startswith(request.prefix)),
        )

    @handles(api.JOIN_TOKEN_REVOKE)
    async def revoke(self, request: api.IdWrite, call: Call) -> api.Empty:
        """Revoke a join token."""
        command = JoinTokenRevoke(time_ns=self._context.clock.now_ns(), id=request.id[:13])
        return await self._commit(command)

    @handles(api.JOIN_CHECK)
    async def check(self, request: api.JoinCheckRequest, call: Call) -> api.JoinOffer:
        """Describe the cluster to a machine with a valid token."""
        token = self._valid_token(request)
        if not request.knows_private_ports:
            raise InvalidInput(
                f"this machine's version of encamp is too old; install {OLDEST_VERSION} or newer"
            )
        state = self._context.state
        config = self._config
        offer = api.JoinOffer(
            index=state.index,
            role=token.role,
            node_pool=token.node_pool,
            region=config.region,
            datacenter=config.datacenter,
            feature_level=state.feature_level,
            wall_ns=0,
            ingress=token.ingress,
            source_address=call.caller.address,
            private_network=state.private_network.settings,
            settings={WILDCARD: False} if WILDCARD in config.inherited else {},
            servers=tuple(api.ServerPortList(server=each) for each in state.servers()),
        )
        if token.role == "server":
            if request.udp_listener:
                probe.send_datagrams(request.udp_listener)
            offer = replace(
                offer,
                servers=await self._parts.peers.listeners(state.servers()),
                unreachable=await probe.unreachable(request.listeners[:_LISTENERS_MAX]),
                settings=config.inherited,
                not_copied=config.not_inherited,
            )
        return replace(offer, wall_ns=self._context.clock.wall_ns())

    @handles(api.FEATURES)
    async def features(self, request: api.Query, call: Call) -> api.Features:
        """The feature level that all agents have, and whether ports are private, going by this server's setting."""
        state = self._context.state
        nodes = [node for node in state.nodes() if not node.lost and not node.is_too_old]
        levels = (node.feature_level for node in nodes)
        return api.Features(
            index=state.index,
            has_private_ports=WILDCARD in self._config.inherited,
            guards_ports=state.guards_ports,
            has_public_nodes=any(
                is_public(node.attributes.get("unique.network.ip-address", "")) for node in nodes
            ),
            has_private_network=state.private_network.settings is not None,
            common_level=min([state.feature_level, *levels]),
            feature_level=state.feature_level,
        )

    @handles(api.JOIN_REDEEM)
    async def redeem(self, request: api.JoinRedeemRequest, call: Call) -> api.JoinRedeemResponse:
        """Count a use, and return the machine's key file."""
        context = self._context
        token = self._valid_token(request)
        if token.role == "node":
            self._check_node_id(request)
            keys = [key_text(Kind.SERVER, bytes.fromhex(each)) for each in self._keyring.servers()]
        else:
            keys = [key_text(Kind.CLUSTER, each) for each in self._keyring.secrets().keys]
        keyrings = {}
        if token.role == "server" and self._config.data_dir:
            keyrings = {
                file.name: file.read_text() for file in self._config.data_dir.parent.glob("gossip*.keyring")
            }
        changes = await context.propose(
            JoinTokenUse(
                time_ns=context.clock.now_ns(),
                wall_ns=context.clock.wall_ns(),
                id=token.id,
                key=checked_key(request.key),
                node_id=request.node_id,
                name=checked_name(request.name),
            )
        )
        return api.JoinRedeemResponse(index=changes.index, key_file="\n".join([*keys, ""]), keyrings=keyrings)

    def _check_node_id(self, request: api.JoinRedeemRequest) -> None:
        """Refuse an id that is malformed, was removed, or belongs to a registered node with another secret."""
        if not re.fullmatch(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", request.node_id):
            raise InvalidInput("the id of a node must be a UUID in lower case")
        if why := self._context.state.scopes.removal_refusal(request.node_id):
            raise Conflict(why)
        # otherwise a token could take over a node without a key, such as that of a server
        with suppress(NotFound):
            check_secret(self._context.state, request.node_id, request.node_secret)

    def _valid_token(self, request: api.JoinCheckRequest | api.JoinRedeemRequest) -> JoinToken:
        """Raises: PermissionDenied, NotFound."""
        state = self._context.state
        token: JoinToken | None = state.table(_TABLE).get(request.id)
        if token is not None and not hmac.compare_digest(token.secret_hash, hash_secret(request.secret)):
            token = None
        if error := refusal(token, state.keys, request.key, self._context.clock.wall_ns()):
            raise error
        assert token is not None
        self._require_pool(token.node_pool)
        return token

    def _require_pool(self, name: str) -> None:
        if name == "all":
            raise InvalidInput("no node can be in the pool all, which stands for every pool; name one")
        if self._context.state.scopes.node_pool(name) is None:
            raise NotFound(
                f"there is no node pool {name[:130]!r} to join; `encamp node pool apply` creates one"
            )


def _shown(token: JoinToken) -> JoinToken:
    return replace(token, secret_hash=b"", server_keys=())
