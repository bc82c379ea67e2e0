"""From verified claims to the policies, roles and name of a token. Pure."""

import re
from collections.abc import Iterable, Mapping
from fnmatch import fnmatchcase
from typing import Any

from daemon.model import selector
from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput, PermissionDenied
from daemon.model.security.acl import MANAGEMENT, TEXT_MAX, Link, Token, TokenStub, check_name, check_text
from daemon.model.security.login import ANY, AuthConfig, AuthMethod, BindingRule
from daemon.state.acl import AclTables

_PLACEHOLDER = re.compile(r"\$\{([^{}]*)\}")
#: the mapped claims, below "value" and "list".
Identity = dict[str, dict[str, Any]]


def identity_of(config: AuthConfig, claims: Mapping[str, Any]) -> Identity:
    """What rules can see of the claims. A missing claim is empty. Raises: PermissionDenied."""

    def find(claim: str) -> Any:
        return selector.lookup(claims, selector.pointer(claim) if claim.startswith("/") else (claim,))

    def text(claim: str, value: Any) -> str:
        found = "" if value is None else selector.as_text(value)
        if found is None:
            raise PermissionDenied(
                f"the claim {claim!r} is a list or an object, where the auth method expects a single value"
            )
        return found.encode(errors="replace").decode()

    def texts(claim: str, value: Any) -> list[str]:
        values = value if isinstance(value, list) else [value]
        return [text(claim, each) for each in values if each is not None]

    return {
        "value": {name: text(claim, find(claim)) for claim, name in config.claim_mappings.items()},
        "list": {name: texts(claim, find(claim)) for claim, name in config.list_claim_mappings.items()},
    }


def token_for(method: AuthMethod, rules: Iterable[BindingRule], identity: Identity, acl: AclTables) -> Token:
    """The token without its ids and times. Raises: PermissionDenied, when no rule grants anything that exists."""
    values = _values(method, identity)
    name = _PLACEHOLDER.sub(lambda found: values.get(found[1].strip(), ""), method.token_name_format)[
        :TEXT_MAX
    ]
    matching = [rule for rule in rules if rule.auth_method == method.name and _applies(rule, identity)]
    if any(rule.bind_type == MANAGEMENT for rule in matching):
        return Token(name=name, type=MANAGEMENT, global_=method.is_global)
    bound = sorted({(rule.bind_type, _bound_name(rule, values)) for rule in matching})
    policies = tuple(each for kind, each in bound if kind == "policy" and each in acl.policies)
    roles = [role for kind, each in bound if kind == "role" and (role := acl.role_named(each))]
    if not policies and not roles:
        missing = ", ".join(f"the {kind} {each[:130]!r}" for kind, each in bound[:5] if each)
        why = f"what its rules grant does not exist: {missing}" if missing else "no binding rule matches"
        raise PermissionDenied(
            f"the auth method {method.name!r} has verified the identity, but {why}; an administrator can check "
            "`encamp acl binding-rule list`"
        )
    return Token(
        name=name,
        policies=policies,
        roles=tuple(Link(id=each.id) for each in roles),
        global_=method.is_global,
    )


def may_have_issued(method: AuthMethod, token: TokenStub) -> bool:
    """Whether the token has the lifetime and the name that a login gives. Tokens do not record their origin."""
    if abs(token.expiration_time_ns - token.create_time_ns - method.max_token_ttl_ns) > NS_PER_S:
        return False
    values = _values(method, {"value": {}, "list": {}})
    pattern = _PLACEHOLDER.sub(lambda found: values.get(found[1].strip()) or "*", method.token_name_format)
    return fnmatchcase(token.name, pattern.replace("[", "[[]"))


def _selector(rule: BindingRule) -> selector.Selector:
    return selector.parse("" if rule.selector == ANY else rule.selector)


def _applies(rule: BindingRule, identity: Identity) -> bool:
    """A rule that reads a claim whose mapping was removed never applies; otherwise `!=` would match everybody."""
    parsed = _selector(rule)
    return all(_is_mapped(path, identity) for path in parsed.fields) and parsed.matches(identity)


def _is_mapped(path: selector.Path, identity: Identity) -> bool:
    return len(path) == 2 and path[1] in identity.get(path[0], ())


def _bound_name(rule: BindingRule, values: dict[str, str]) -> str:
    """Empty if one of its claims is missing: `web${value.suffix}` must not become `web`."""
    if not all(values.get(each.strip()) for each in _PLACEHOLDER.findall(rule.bind_name)):
        return ""
    return _PLACEHOLDER.sub(lambda found: values[found[1].strip()], rule.bind_name)


def _values(method: AuthMethod, identity: Identity) -> dict[str, str]:
    values = {f"value.{name}": text for name, text in identity["value"].items()}
    return {"auth_method_name": method.name, "auth_method_type": method.type, **values}


def check_format(what: str, text: str, method: AuthMethod) -> str:
    """A name with an `x` for each placeholder. Raises: InvalidInput, when one of them is not known."""
    known = _values(method, identity_of(method.config, {}))
    filled = _PLACEHOLDER.sub(
        lambda found: "x" if found[1].strip() in known else found[0], check_text(what, text)
    )
    if "${" in filled:
        usable = ", ".join(f"${{{each}}}" for each in known)
        raise InvalidInput(
            f"the {what} {text!r} has an unknown placeholder; with the ClaimMappings of the auth method, "
            f"it can use {usable}"
        )
    return filled


def check_rule(rule: BindingRule, method: AuthMethod) -> None:
    """Raises InvalidInput, unless the rule can work with its auth method."""
    check_text("description", rule.description)
    if rule.bind_type != MANAGEMENT:
        check_name(rule.bind_type, check_format("bind name", rule.bind_name, method))
    elif rule.bind_name:
        raise InvalidInput("a rule of the type management grants everything, so it cannot have a bind name")
    if not rule.selector.strip() and "${value." not in rule.bind_name:
        raise InvalidInput(
            "without a selector, the rule would apply to everybody whom the identity provider knows; write one such "
            f"as 'web in list.groups', or '{ANY}' if that is meant"
        )
    identity = identity_of(method.config, {})
    try:
        fields = _selector(rule).fields
    except InvalidInput as error:
        raise InvalidInput(f"the selector is not valid: {error}") from None
    for path in fields:
        if not _is_mapped(path, identity):
            usable = ", ".join(f"{kind}.{name}" for kind, names in identity.items() for name in names)
            raise InvalidInput(
                f"the selector reads {'.'.join(path)!r}, but the ClaimMappings and ListClaimMappings of the auth "
                f"method {method.name!r} provide {usable or 'nothing'}"
            )
