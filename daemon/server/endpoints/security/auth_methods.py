"""ACL.*: auth methods and binding rules."""

from collections.abc import Iterable
from typing import Any

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.api import catalog as api
from daemon.config.settings import AclSettings
from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput
from daemon.model.security.acl import as_kind, check_name
from daemon.model.security.login import (
    NAME_FORMAT,
    REDACTED,
    AuthMethod,
    AuthMethodStub,
    BindingRule,
    SealedAuthMethod,
)
from daemon.rpc.dispatch import Call
from daemon.server.auth.methods import redacted
from daemon.server.endpoints.resource import ResourceEndpoints
from daemon.state.commands import BindingRulePut
from plugins.durations import format_duration
lazy from daemon.server.login.bindings import check_format, check_rule
lazy from daemon.server.login.verify import check_config


class AuthMethodEndpoints(ResourceEndpoints):
    """Handlers about auth methods. One is deleted with its rules; its tokens stay valid until they expire."""

    resource = api.AUTH_METHODS

    def visible(self, request: Any, call: Call) -> Iterable[SealedAuthMethod]:
        """Everybody may list the auth methods, in order to log in."""
        self._context.need_acls()
        return self._table.values()

    def listed(self, row: SealedAuthMethod) -> AuthMethodStub:
        """Without its configuration."""
        return as_kind(AuthMethodStub, row)

    def shown(self, row: SealedAuthMethod) -> AuthMethod:
        """Without its client secret."""
        return redacted(row)

    async def put(self, request: api.AuthMethodPutRequest, call: Call) -> Any:
        """Create or replace an auth method. Raises: InvalidInput, with all mistakes in its configuration."""
        self._context.need_acls()
        method = request.auth_method
        now_ns = self._context.clock.wall_ns()
        await in_thread(_check_method, method, self._config.acl)
        before = self._context.state.acl.auth_methods.get(method.name)
        config = method.config
        if config.oidc_client_secret == REDACTED:
            if before is None or before.secret is None:
                raise InvalidInput(
                    f"OIDCClientSecret is {REDACTED!r}, but no secret is stored; give the real one"
                )
            config = replace(config, oidc_client_secret=self._methods.open(before).config.oidc_client_secret)
        await self._methods.put(
            replace(
                method,
                config=config,
                creators=self._context.authors(call, before.creators if before is not None else ()),
                token_name_format=method.token_name_format or NAME_FORMAT,
                create_time_ns=before.create_time_ns if before is not None else now_ns,
                modify_time_ns=now_ns,
            )
        )
        return self._answer(self.find(method.name, call))


class BindingRuleEndpoints(ResourceEndpoints):
    """Handlers about binding rules. Tokens keep what a deleted rule has granted."""

    resource = api.BINDING_RULES

    def visible(self, request: Any, call: Call) -> Iterable[BindingRule]:
        """All operations need a management token."""
        self._context.need_acls()
        return self._table.values()

    async def put(self, request: api.BindingRulePutRequest, call: Call) -> Any:
        """Create or replace a binding rule. The role or policy that it names need not exist yet."""
        rule = request.binding_rule
        now_ns = self._context.clock.wall_ns()
        await in_thread(check_rule, rule, self._methods.find(rule.auth_method))
        before = self.find(rule.id, call) if rule.id else None
        rule = replace(
            rule,
            id=before.id if before is not None else self._context.ids.new(),
            creators=self._context.authors(call, before.creators if before is not None else ()),
            create_time_ns=before.create_time_ns if before is not None else now_ns,
            modify_time_ns=now_ns,
        )
        await self._context.propose(
            BindingRulePut(time_ns=self._context.clock.now_ns(), rule=rule, is_update=before is not None)
        )
        return self._answer(self.find(rule.id, call))


def _check_method(method: AuthMethod, acl: AclSettings) -> None:
    check_name("auth method", method.name)
    low = round(acl.token_min_expiration_ttl_s * NS_PER_S)
    high = round(acl.token_max_expiration_ttl_s * NS_PER_S)
    if not max(low, 1) <= method.max_token_ttl_ns <= high:
        raise InvalidInput(
            f"the max token TTL must be between {format_duration(low)} and {format_duration(high)}; the servers' "
            "acl.token_min_expiration_ttl and acl.token_max_expiration_ttl set these limits"
        )
    check_config(method)
    check_format("token name format", method.token_name_format, method)
