"""Auth methods and binding rules: whose tokens are accepted for a login, and which rights they get. Pure."""

from typing import Literal
from urllib.parse import urlsplit

import msgspec

from daemon.model.base import Wire
from daemon.model.security.acl import Sealed

#: stands for the client secret in answers. In a request, it means the secret that is stored.
REDACTED = "redacted"
NAME_FORMAT = "${auth_method_type}-${auth_method_name}"
#: as a selector, or among the audiences: admitting everybody is meant.
ANY = "*"


class AuthConfig(Wire, frozen=True, kw_only=True):
    """How the tokens of an identity provider are verified, and which of their claims rules can use."""

    jwt_validation_pub_keys: tuple[str, ...] = ()
    jwks_url: str = ""
    jwks_ca_cert: str = msgspec.field(default="", name="JWKSCACert")
    oidc_discovery_url: str = ""
    discovery_ca_pem: tuple[str, ...] = ()
    oidc_client_id: str = ""
    oidc_client_secret: str = ""
    oidc_enable_pkce: bool = True
    oidc_disable_user_info: bool = False
    oidc_scopes: tuple[str, ...] = ()
    allowed_redirect_uris: tuple[str, ...] = ()
    bound_audiences: tuple[str, ...] = ()
    bound_issuer: tuple[str, ...] = ()
    #: none: RS256.
    signing_algs: tuple[str, ...] = ()
    expiration_leeway_ns: int = 0
    not_before_leeway_ns: int = 0
    #: 0: a minute; below 0: none.
    clock_skew_leeway_ns: int = 0
    #: claim, or JSON pointer to one -> its name below `value.` and `list.`.
    claim_mappings: dict[str, str] = {}
    list_claim_mappings: dict[str, str] = {}
    #: the servers log the claims of each verified token.
    verbose_logging: bool = False

    def __repr__(self) -> str:
        """Without the secret."""
        return f"AuthConfig({self.oidc_discovery_url or self.jwks_url})"


class AuthMethodStub(Wire, frozen=True, kw_only=True):
    """What anybody may know of an auth method, in order to log in with it."""

    name: str
    type: Literal["JWT", "OIDC"] = "JWT"
    #: `encamp login` uses it when no method is named.
    default: bool = False
    create_index: int = 0
    modify_index: int = 0


class AuthMethod(AuthMethodStub, frozen=True, kw_only=True):
    """An identity provider that the cluster trusts. Its times are times of day."""

    token_locality: Literal["local", "global"] = "local"  # noqa: S105
    token_name_format: str = NAME_FORMAT
    max_token_ttl_ns: int = 0
    config: AuthConfig = AuthConfig()
    #: as in `TokenStub`, but of all tokens that have created or changed it.
    creators: tuple[str, ...] = ()
    create_time_ns: int = 0
    modify_time_ns: int = 0

    @property
    def is_global(self) -> bool:
        """Whether its tokens are valid in all regions."""
        return self.token_locality == "global"  # noqa: S105


class SealedAuthMethod(AuthMethod, frozen=True, kw_only=True):
    """An auth method as the servers store it: the client secret is not in its `config`."""

    secret: Sealed | None = None


class BindingRule(Wire, frozen=True, kw_only=True):
    """Grants a role, a policy or everything to the logins whose claims match its selector."""

    id: str = ""
    description: str = ""
    auth_method: str
    selector: str = ""
    bind_type: Literal["role", "policy", "management"] = "role"
    bind_name: str = ""
    #: as in `AuthMethod`.
    creators: tuple[str, ...] = ()
    create_time_ns: int = 0
    modify_time_ns: int = 0
    create_index: int = 0
    modify_index: int = 0


def is_web_url(text: str) -> bool:
    """Whether a text is an http or https URL with a host, and without credentials or a fragment."""
    try:
        url = urlsplit(text)
        is_reachable = url.scheme in ("http", "https") and bool(url.hostname) and url.port != 0
    except ValueError:
        return False
    return is_reachable and "@" not in url.netloc and all("!" <= each <= "~" and each != "#" for each in text)
