"""Messages about policies, roles and tokens. Pure."""

from daemon.api.access import InCluster
from daemon.api.base import Answer, Empty, IdQuery, IdWrite, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.api.resource import Resource
from daemon.model.base import Wire
from daemon.model.security.acl import AclRole, Policy, PolicyStub, Token, TokenStub


class NameQuery(Query, frozen=True, kw_only=True):
    """Read one object by its name."""

    name: str


class NameWrite(Write, frozen=True, kw_only=True):
    """Delete one object by its name."""

    name: str


class PolicyPutRequest(Write, frozen=True, kw_only=True):
    """Create or replace a policy."""

    policy: Policy


class PolicyResponse(Answer, frozen=True, kw_only=True):
    """One policy."""

    policy: Policy


class PolicyListResponse(Answer, frozen=True, kw_only=True):
    """Policies by name."""

    policies: tuple[PolicyStub, ...] = ()


class RolePutRequest(Write, frozen=True, kw_only=True):
    """Create a role or, with its id, replace it."""

    role: AclRole


class RoleResponse(Answer, frozen=True, kw_only=True):
    """One role."""

    role: AclRole


class RoleListResponse(Answer, frozen=True, kw_only=True):
    """Roles by name."""

    roles: tuple[AclRole, ...] = ()


class BootstrapRequest(Write, frozen=True, kw_only=True):
    """Create the first management token, with this secret or a random one."""

    bootstrap_secret: str = ""


class TokenPutRequest(Write, frozen=True, kw_only=True):
    """Create a token, update the one with its accessor, or import one that has both of its ids."""

    acl_token: Token
    #: for a new token: it expires after this time.
    expiration_ttl_ns: int = 0


class TokenResponse(Answer, frozen=True, kw_only=True):
    """One token, with its secret."""

    token: Token


class TokenListRequest(Query, frozen=True, kw_only=True):
    """List the tokens, or only the global ones."""

    global_only: bool = False


class TokenListResponse(Answer, frozen=True, kw_only=True):
    """Tokens by accessor, without their secrets."""

    tokens: tuple[TokenStub, ...] = ()


class OneTimeResponse(Answer, frozen=True, kw_only=True):
    """A secret that can be exchanged once for the token with this accessor. `expires_ns` is a time of day."""

    one_time_secret_id: str = ""
    accessor_id: str = ""
    expires_ns: int = 0

    def __repr__(self) -> str:
        """Without the secret."""
        return f"OneTimeResponse({self.accessor_id})"


class OneTimeRequest(Write, frozen=True, kw_only=True):
    """Exchange a one-time secret for its token."""

    one_time_secret_id: str

    def __repr__(self) -> str:
        """Without the secret."""
        return "OneTimeRequest()"


class CheckRequest(Query, frozen=True, kw_only=True):
    """Ask whether the caller may call an operation, or has a capability; "": ask about all operations."""

    operation: str = ""
    #: the variable's path, or the name of the node pool or host volume.
    name: str = ""
    #: refuse this request, unless the caller may call the operation for some name.
    enforce: bool = False


class Verdict(Wire, frozen=True, kw_only=True):
    """The answer about one operation."""

    operation: str
    allowed: bool = False
    needs: str = ""
    reason: str = ""
    #: it is not allowed for any other namespace or name either.
    is_denied_everywhere: bool = False


class CheckResponse(Answer, frozen=True, kw_only=True):
    """`caller`: who was judged, for people."""

    caller: str = ""
    verdicts: tuple[Verdict, ...] = ()


_MANAGE = InCluster("cluster:manage")
#: the handler shows all objects to a management token, and to any other only its own.
_OWN = InCluster("self:read")

# fmt: off
ACL_BOOTSTRAP = Operation(
    "ACL.Bootstrap", BootstrapRequest, TokenResponse, Kind.AT_MOST_ONCE, is_shared=True,
    needs=_MANAGE, http="PUT /v1/acl/bootstrap")
POLICY_PUT = Operation(
    "ACL.UpsertPolicy", PolicyPutRequest, Empty, Kind.WRITE, is_shared=True,
    needs=_MANAGE, http="PUT /v1/acl/policy/{policy.name}")
