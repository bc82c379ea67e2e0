"""ACL.*: one-time secrets, with which a token is handed to another program without showing it.

Theory: only the leader knows them, in its memory. So none can be used twice, and a change of leader ends them all.
"""

from __future__ import annotations

from daemon.api import catalog as api
from daemon.api.access import refuse
from daemon.model.base import NS_PER_S
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.tokens import TokenStore
from daemon.server.context import ServerContext
from daemon.state.token_table import hash_of

LIFETIME_S = 600
#: beyond this number, the oldest secret ends early.
SECRETS_MAX = 10_000


class OneTimeEndpoints:
    """Handlers about one-time secrets."""

    def __init__(self, context: ServerContext, tokens: TokenStore) -> None:
        self._context = context
        self._tokens = tokens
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
        accessor_id, secret = call.bearer.id, context.ids.new()
        self._secrets.pop(self._latest.pop(accessor_id, b""), None)
        if len(self._latest) >= SECRETS_MAX:
            self._secrets.pop(self._latest.pop(next(iter(self._latest))), None)
        self._latest[accessor_id] = hash_of(secret)
        self._secrets[hash_of(secret)] = accessor_id, context.clock.mono_s() + LIFETIME_S
        return api.OneTimeResponse(
            index=context.state.index,
            one_time_secret_id=secret,
            accessor_id=accessor_id,
            expires_ns=context.clock.wall_ns() + LIFETIME_S * NS_PER_S,
        )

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
