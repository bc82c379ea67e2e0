"""Messages about auth methods, binding rules and logins. Pure."""

from daemon.api.access import InCluster
from daemon.api.acl import NameQuery, NameWrite, TokenResponse
from daemon.api.base import Answer, Empty, IdQuery, IdWrite, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.api.resource import Resource
from daemon.model.security.login import AuthMethod, AuthMethodStub, BindingRule


class AuthMethodPutRequest(Write, frozen=True, kw_only=True):
    """Create or replace an auth method."""

    auth_method: AuthMethod


class AuthMethodResponse(Answer, frozen=True, kw_only=True):
    """One auth method, without its client secret."""

    auth_method: AuthMethod


class AuthMethodListResponse(Answer, frozen=True, kw_only=True):
    """Auth methods by name."""

    auth_methods: tuple[AuthMethodStub, ...] = ()


class BindingRulePutRequest(Write, frozen=True, kw_only=True):
    """Create a binding rule or, with its id, replace it."""

    binding_rule: BindingRule


class BindingRuleResponse(Answer, frozen=True, kw_only=True):
    """One binding rule."""

    binding_rule: BindingRule


class BindingRuleListResponse(Answer, frozen=True, kw_only=True):
    """Binding rules by id."""

    binding_rules: tuple[BindingRule, ...] = ()


class LoginRequest(Write, frozen=True, kw_only=True):
    """Exchange a JWT for an ACL token."""

    auth_method_name: str
    login_token: str

    def __repr__(self) -> str:
        """Without the JWT."""
        return f"LoginRequest({self.auth_method_name})"


class AuthUrlRequest(Query, frozen=True, kw_only=True):
    """Begin an OIDC login. `client_nonce`: a random text that the caller keeps to itself until the second step."""

    auth_method_name: str
    redirect_uri: str
    client_nonce: str


class AuthUrlResponse(Answer, frozen=True, kw_only=True):
    """The provider's page for the browser."""

    auth_url: str = ""


class CompleteAuthRequest(Write, frozen=True, kw_only=True):
    """Finish an OIDC login with the values of the first step, and those that the provider has sent to the browser."""

    auth_method_name: str
    redirect_uri: str
    client_nonce: str
    state: str
    code: str
    #: the issuer, if the provider has named it (RFC 9207).
    iss: str = ""

    def __repr__(self) -> str:
        """Without the code."""
        return f"CompleteAuthRequest({self.auth_method_name})"


_MANAGE = InCluster("cluster:manage")
_ANYBODY = InCluster("status:read")

# fmt: off
AUTH_METHOD_PUT = Operation(
    "ACL.UpsertAuthMethod", AuthMethodPutRequest, AuthMethodResponse, Kind.IDEMPOTENT, is_shared=True,
    needs=_MANAGE, http="PUT /v1/acl/auth-method")
AUTH_METHOD_DELETE = Operation(
    "ACL.DeleteAuthMethod", NameWrite, Empty, Kind.WRITE, is_shared=True,
    needs=_MANAGE, http="DELETE /v1/acl/auth-method/{name}")
AUTH_METHOD_GET = Operation(
    "ACL.GetAuthMethod", NameQuery, AuthMethodResponse, Kind.READ, needs=_MANAGE, http="GET /v1/acl/auth-method/{name}")
AUTH_METHOD_LIST = Operation(
    "ACL.ListAuthMethods", Query, AuthMethodListResponse, Kind.READ, needs=_ANYBODY, http="GET /v1/acl/auth-methods")
BINDING_RULE_PUT = Operation(
    "ACL.UpsertBindingRule", BindingRulePutRequest, BindingRuleResponse, Kind.AT_MOST_ONCE, is_shared=True,
    needs=_MANAGE, http="PUT /v1/acl/binding-rule")
BINDING_RULE_DELETE = Operation(
    "ACL.DeleteBindingRule", IdWrite, Empty, Kind.WRITE, is_shared=True,
    needs=_MANAGE, http="DELETE /v1/acl/binding-rule/{id}")
BINDING_RULE_GET = Operation(
    "ACL.GetBindingRule", IdQuery, BindingRuleResponse, Kind.READ, needs=_MANAGE, http="GET /v1/acl/binding-rule/{id}")
BINDING_RULE_LIST = Operation(
    "ACL.ListBindingRules", Query, BindingRuleListResponse, Kind.READ, needs=_MANAGE, http="GET /v1/acl/binding-rules")
#: these three go to the authoritative region if the method creates global tokens.
LOGIN = Operation("ACL.Login", LoginRequest, TokenResponse, Kind.AT_MOST_ONCE, needs=_ANYBODY, http="PUT /v1/acl/login")
OIDC_AUTH_URL = Operation(
    "ACL.OIDCAuthURL", AuthUrlRequest, AuthUrlResponse, Kind.LEADER_READ,
    needs=_ANYBODY, http="PUT /v1/acl/oidc/auth-url")
OIDC_COMPLETE = Operation(
    "ACL.OIDCCompleteAuth", CompleteAuthRequest, TokenResponse, Kind.AT_MOST_ONCE,
    needs=_ANYBODY, http="PUT /v1/acl/oidc/complete-auth")

AUTH_METHODS = Resource(
    noun="ACL auth method", row=AuthMethod, table="acl_auth_methods", topic="policies", command="acl auth-method",
    list=AUTH_METHOD_LIST, get=AUTH_METHOD_GET, put=AUTH_METHOD_PUT, delete=AUTH_METHOD_DELETE)
BINDING_RULES = Resource(
    noun="ACL binding rule", row=BindingRule, key="id", table="acl_binding_rules", topic="policies",
    command="acl binding-rule",
    list=BINDING_RULE_LIST, get=BINDING_RULE_GET, put=BINDING_RULE_PUT, delete=BINDING_RULE_DELETE)
