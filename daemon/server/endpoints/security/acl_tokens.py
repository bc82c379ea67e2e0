"""ACL.*: the bootstrap, tokens, and one-time secrets."""

import re
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, NamedTuple

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import refuse
from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.security.acl import (
    MANAGEMENT,
    Link,
    SealedToken,
    Token,
    TokenStub,
    as_kind,
    check_name,
    check_text,
)
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints, Parts
from daemon.server.endpoints.resource import ResourceEndpoints
from daemon.state.token_table import hash_of
from plugins.durations import format_duration

#: in the leader's data directory; with the reset index as its content, it allows another bootstrap.
RESET_FILE = "acl-bootstrap-reset"
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_LINKS_MAX = 1000
_BLOCK_S = 600.0
_BLOCKS_MAX = 100


class _Block(NamedTuple):
    """The tokens that descend from `ancestor` may create no tokens, except `spared`. Both are accessors."""

    ancestor: str
    spared: str
    until_s: float


class TokenEndpoints(ResourceEndpoints):
    """Handlers about tokens."""

    resource = api.TOKENS

    def __init__(self, parts: Parts) -> None:
        super().__init__(parts)
        self._blocks: deque[_Block] = deque(maxlen=_BLOCKS_MAX)

    def visible(self, request: api.TokenListRequest, call: Call) -> Iterable[SealedToken]:
        """Only a management token may list tokens."""
        self._context.need_acls()
        return (each for each in self._table.values() if each.global_ or not request.global_only)

    def find(self, key: str, call: Call) -> SealedToken:
        """A token is found by itself, or by a management token."""
        self._context.need_acls()
        if call.bearer is None or call.bearer.id != key:
            call.require("cluster:manage")
        return self._tokens.find(key)

    def listed(self, row: SealedToken) -> TokenStub:
        """Without its secret."""
        return as_kind(TokenStub, row, roles=self._tokens.links(row))

    def shown(self, row: SealedToken) -> Token:
        """With its secret."""
        return self._tokens.shown(self._tokens.open(row))

    @handles(api.ACL_BOOTSTRAP)
    async def bootstrap(self, request: api.BootstrapRequest, call: Call) -> api.TokenResponse:
        """Create the first management token. Raises: InvalidInput, when there was one."""
        self._context.need_acls()
        reset_index = 0
        if self._config.data_dir is not None:
            with suppress(OSError, ValueError):
                reset_index = int((self._config.data_dir / RESET_FILE).read_text())
        secret = _checked_uuid("secret", request.bootstrap_secret)
        first = Token(name="Bootstrap Token", type=MANAGEMENT, global_=True, secret_id=secret)
        # a reset file that is left over from a lost cluster must not prevent the first bootstrap
        reset_index = reset_index if self._context.state.acl.reset_index else 0
        return self._written(await self._tokens.create(first, reset_index=reset_index))

    async def put(self, request: api.TokenPutRequest, call: Call) -> api.TokenResponse:
        """Create, import or update a token."""
        self._context.need_acls()
        token = self._checked(request.acl_token)
        stored = self._context.state.acl.tokens.get(token.accessor_id)
        is_new = not token.accessor_id and not token.secret_id
        is_imported = stored is None and bool(token.accessor_id and token.secret_id)
        if is_new or is_imported:
            return await self._create(token, request, call)
        return await self._update(token, request.expiration_ttl_ns)

    async def _create(self, token: Token, request: api.TokenPutRequest, call: Call) -> api.TokenResponse:
        """Store a new token. An imported one already has its accessor and secret."""
        if token.secret_id and token.type == MANAGEMENT:
            raise InvalidInput("only a client token can be imported with its ids", reason="management_upload")
        _checked_uuid("accessor", token.accessor_id)
        _checked_uuid("secret", token.secret_id)
        creators = self._context.creators(call)
        if self._is_blocked(creators):
            refuse(call.operation.name, "this token is being revoked, with the token that created it")
        token = replace(token, expiration_time_ns=self._expiry(request), creators=creators)
        return self._written(await self._tokens.create(token))

    async def _update(self, token: Token, ttl_ns: int) -> api.TokenResponse:
        """Change the name, type, policies and roles of a stored token, and refuse any other change."""
        before = self._tokens.open(self._tokens.find(token.accessor_id))
        # clients send back the TTL that they have read, which is rounded to seconds
        if ttl_ns and abs(before.create_time_ns + ttl_ns - before.expiration_time_ns) >= NS_PER_S:
            # programs match on the beginning of this message
            raise InvalidInput("cannot update expiration TTL of a token; create a new one")
        keeps_expiry = token.expiration_time_ns in (0, before.expiration_time_ns)
        if (
            token.global_ != before.global_
            or token.secret_id not in ("", before.secret_id)
            or not keeps_expiry
        ):
            raise InvalidInput(
                "the secret, the expiry and the regions of a token cannot change; create a new one"
            )
        after = replace(before, name=token.name, type=token.type, policies=token.policies, roles=token.roles)
        return self._written(await self._tokens.put(after, is_update=True))

    @handles(api.DESCENDANTS_BLOCK)
    async def block_descendants(self, request: api.IdWrite, call: Call) -> api.Empty:
        """Stop the descendants of a token from creating tokens faster than the caller can revoke them.

        The block is only in the leader's memory, and expires, so an interrupted revocation leaves nothing behind.
        """
        self._context.need_acls()
        spared = call.bearer.id if call.bearer is not None else ""
        self._blocks.append(_Block(request.id, spared, self._context.clock.mono_s() + _BLOCK_S))
        return api.Empty(index=self._context.state.index)

    def _is_blocked(self, creators: tuple[str, ...]) -> bool:
        """Whether the caller may create no tokens now. `creators`: its own accessor, then those of its ancestors."""
        now_s = self._context.clock.mono_s()
        in_force = (block for block in self._blocks if now_s < block.until_s)
        return any(block.ancestor in creators and creators[0] != block.spared for block in in_force)

    def _checked(self, token: Token) -> Token:
        """The token with its roles by id. Policies need not exist yet."""
        check_text("name", token.name)
        if len(token.policies) + len(token.roles) > _LINKS_MAX:
            raise InvalidInput(f"a token has at most {_LINKS_MAX} policies and roles")
        if token.type == MANAGEMENT and (token.policies or token.roles):
            raise InvalidInput("a management token may do everything, so it cannot have policies or roles")
        if token.type != MANAGEMENT and not (token.policies or token.roles):
            # programs match on "missing policies"
            raise InvalidInput("the client token is missing policies or roles; give it at least one")
        acl = self._context.state.acl
        roles = {}
        for link in token.roles:
            role = acl.roles.get(link.id) if link.id else acl.role_named(link.name)
            if role is None:
                raise NotFound(
                    f"ACL role not found: {link.id or link.name!r}; `encamp acl role list` lists them"
                )
            roles[role.id] = Link(id=role.id)
        policies = tuple(dict.fromkeys(check_name("policy", name) for name in token.policies))
        return replace(token, policies=policies, roles=tuple(roles.values()))

    def _expiry(self, request: api.TokenPutRequest) -> int:
        """When a new token expires; 0 for never. Raises: InvalidInput, if its TTL is out of bounds."""
        now_ns = self._context.clock.wall_ns()
        at_ns = request.acl_token.expiration_time_ns
        if not at_ns and not request.expiration_ttl_ns:
            return 0
        ttl_ns = request.expiration_ttl_ns or at_ns - now_ns
        low = round(self._config.acl.token_min_expiration_ttl_s * NS_PER_S)
        high = round(self._config.acl.token_max_expiration_ttl_s * NS_PER_S)
        if not low <= ttl_ns <= high:
            raise InvalidInput(
                f"a token must expire after {format_duration(low)} to {format_duration(high)}, or never; the servers' "
                "acl.token_min_expiration_ttl and acl.token_max_expiration_ttl set these limits"
            )
        return now_ns + ttl_ns

    @handles(api.TOKEN_SELF)
    async def own(self, request: api.Query, call: Call) -> Any:
        """The caller's token."""
        self._context.need_acls()
        if call.bearer is None or call.bearer.kind != "token":
            refuse(
                call.operation.name, "the request has no ACL token; set -token, ENCAMP_TOKEN or NOMAD_TOKEN"
            )
        return self._answer(self.find(call.bearer.id, call))

    def _written(self, token: Token) -> api.TokenResponse:
        return api.TokenResponse(index=token.modify_index, token=self._tokens.shown(token))


