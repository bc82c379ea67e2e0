"""Stores ACL tokens with encrypted secrets."""

import asyncio
from collections.abc import Awaitable, Callable

from msgspec.structs import replace

from daemon.model.errors import NotFound
from daemon.model.security.acl import Link, SealedToken, Token, TokenStub, as_kind
from daemon.server.context import ServerContext
from daemon.server.variables.encrypter import Encrypter
from daemon.state.commands.acl import TokenPut
from daemon.state.token_table import hash_of


class TokenStore:
    """Converts between tokens and their stored form."""

    def __init__(
        self, context: ServerContext, encrypter: Encrypter, ensure_key: Callable[[], Awaitable[None]]
    ) -> None:
        """`ensure_key`: creates the first root key; only the leader can."""
        self._context = context
        self.encrypter = encrypter
        self._ensure_key = ensure_key

    async def need_key(self) -> None:
        """Make sure that secrets can be encrypted."""
        if not self._context.state.variables.root_keys_index:
            # in a task of its own: the identity of this write belongs to the entry with the secret
            await asyncio.ensure_future(self._ensure_key())

    async def create(self, token: Token, *, reset_index: int | None = None) -> Token:
        """Store a new token. It gets the ids that it lacks, and the present time."""
        new_id = self._context.ids.new
        token = replace(
            token,
            accessor_id=token.accessor_id or new_id(),
            secret_id=token.secret_id or new_id(),
            create_time_ns=self._context.clock.wall_ns(),
        )
        return await self.put(token, reset_index=reset_index)

    async def put(self, token: Token, *, is_update: bool = False, reset_index: int | None = None) -> Token:
        """Store a token as it is. Returns it with its indexes."""
        await self.need_key()
        secret = self.encrypter.seal_secret("acl_tokens", token.accessor_id, token.secret_id)
        sealed = as_kind(SealedToken, token, hash=hash_of(token.secret_id), secret=secret)
        now_ns = self._context.clock.now_ns()
        command = TokenPut(time_ns=now_ns, token=sealed, is_update=is_update, reset_index=reset_index)
        index = (await self._context.propose(command)).index
        return replace(token, create_index=token.create_index if is_update else index, modify_index=index)

    def find(self, accessor_id: str) -> SealedToken:
        """Raises: NotFound."""
        found = self._context.state.acl.tokens.get(accessor_id)
        if found is None:
            # not the text that was given: people confuse the accessor with the secret
            raise NotFound(
                "ACL token not found: no token has this accessor; `encamp acl token list` lists them"
            )
        return found

    def open(self, sealed: SealedToken) -> Token:
        """The token with its secret."""
        secret = self.encrypter.open_secret("acl_tokens", sealed.accessor_id, sealed.secret)
        return as_kind(Token, sealed, secret_id=secret)

    def shown(self, token: Token) -> Token:
        """The token as an answer has it: with the names of its roles."""
        return replace(token, roles=self.links(token))

    def links(self, token: TokenStub) -> tuple[Link, ...]:
        """The token's roles that still exist, with their present names."""
        return tuple(Link(id=role.id, name=role.name) for role in self._context.state.acl.roles_of(token))
