"""Stores auth methods with encrypted client secrets."""

from msgspec.structs import replace

from daemon.model.errors import NotFound
from daemon.model.security.acl import as_kind
from daemon.model.security.login import REDACTED, AuthMethod, SealedAuthMethod
from daemon.server.auth.tokens import TokenStore
from daemon.server.context import ServerContext
from daemon.state.commands.acl import AuthMethodPut

TABLE = "acl_auth_methods"


class MethodStore:
    """Converts between auth methods and their stored form."""

    def __init__(self, context: ServerContext, tokens: TokenStore) -> None:
        self._context = context
        self._tokens = tokens

    async def put(self, method: AuthMethod) -> int:
        """Store a method as it is. Returns the index of the write."""
        # an OIDC login needs a root key for its state, even without a client secret
        await self._tokens.need_key()
        text = method.config.oidc_client_secret
        secret = self._tokens.encrypter.seal_secret(TABLE, method.name, text) if text else None
        sealed = as_kind(SealedAuthMethod, _with_secret(method, ""), secret=secret)
        command = AuthMethodPut(time_ns=self._context.clock.now_ns(), method=sealed)
        return (await self._context.propose(command)).index

    def find(self, name: str) -> SealedAuthMethod:
        """Raises: NotFound; InvalidInput, without ACLs."""
        self._context.need_acls()
        found = self._context.state.acl.auth_methods.get(name)
        if found is None:
            raise NotFound(
                f"ACL auth method not found: {name[:130]!r}; `encamp acl auth-method list` lists them"
            )
        return found

    def open(self, sealed: SealedAuthMethod) -> AuthMethod:
        """The method with its client secret."""
        if sealed.secret is None:
            return _with_secret(sealed, "")
        return _with_secret(sealed, self._tokens.encrypter.open_secret(TABLE, sealed.name, sealed.secret))


def redacted(sealed: SealedAuthMethod) -> AuthMethod:
    """The method as answers contain it."""
    return _with_secret(sealed, REDACTED if sealed.secret is not None else "")


def _with_secret(method: AuthMethod, text: str) -> AuthMethod:
    return as_kind(AuthMethod, method, config=replace(method.config, oidc_client_secret=text))