def _checked_uuid(what: str, text: str) -> str:
    if text and not _UUID.fullmatch(text):
        raise InvalidInput(f"the {what} of a token must be a UUID in lower case")
    return text


# With a one-time secret, a token is handed to another program without showing it.
#
# Theory: only the leader knows them, in its memory. So none can be used twice, and a change of leader ends them all.

LIFETIME_S = 600
#: beyond this number, the oldest secret ends early.
SECRETS_MAX = 10_000


class OneTimeEndpoints(Endpoints):
    """Handlers about one-time secrets."""

    def __init__(self, parts: Parts) -> None:
        super().__init__(parts)
        #: hash of a secret -> the token's accessor, and the monotonic time at which the secret expires.
        self._secrets: dict[bytes, tuple[str, float]] = {}
        #: accessor -> the hash of its latest secret, oldest first.
        self._latest: dict[str, bytes] = {}

    @handles(api.ONE_TIME_CREATE)
    async def create(self, request: api.Write, call: Call) -> api.OneTimeResponse:
        """A new secret for the caller's token; it replaces an earlier one."""
        context = self._context
        context.need_acls()
        if call.bearer is None or call.bearer.kind != "token":
            refuse(call.operation.name, "the request has no ACL token")
        accessor_id = call.bearer.id
        secret = context.ids.new()
        if accessor_id in self._latest:
            self._forget(accessor_id)
        if len(self._latest) >= SECRETS_MAX:
            oldest = next(iter(self._latest))
            self._forget(oldest)
        self._latest[accessor_id] = hash_of(secret)
        self._secrets[hash_of(secret)] = accessor_id, context.clock.mono_s() + LIFETIME_S
        return api.OneTimeResponse(
            index=context.state.index,
            one_time_secret_id=secret,
            accessor_id=accessor_id,
            expires_ns=context.clock.wall_ns() + LIFETIME_S * NS_PER_S,
        )

    def _forget(self, accessor_id: str) -> None:
        secret_hash = self._latest.pop(accessor_id)
        self._secrets.pop(secret_hash, None)

    @handles(api.ONE_TIME_EXCHANGE)
    async def exchange(self, request: api.OneTimeRequest, call: Call) -> api.TokenResponse:
        """The token for a secret."""
        context = self._context
        context.need_acls()
        accessor_id, until_s = self._secrets.pop(hash_of(request.one_time_secret_id), ("", 0.0))
        token = context.state.acl.tokens.get(accessor_id)
        if token is None or until_s <= context.clock.mono_s() or token.is_expired(context.clock.wall_ns()):
            refuse(call.operation.name, "the one-time secret is unknown, used or expired; create a new one")
        return api.TokenResponse(
            index=context.state.index, token=self._tokens.shown(self._tokens.open(token))
        )