POLICY_DELETE = Operation(
    "ACL.DeletePolicy", NameWrite, Empty, Kind.WRITE, is_shared=True,
    needs=_MANAGE, http="DELETE /v1/acl/policy/{name}")
POLICY_LIST = Operation(
    "ACL.ListPolicies", Query, PolicyListResponse, Kind.READ, needs=_OWN, http="GET /v1/acl/policies")
POLICY_SELF = Operation(
    "ACL.ListOwnPolicies", Query, PolicyListResponse, Kind.READ, needs=_OWN, http="GET /v1/acl/policy/self")
POLICY_GET = Operation(
    "ACL.GetPolicy", NameQuery, PolicyResponse, Kind.READ, needs=_OWN, http="GET /v1/acl/policy/{name}")
ROLE_PUT = Operation(
    "ACL.UpsertRole", RolePutRequest, RoleResponse, Kind.AT_MOST_ONCE, is_shared=True,
    needs=_MANAGE, http="PUT /v1/acl/role")
ROLE_DELETE = Operation(
    "ACL.DeleteRole", IdWrite, Empty, Kind.WRITE, is_shared=True, needs=_MANAGE, http="DELETE /v1/acl/role/{id}")
ROLE_LIST = Operation("ACL.ListRoles", Query, RoleListResponse, Kind.READ, needs=_OWN, http="GET /v1/acl/roles")
ROLE_GET = Operation("ACL.GetRole", IdQuery, RoleResponse, Kind.READ, needs=_OWN, http="GET /v1/acl/role/{id}")
ROLE_GET_BY_NAME = Operation(
    "ACL.GetRoleByName", NameQuery, RoleResponse, Kind.READ, needs=_OWN, http="GET /v1/acl/role/name/{name}")
#: these two go to the authoritative region if the token is global.
TOKEN_PUT = Operation(
    "ACL.UpsertToken", TokenPutRequest, TokenResponse, Kind.AT_MOST_ONCE, needs=_MANAGE, http="PUT /v1/acl/token")
TOKEN_DELETE = Operation(
    "ACL.DeleteToken", IdWrite, Empty, Kind.WRITE, needs=_MANAGE, http="DELETE /v1/acl/token/{id}")
DESCENDANTS_BLOCK = Operation("ACL.BlockDescendants", IdWrite, Empty, Kind.IDEMPOTENT, needs=_MANAGE, http=None)
TOKEN_LIST = Operation(
    "ACL.ListTokens", TokenListRequest, TokenListResponse, Kind.READ, needs=_MANAGE, http="GET /v1/acl/tokens")
TOKEN_GET = Operation("ACL.GetToken", IdQuery, TokenResponse, Kind.READ, needs=_OWN, http="GET /v1/acl/token/{id}")
TOKEN_SELF = Operation("ACL.GetOwnToken", Query, TokenResponse, Kind.READ, needs=_OWN, http="GET /v1/acl/token/self")
ACL_CHECK = Operation("ACL.Check", CheckRequest, CheckResponse, Kind.READ, needs=_OWN, http="GET /v1/acl/check")
ONE_TIME_CREATE = Operation(
    "ACL.UpsertOneTimeToken", Write, OneTimeResponse, Kind.AT_MOST_ONCE, needs=_OWN, http="PUT /v1/acl/token/onetime")
ONE_TIME_EXCHANGE = Operation(
    "ACL.ExchangeOneTimeToken", OneTimeRequest, TokenResponse, Kind.AT_MOST_ONCE,
    needs=InCluster("status:read"), http="PUT /v1/acl/token/onetime/exchange")

POLICIES = Resource(
    noun="ACL policy", row=Policy, table="acl_policies", topic="policies", command="acl policy", suffix="policy",
    list=POLICY_LIST, get=POLICY_GET, put=POLICY_PUT, delete=POLICY_DELETE)
ROLES = Resource(
    noun="ACL role", row=AclRole, key="id", table="acl_roles", topic="policies", command="acl role",
    list=ROLE_LIST, get=ROLE_GET, put=ROLE_PUT, delete=ROLE_DELETE)
TOKENS = Resource(
    noun="ACL token", row=Token, key="accessor_id", table="acl_tokens", topic="tokens", command="acl token",
    list=TOKEN_LIST, get=TOKEN_GET, put=TOKEN_PUT, delete=TOKEN_DELETE)
