"""Creates, rotates and opens the certificate authorities in the state.

Theory: an authority is created when it is first used. Its private keys are encrypted with a root key, like variables,
and move to the next root key with them. Every server can sign; only the leader can change an authority. A rotation has
three steps, so that peers trust a root before they meet its certificates: `add_root`, `switch` and `drop_root`.

Blocking queries follow an authority with the topic `("authorities", name)`.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from daemon.model.authority import ROOTS_MAX, Authority, Root
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, NotFound
from daemon.server.context import ServerContext
from daemon.server.variables.encrypter import Encrypter
from daemon.state.commands.authorities import AuthorityPut

if TYPE_CHECKING:
    from daemon.server.authorities.signing import Names, Signed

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
        from daemon.server.authorities import signing

        authority = self._existing(name)
        signer = signing.Signer(
            authority.signing_root.certificate, self._keys(authority)[authority.signing_id]
        )
        serial, now_ns = self._context.ids.secret(signing.SERIAL_BYTES), self._context.clock.wall_ns()
        return signing.sign(signer, public_key, names, serial=serial, now_ns=now_ns, ttl_ns=ttl_ns)

    async def add_root(self, name: str, uris: Sequence[str] = ()) -> Root:
        """Add a root that is trusted but does not sign yet. Raises: NotFound, Conflict."""
        before = self._existing(name)
        if len(before.roots) >= ROOTS_MAX:
            raise Conflict(
                f"the certificate authority {name!r} has {ROOTS_MAX} roots already; drop one first"
            )
        root, key = self._new_root(name, uris)
        keys = {**self._keys(before), root.id: key}
        await self._put(name, (*before.roots, root), keys, before.signing_id, before.modify_index)
        return root

    async def switch(self, name: str, root_id: str) -> None:
        """Sign with this root from now on. Raises: NotFound, Conflict."""
        before = self._with_root(name, root_id)
        await self._put(name, before.roots, self._keys(before), root_id, before.modify_index)

    async def drop_root(self, name: str, root_id: str) -> None:
        """Stop trusting a root, and forget its key. Raises: NotFound; Conflict, when it signs."""
        before = self._with_root(name, root_id)
        if root_id == before.signing_id:
            raise Conflict(f"this root signs the certificates of {name!r}; switch to another one first")
        roots = [root for root in before.roots if root.id != root_id]
        await self._put(name, roots, self._keys(before), before.signing_id, before.modify_index)

    async def _create(self, name: str, uris: Sequence[str]) -> None:
        if not self._context.state.variables.root_keys:
            await self._ensure_root_key()
        root, key = self._new_root(name, uris)
        # of simultaneous first uses, one wins
        with suppress(Conflict):
            await self._put(name, (root,), {root.id: key}, root.id, 0)

    def _new_root(self, name: str, uris: Sequence[str]) -> tuple[Root, str]:
        from daemon.server.authorities import signing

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

    async def _put(
        self, name: str, roots: Sequence[Root], keys: Mapping[str, str], signing_id: str, index: int
    ) -> None:
        secret = self._encrypter.seal_secret(
            _TABLE, name, json.dumps({root.id: keys[root.id] for root in roots})
        )
        authority = Authority(
            name=name, roots=tuple(roots), signing_id=signing_id, secret=secret, modify_index=index
        )
        await self._context.propose(AuthorityPut(time_ns=self._context.clock.now_ns(), authority=authority))

    def _keys(self, authority: Authority) -> dict[str, str]:
        keys: dict[str, str] = json.loads(
            self._encrypter.open_secret(_TABLE, authority.name, authority.secret)
        )
        return keys

    def _existing(self, name: str) -> Authority:
        found = self.get(name)
        if found is None:
            raise NotFound(f"there is no certificate authority {name!r}; it is created when it is first used")
        return found

    def _with_root(self, name: str, root_id: str) -> Authority:
        found = self._existing(name)
        if all(root.id != root_id for root in found.roots):
            raise NotFound(f"the certificate authority {name!r} has no root {root_id!r}")
        return found
