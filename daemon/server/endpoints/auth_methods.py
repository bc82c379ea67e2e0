"""ACL.*: auth methods and binding rules."""

from __future__ import annotations

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.api import catalog as api
from daemon.config.settings import AclSettings
from daemon.jobspec.duration import format_duration
from daemon.model.acl import as_kind, check_name
from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.login import NAME_FORMAT, REDACTED, AuthMethod, AuthMethodStub, BindingRule
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.methods import MethodStore, redacted
from daemon.server.auth.tokens import TokenStore
from daemon.server.context import ServerContext
from daemon.server.queries import blocking, page
from daemon.state.commands import AclDelete, AuthMethodDelete, BindingRulePut


class AuthMethodEndpoints:
    """Handlers about auth methods and their rules."""

    def __init__(self, context: ServerContext, config: AclSettings, tokens: TokenStore) -> None:
        self._context = context
        self._config = config
        self._methods = MethodStore(context, tokens)

    @handles(api.AUTH_METHOD_PUT)
    async def put(self, request: api.AuthMethodPutRequest, call: Call) -> api.AuthMethodResponse:
        """Create or replace an auth method. Raises: InvalidInput, with all mistakes in its configuration."""
        self._context.need_acls()
        method, now_ns = request.auth_method, self._context.clock.wall_ns()
        await in_thread(_check_method, method, self._config)
        before, config = self._context.state.acl.auth_methods.get(method.name), method.config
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
                token_name_format=method.token_name_format or NAME_FORMAT,
                create_time_ns=before.create_time_ns if before is not None else now_ns,
                modify_time_ns=now_ns,
            )
        )
        return self._method(method.name)

    @handles(api.AUTH_METHOD_DELETE)
    async def delete(self, request: api.NameWrite, call: Call) -> api.Empty:
        """Delete an auth method with its rules. Its tokens stay valid until they expire."""
        command = AuthMethodDelete(
            time_ns=self._context.clock.now_ns(), name=self._methods.find(request.name).name
        )
        return api.Empty(index=(await self._context.propose(command)).index)

    @handles(api.AUTH_METHOD_GET)
    async def get(self, request: api.NameQuery, call: Call) -> api.AuthMethodResponse:
        """One auth method."""
        return await blocking(self._context, request, lambda: self._method(request.name), "policies")

    @handles(api.AUTH_METHOD_LIST)
    async def list(self, request: api.Query, call: Call) -> api.AuthMethodListResponse:
        """The names and types of the auth methods."""
        self._context.need_acls()

        def read() -> api.AuthMethodListResponse:
            methods = self._context.state.acl.auth_methods.values()
            found = sorted(
                (each for each in methods if each.name.startswith(request.prefix)), key=lambda m: m.name
            )
            taken, token = page(found, lambda each: each.name, request)
            stubs = tuple(as_kind(AuthMethodStub, each) for each in taken)
            return api.AuthMethodListResponse(index=self._index, auth_methods=stubs, next_token=token)

        return await blocking(self._context, request, read, "policies")

    def _method(self, name: str) -> api.AuthMethodResponse:
        found = self._methods.find(name)
        return api.AuthMethodResponse(index=found.modify_index, auth_method=redacted(found))

    # ---- binding rules ----

    @handles(api.BINDING_RULE_PUT)
    async def put_rule(self, request: api.BindingRulePutRequest, call: Call) -> api.BindingRuleResponse:
        """Create or replace a binding rule. The role or policy that it names need not exist yet."""
        from daemon.server.login.bindings import check_rule

        rule, now_ns = request.binding_rule, self._context.clock.wall_ns()
        await in_thread(check_rule, rule, self._methods.find(rule.auth_method))
        before = self._rule(rule.id).binding_rule if rule.id else None
        rule = replace(
            rule,
            id=before.id if before is not None else self._context.ids.new(),
            create_time_ns=before.create_time_ns if before is not None else now_ns,
            modify_time_ns=now_ns,
        )
        await self._context.propose(
            BindingRulePut(time_ns=self._context.clock.now_ns(), rule=rule, is_update=before is not None)
        )
        return self._rule(rule.id)

    @handles(api.BINDING_RULE_DELETE)
    async def delete_rule(self, request: api.IdWrite, call: Call) -> api.Empty:
        """Delete a binding rule. Tokens keep what it has granted."""
        keys = (self._rule(request.id).binding_rule.id,)
        command = AclDelete(time_ns=self._context.clock.now_ns(), table="acl_binding_rules", keys=keys)
        return api.Empty(index=(await self._context.propose(command)).index)

    @handles(api.BINDING_RULE_GET)
    async def get_rule(self, request: api.IdQuery, call: Call) -> api.BindingRuleResponse:
        """One binding rule."""
        return await blocking(self._context, request, lambda: self._rule(request.id), "policies")

    @handles(api.BINDING_RULE_LIST)
    async def list_rules(self, request: api.Query, call: Call) -> api.BindingRuleListResponse:
        """The binding rules."""
        self._context.need_acls()

        def read() -> api.BindingRuleListResponse:
            rules = self._context.state.acl.binding_rules.values()
            found = sorted(
                (each for each in rules if each.id.startswith(request.prefix)), key=lambda each: each.id
            )
            taken, token = page(found, lambda each: each.id, request)
            return api.BindingRuleListResponse(
                index=self._index, binding_rules=tuple(taken), next_token=token
            )

        return await blocking(self._context, request, read, "policies")

    def _rule(self, id_: str) -> api.BindingRuleResponse:
        self._context.need_acls()
        found: BindingRule | None = self._context.state.acl.binding_rules.get(id_)
        if found is None:
            raise NotFound(
                f"ACL binding rule not found: {id_[:130]!r}; `encamp acl binding-rule list` lists them"
            )
        return api.BindingRuleResponse(index=found.modify_index, binding_rule=found)

    @property
    def _index(self) -> int:
        return max(1, self._context.state.table_index("policies"))


def _check_method(method: AuthMethod, acl: AclSettings) -> None:
    from daemon.server.login.bindings import check_format
    from daemon.server.login.verify import check_config

    check_name("auth method", method.name)
    low, high = (
        round(acl.token_min_expiration_ttl_s * NS_PER_S),
        round(acl.token_max_expiration_ttl_s * NS_PER_S),
    )
    if not max(low, 1) <= method.max_token_ttl_ns <= high:
        raise InvalidInput(
            f"the max token TTL must be between {format_duration(low)} and {format_duration(high)}; the servers' "
            "acl.token_min_expiration_ttl and acl.token_max_expiration_ttl set these limits"
        )
    check_config(method)
    check_format("token name format", method.token_name_format, method)
