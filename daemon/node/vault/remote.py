"""The requests of one task to a real Vault."""

import json
import posixpath
import re
from collections.abc import Mapping
from typing import Any

from daemon.model.errors import EncampError
from daemon.model.security.vault import Vault
from daemon.node.runner.hooks.base import TaskContext
from daemon.node.vault import answers
from daemon.node.vault.client import Mount
from daemon.node.vault.core import CALLS_MAX, WRITE, Call, Failure, Lease

#: Vault answers 400 when it cannot get encamp's public keys, as it does for a login that it refuses for good.
_NO_KEYS = re.compile(r"fetching keys|get keys failed|configuring token validator")


class Remote:
    """A client of a real Vault. Its methods raise Failure."""

    def __init__(self, context: TaskContext, vault: Vault) -> None:
        self._context = context
        self._vault = vault
        self.cluster = vault.cluster
        self._client = context.deps.vaults.client(vault.cluster)
        self.namespace = vault.namespace or self._client.settings.namespace
        self._mounts: dict[str, Mount] = {}
        #: after a boot, every other try accepts a server without a leader.
        self._asks_any_server = False

    async def log_in(self) -> Lease:
        """A new token, for an identity that the servers sign now."""
        context, settings = self._context, self._client.settings
        try:
            signed = await context.deps.watcher.tokens(
                context.placed().alloc.id,
                context.name,
                for_vault=True,
                allow_stale=self._asks_any_server and not context.knows_last_start,
            )
        except EncampError as error:
            self._asks_any_server = not self._asks_any_server
            raise Failure(0, f"no server has signed the task's identity: {error}") from None
        jwt, mount = signed[self._vault.identity], settings.jwt_auth_backend_path.strip("/")
        body = {"role": self._vault.role or settings.create_from_role, "jwt": jwt}
        try:
            answer = await self._put(f"auth/{mount}/login", "", body)
        except Failure as failure:
            # Vault does not say that the mount is missing
            why = f"Vault has no auth method at {mount}; `encamp setup vault` shows how to add it"
            raise Failure(
                0 if _NO_KEYS.search(str(failure)) else failure.status,
                why if failure.status == 403 else str(failure).replace(jwt, ""),
            ) from None
        token = answers.lease_of(answers.member(answer, "auth"), "client_token")
        if not (token.id and token.id.isascii() and token.id.isprintable()):
            raise Failure(0, "Vault's response to the login has no token")
        return token

    async def renew_token(self, token: str) -> float:
        """The seconds for which the token is valid now."""
        answer = await self._put("auth/token/renew-self", token, {})
        return answers.lease_of(answers.member(answer, "auth")).duration_s

    async def renew_lease(self, token: str, lease_id: str) -> float:
        """Like `renew_token`, for a lease."""
        return answers.lease_of(await self._put("sys/leases/renew", token, {"lease_id": lease_id})).duration_s

    async def fetch(self, token: str, call: Call) -> str:
        """Read, list or write, as the call says."""
        path, _, query = call.path.partition("?")
        # Vault refuses a path that is not canonical, and its own client library cleans each one
        path = posixpath.normpath(f"/{path.lstrip('/')}")[1:]
        mount = self._mounts.get(path) or await self._client.mount(
            path, token=token, namespace=self.namespace
        )
        if mount is not None and len(self._mounts) < CALLS_MAX:
            self._mounts[path] = mount
        is_list, body = call.function == "secrets", None
        # a write without data would erase a secret of key-value, which no template can have meant
        is_bare_write = call.function == WRITE and not (mount and mount.is_key_value)
        if call.arguments or call.function == "pkiCert" or is_bare_write:
            body = {"data": dict(call.arguments)} if mount and mount.is_versioned else dict(call.arguments)
        try:
            return await self._client.request(
                (mount or Mount()).locate(path, "metadata" if is_list else "data"),
                token=token,
                namespace=self.namespace,
                body=body,
                query="list=true" if is_list else query,
            )
        except Failure as failure:
            if is_list and failure.status == 404:
                return json.dumps({"data": {"keys": []}})
            raise

    async def _put(self, path: str, token: str, body: Mapping[str, Any]) -> dict[str, Any]:
        return answers.parse(
            await self._client.request(path, token=token, namespace=self.namespace, body=body)
        )
