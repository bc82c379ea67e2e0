"""Creates, rotates and opens the certificate authorities in the state.

Theory: an authority is created when it is first used. Its private key is encrypted with a root key, like variables,
and moves to the next root key with them. Every server can sign; only the leader can change an authority. In a rotation
the old root cross-signs the new one, so peers that have not heard of the new root accept its certificates too.

Blocking queries follow an authority with the topic `("authorities", name)`.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

from msgspec.structs import replace

from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, NotFound
from daemon.model.security.authority import ROOTS_MAX, Authority, Root
from daemon.server.context import ServerContext
from daemon.server.variables.encrypter import Encrypter
from daemon.state.commands.keys import AuthorityPut
lazy from daemon.server.authorities import signing
lazy from daemon.server.authorities.signing import Names, Signed, Signer

ROOT_TTL_NS = 10 * 365 * 24 * 3600 * NS_PER_S
_TABLE = "authorities"


class Authorities:
    """All authorities of a region. The methods that write raise Unavailable on a server that does not lead."""

    def __init__(
        self, context: ServerContext, encrypter: Encrypter, ensure_root_key: Callable[[], Awaitable[None]]
    ) -> None:
        self._context = context
        self._encrypter = encrypter
        self._ensure_root_key = ensure_root_key

    def get(self, name: str) -> Authority | None:
        """One authority; None before its first use."""
        found: Authority | None = self._context.state.table(_TABLE).get(name)
        return found

    async def ensure(self, name: str, uris: Sequence[str] = ()) -> Authority:
        """The authority, which is created if there is none. `uris`: names of its first root."""
        if self.get(name) is None:
            # in a task of its own: the identity of a client's write belongs to the entry that the client has asked for
            await asyncio.ensure_future(self._create(name, uris))
        return self._existing(name)

    def sign(self, name: str, public_key: str, names: Names, ttl_ns: int) -> Signed:
        """A certificate from the signing root. The caller has checked the names. Raises: NotFound, InvalidInput."""
        signer = self._signer(self._existing(name))
        serial, now_ns = self._context.ids.secret(signing.SERIAL_BYTES), self._context.clock.wall_ns()
        return signing.sign(signer, public_key, names, serial=serial, now_ns=now_ns, ttl_ns=ttl_ns)

    def cross_certificates(self, name: str) -> str:
        """The rest of a new certificate's chain, for peers that know only an earlier root. Raises: NotFound."""
        trusted = self._existing(name).trusted(self._context.clock.wall_ns())
        return "".join(root.cross_certificate for root in reversed(trusted[1:]))

    async def rotate(self, name: str, *, overlap_ns: int) -> Root:
        """Sign with a new root. The earlier ones stay trusted for `overlap_ns` at most. Raises: NotFound, Conflict."""
        before, now_ns = self._existing(name), self._context.clock.wall_ns()
        kept = [
            replace(each, retires_ns=each.retires_ns or now_ns + overlap_ns)
            for each in (before.trusted(now_ns) if overlap_ns else ())
        ]
        if len(kept) >= ROOTS_MAX:
            raise Conflict(
                f"the certificate authority {name!r} still trusts {ROOTS_MAX} roots; wait until the oldest has "
                "retired, or revoke them"
            )
        root, key = self._new_root(name, ())
        if kept:
            serial = self._context.ids.secret(signing.SERIAL_BYTES)
            cross = signing.cross_sign(self._signer(before), root.certificate, serial=serial)
            root = replace(root, cross_certificate=cross)
        await self._put(name, (*kept, root), key, before.modify_index)
        return root

    async def _create(self, name: str, uris: Sequence[str]) -> None:
        await self._ensure_root_key()
        root, key = self._new_root(name, uris)
        # of simultaneous first uses, one wins
        with suppress(Conflict):
            await self._put(name, (root,), key, 0)

    def _new_root(self, name: str, uris: Sequence[str]) -> tuple[Root, str]:
        ids, now_ns = self._context.ids, self._context.clock.wall_ns()
        root_id = ids.new()
        # verifiers look a root up by its subject, so each has its own
        common_name = f"encamp {name.encode('ascii', 'replace').decode()[:48]} {root_id[:8]}"
        signer = signing.new_root(
            signing.Names(common_name, uris=uris),
            seed=ids.secret(signing.SEED_BYTES),
            serial=ids.secret(signing.SERIAL_BYTES),
            now_ns=now_ns,
            ttl_ns=ROOT_TTL_NS,
        )
        root = Root(
            id=root_id, certificate=signer.certificate, create_time_ns=now_ns, expires_ns=now_ns + ROOT_TTL_NS
        )
        return root, signer.key

    async def _put(self, name: str, roots: Sequence[Root], key: str, index: int) -> None:
        secret = self._encrypter.seal_secret(_TABLE, name, key)
        authority = Authority(name=name, roots=tuple(roots), secret=secret, modify_index=index)
        await self._context.propose(AuthorityPut(time_ns=self._context.clock.now_ns(), authority=authority))

    def _signer(self, authority: Authority) -> Signer:
        key = self._encrypter.open_secret(_TABLE, authority.name, authority.secret)
        return Signer(authority.signing_root.certificate, key)

    def _existing(self, name: str) -> Authority:
        found = self.get(name)
        if found is None:
            raise NotFound(f"there is no certificate authority {name!r}; it is created when it is first used")
        return found
