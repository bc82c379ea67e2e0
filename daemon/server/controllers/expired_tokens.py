"""The controller that deletes expired ACL tokens."""

from daemon.config.settings import ServerSettings
from daemon.model.base import NS_PER_S
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.state.commands.acl import AclDelete

_DELETED_AT_ONCE = 4096


class ExpiredTokens(Controller):
    """Deletes tokens some time after they have expired. Until then, their users are told that they have."""

    work = "expired tokens"
    failure = "deleting expired tokens failed and will be retried"
    retry_s = 60.0

    def __init__(self, context: ServerContext, config: ServerSettings) -> None:
        super().__init__(context)
        self._config = config

    async def reconcile(self) -> float:
        """Delete the tokens that expired long enough ago; global ones only in the authoritative region."""
        before_ns = self._context.clock.wall_ns() - int(self._config.acl_token_gc_threshold_s * NS_PER_S)
        is_replica = self._config.authoritative_region not in ("", self._context.region)
        expired = sorted(
            token.accessor_id
            for token in self._context.state.acl.tokens.values()
            if token.is_expired(before_ns) and not (token.global_ and is_replica)
        )
        for at in range(0, len(expired), _DELETED_AT_ONCE):
            keys = tuple(expired[at : at + _DELETED_AT_ONCE])
            await self._context.propose(
                AclDelete(time_ns=self._context.clock.now_ns(), table="acl_tokens", keys=keys)
            )
        return self.retry_s
