"""Key.*: nodes enrol their keys; operators add, list and revoke keys."""

import re
from contextlib import suppress

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.errors import InvalidInput, NotFound, NotLeader, PermissionDenied
from daemon.model.security.key import EnrolledKey, KeyRole
from daemon.rpc.dispatch import Call, handles, require
from daemon.server.endpoints.base import Endpoints, blocks_on
from daemon.server.queries import ID_PREFIX_MIN
from daemon.state.commands.keys import KeyEnrol, KeysRevoke

_KEY = re.compile(r"[0-9a-f]{64}")
_NAME_MAX = 128


class KeyEndpoints(Endpoints):
    """Handlers of Key.*."""

    @handles(api.KEY_ENROL)
    async def enrol(self, request: api.KeyEnrolRequest, call: Call) -> api.Empty:
        """Enrol a node's key, if the node has proved a join key. A known key is rewritten only if its pool changes."""
        state = self._context.state
        node_id = require(request.node_id, "a node id")
        known = state.keys.get(request.key)
        pool = self._keyring.proved_pool(request.key, node_id, request.proofs)
        is_enrolled = known is not None and not known.revoked and known.node_id == node_id
        changes_pool = known is not None and pool is not None and pool != known.node_pool
        if is_enrolled and not changes_pool:
            self._note_arrival(node_id)
            return api.Empty(index=state.index)
        if pool is None and not request.proofs:
            raise PermissionDenied(
                f"the servers do not know the key of node {node_id}: restore their backup, or run `encamp cluster "
                f"join` on the node with a new token"
            )
        if pool is None:
            raise PermissionDenied(
                f"node {node_id} does not have the join key of this cluster: its key_file belongs to another "
                "cluster, to a node pool that does not exist yet, or was derived from a cluster key that is no longer "
                "accepted; give it the node.key of `encamp operator keygen`"
            )
        key = EnrolledKey(
            id=checked_key(request.key),
            role=KeyRole.NODE,
            node_id=node_id,
            node_pool=pool,
            name=checked_name(request.name),
        )
        node = state.node(node_id)
        # A live node may have no key yet, like a server's own node. A stranger must not lock it out by enrolling
        # a key for it that its pool refuses.
        if known is None and node is not None and not node.lost:
            refusal = state.scopes.key_refusal(key, node.node_pool)
            if refusal:
                raise PermissionDenied(refusal)
        self._note_arrival(node_id)
        return await self._enrol(key)

    def _note_arrival(self, node_id: str) -> None:
        """Enrolment is the first call on each connection of a node."""
        with suppress(NotLeader):
            self._leader().nodes.arrivals.note(node_id)

    @handles(api.KEY_ADD)
    async def add(self, request: api.KeyAddRequest, call: Call) -> api.KeyAddResponse:
        """Enrol the key of another operator."""
        servers = self._keyring.servers()
        name = checked_name(require(request.name, "a name"))
        done = await self._enrol(replace(_operator_key(request, name), creators=self._context.creators(call)))
        return api.KeyAddResponse(index=done.index, servers=servers)

    async def _enrol(self, key: EnrolledKey) -> api.Empty:
        return await self._commit(KeyEnrol(time_ns=self._context.clock.now_ns(), key=key))

    @handles(api.KEY_LIST)
    @blocks_on("keys")
    def list(self, request: api.Query, call: Call) -> api.KeyListResponse:
        """All keys but the servers' own."""
        keys = tuple(key for key in self._keyring.all() if key.id.startswith(request.prefix))
        return api.KeyListResponse(index=max(1, self._context.state.table_index("keys")), keys=keys)

    @handles(api.KEY_REVOKE)
    async def revoke(self, request: api.IdWrite, call: Call) -> api.KeyRevokeResponse:
        """Revoke a key. Every server closes the key's connections when it applies the entry."""
        key = self._find(request.id)
        if self._context.state.keys.get(key.id) is None:
            # the operators' key that comes with the cluster key is in no table before it is revoked
            await self._enrol(key)
        now = self._context.clock.now_ns()
        changes = await self._context.propose(KeysRevoke(time_ns=now, ids=(key.id,)))
        return api.KeyRevokeResponse(index=changes.index, key=self._context.state.keys.get(key.id) or key)

    def _find(self, text: str) -> EnrolledKey:
        """Find a key by the beginning of its id, the id of its node, or its name. Raises NotFound, InvalidInput."""
        if len(text) < ID_PREFIX_MIN:
            raise InvalidInput(f"{text!r} is too short for a key: give at least {ID_PREFIX_MIN} characters")
        if of_node := self._context.state.keys.of_node(text):
            return of_node
        found = [key for key in self._keyring.all() if key.id.startswith(text)]
        if not found:
            found = [key for key in self._keyring.all() if key.name == text and not key.revoked]
        if not found:
            raise NotFound(
                f"key not found: neither a key begins with {text!r} nor is it a name, or the id of a node with a key"
            )
        if len(found) > 1:
            shown = ", ".join(key.id[:12] for key in found[:5])
            raise InvalidInput(f"{text!r} begins {len(found)} keys: {shown}")
        return found[0]


def _operator_key(request: api.KeyAddRequest, name: str) -> EnrolledKey:
    return EnrolledKey(
        id=checked_key(request.key),
        role=KeyRole.OPERATOR,
        name=name,
        read_only=request.read_only,
        token_only=request.token_only,
    )


def checked_key(text: str) -> str:
    if not _KEY.fullmatch(text):
        raise InvalidInput("a key must be given as 64 hex digits")
    return text


def checked_name(text: str) -> str:
    if len(text) > _NAME_MAX or not text.isprintable():
        raise InvalidInput(f"the name of a key has at most {_NAME_MAX} characters, all of them printable")
    return text
