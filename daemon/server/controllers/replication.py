"""Copies the objects that all regions share, such as namespaces and policies, from the authoritative region.

Theory: the leader of every other region keeps one blocking query open there. An answer has the keys of all shared rows,
and the rows that have changed since the last complete pass. The leader writes the differences with the usual commands,
so their rules hold: a namespace that is in use here stays until it is not. Requests never wait for any of this.

A region that was founded again is empty until its backup is restored, and copying that would delete everything here. So
the leader remembers the cluster that it copies from. It follows another one only if that continues an earlier state, or
if an operator agrees.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import batched
from typing import Any, NamedTuple

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.resource import Resource
from daemon.model.base import NS_PER_S, decode, encode
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.scheduling.quota import QuotaSpec
from daemon.model.security.acl import ParsedPolicy, as_kind
from daemon.model.server import AuthorityRecord
from daemon.rpc.dispatch import Call
from daemon.server.auth.methods import MethodStore
from daemon.server.auth.tokens import TokenStore
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.routing.to_region import RegionRouter
from daemon.state import commands as c
from daemon.state.commands.base import LEAP
from daemon.state.commands.resources import delete_command
from daemon.state.state import State

log = logging.getLogger("encamp.replication")

#: the kinds that only the authoritative region writes, and tokens, of which that is true for the global ones.
_SHARED = tuple(each for each in api.RESOURCES if each.put.is_shared or each is api.TOKENS)
#: what an answer depends on.
TOPICS = tuple(dict.fromkeys(each.topic for each in _SHARED))
#: the longest wait for a change, and so the interval at which refused deletions are tried again.
WAIT_S = 30
_WRITES_AT_ONCE = 256


class Shared(NamedTuple):
    """How the rows of one table are copied."""

    #: of a row as it is sent.
    row_type: type[Any]
    put: Callable[[Any], Awaitable[object]]
    delete: Callable[[str], Awaitable[object]]
    #: from a stored row, which may contain ciphertext that only its own region can open.
    sent: Callable[[Any], Any] = lambda row: row
    is_shared: Callable[[Any], bool] = lambda row: True


def shared_tables(context: ServerContext, tokens: TokenStore) -> dict[str, Shared]:
    """How each shared table is copied, by its name. A table comes after those that its rows refer to."""

    def put_with(command: Callable[..., c.Command], field: str) -> Callable[[Any], Awaitable[object]]:
        """A function that proposes this command, with a row in the given field."""
        return lambda value: context.propose(command(time_ns=context.clock.now_ns(), **{field: value}))

    def shared(resource: Resource[Any], put: Callable[[Any], Awaitable[object]], **more: Any) -> Shared:
        def delete(key: str) -> Awaitable[object]:
            return context.propose(delete_command(resource, key, context.clock.now_ns()))

        return Shared(resource.row, put, delete, **more)

    methods = MethodStore(context, tokens)
    put_quota = put_with(partial(c.QuotaUpsert, region=context.region), "quota")
    own = {
        api.QUOTAS: shared(api.QUOTAS, put_quota, sent=partial(as_kind, QuotaSpec)),
        api.NODE_POOLS: shared(api.NODE_POOLS, put_with(c.NodePoolUpsert, "pool")),
        api.NAMESPACES: shared(api.NAMESPACES, put_with(c.NamespaceUpsert, "namespace")),
        api.POLICIES: shared(api.POLICIES, put_with(c.PolicyPut, "policy"))._replace(row_type=ParsedPolicy),
        api.ROLES: shared(api.ROLES, put_with(c.RolePut, "role")),
        api.AUTH_METHODS: shared(api.AUTH_METHODS, methods.put, sent=methods.open),
        api.BINDING_RULES: shared(api.BINDING_RULES, put_with(c.BindingRulePut, "rule")),
        api.TOKENS: shared(api.TOKENS, tokens.put, sent=tokens.open, is_shared=lambda row: row.global_),
    }
    return {
        each.table: own.get(each) or shared(each, put_with(c.PLAIN_COMMANDS[each.table].put, "row"))
        for each in _SHARED
    }


def is_shared_write(state: State, request: Any, call: Call) -> bool:
    """Whether a request must be handled in the authoritative region."""
    if call.operation is api.TOKEN_PUT:
        stored = state.acl.tokens.get(request.acl_token.accessor_id)
        return bool((stored or request.acl_token).global_)
    if call.operation is api.TOKEN_DELETE:
        stored = state.acl.tokens.get(request.id)
        return stored is not None and stored.global_
    if isinstance(request, api.LoginRequest | api.AuthUrlRequest | api.CompleteAuthRequest):
        method = state.acl.auth_methods.get(request.auth_method_name)
        return method is not None and method.is_global
    if call.operation is api.ACL_CHECK and request.enforce:
        return api.OPERATIONS.get(request.operation, call.operation).is_shared
    return call.operation.is_shared


def _rows(state: State, name: str, shared: Shared) -> dict[str, Any]:
    table = state.table(name)
    return {table.key_of(row): row for row in table.values() if shared.is_shared(row)}


def read_shared(state: State, tables: dict[str, Shared], after_index: int) -> api.SharedResponse:
    """The answer of the authoritative region."""
    if not state.restored_index <= after_index <= state.index:
        after_index = 0  # the caller's index is from another history of this region, so send all rows
    found = {}
    for name, shared in tables.items():
        rows = _rows(state, name, shared)
        changed = {
            key: encode(shared.sent(row)) for key, row in rows.items() if row.modify_index > after_index
        }
        found[name] = api.SharedTable(keys=tuple(rows), changed=changed)
    return api.SharedResponse(
        index=max(1, *map(state.table_index, TOPICS)),
        tables=found,
        cluster_id=state.cluster_id,
        is_continued=state.index >= LEAP,
    )


class Replication(Controller):
    """Runs only outside of the authoritative region."""

    work = "replication"
    log = log
    failure = "copying from the authoritative region failed and will be retried; the last copies stay in use"
    retry_s = 2.0

    def __init__(self, context: ServerContext, regions: RegionRouter, tokens: TokenStore) -> None:
        super().__init__(context)
        self._regions = regions
        self._tables = shared_tables(context, tokens)
        #: indexes of the authoritative region: of its last answer, and of the last one whose rows were all written.
        self._seen_index = self._copied_index = 0
        self._refused: set[str] = set()

    def reset(self) -> None:
        """Copy everything again, because a restored backup may have older copies."""
        self._seen_index = self._copied_index = 0

    async def reconcile(self) -> float:
        """Wait for a change in the authoritative region, and copy it."""
        request = api.SharedRequest(
            after_index=self._copied_index,
            min_query_index=self._seen_index,
            max_query_time_ns=WAIT_S * NS_PER_S,
        )
        region = self._regions.authoritative
        restored_index_before = self._context.state.restored_index
        answer = await self._regions.call(region, api.REGION_SHARED, request, timeout_s=WAIT_S + 15)
        await self._check_authority(region, answer)
        was_reset = request.after_index > self._copied_index
        was_restored = restored_index_before != self._context.state.restored_index
        if was_reset or was_restored or answer.index < self._seen_index:
            # the state of one region was replaced, so the changes since `after_index` are not enough
            self.reset()
            return 0
        await self._copy(region, answer)
        return 0

    async def _copy(self, region: str, answer: api.SharedResponse) -> None:
        """Make the shared tables equal to those in the answer, and log the writes that are newly refused."""
        known = [
            (name, shared, answer.tables[name])
            for name, shared in self._tables.items()
            if name in answer.tables
        ]
        refused: set[str] = set()
        # delete first, so that revoked access ends soon. Rows that others still refer to are deleted after the updates
        await self._delete(known, refused=set())
        for name, shared, theirs in known:
            ours = _rows(self._context.state, name, shared)
            rows = {key: decode(data, shared.row_type) for key, data in theirs.changed.items()}
            new = [
                row for key, row in rows.items() if key not in ours or not _same(shared.sent(ours[key]), row)
            ]
            await _write_all(shared.put, new, refused)
        is_complete = not refused
        await self._delete(known, refused)
        for message in sorted(refused - self._refused):
            log.warning("this region differs from region %s until this is resolved: %s", region, message)
        self._seen_index = answer.index
        self._refused = refused
        if is_complete:
            self._copied_index = answer.index

    async def _check_authority(self, region: str, answer: api.SharedResponse) -> None:
        """Remember who has answered. Raises: Conflict, when that is a new and empty cluster."""
        state = self._context.state
        responder = AuthorityRecord(region=region, cluster_id=answer.cluster_id)
        known = state.table("copied_from").get("")
        if known is not None and known != responder:
            self.reset()
            # a cluster that was restored from a backup has a new id, but the objects of the old one
            has_old_objects = answer.is_continued or answer.index >= LEAP
            if known.region == region and not has_old_objects:
                raise Conflict(
                    f"region {region!r} is now the new cluster {responder.cluster_id} instead of {known.cluster_id}; "
                    "restore its backup, or replace the copies here with its objects by running "
                    f"`encamp region accept-authority -region {self._context.region}`"
                )
        if responder != known:
            await self._context.propose(
                c.AuthoritySet(time_ns=self._context.clock.now_ns(), authority=responder)
            )

    async def _delete(self, known: list[tuple[str, Shared, api.SharedTable]], refused: set[str]) -> None:
        """Delete the rows that the authoritative region no longer has, and add the refusals to `refused`."""
        for name, shared, theirs in reversed(known):
            gone = _rows(self._context.state, name, shared).keys() - set(theirs.keys)
            await _write_all(shared.delete, sorted(gone), refused)
            if deleted := sorted(key for key in gone if key not in self._context.state.table(name)):
                log.info("deleted from %s, as in the authoritative region: %s", name, ", ".join(deleted))


async def _write_all(write: Callable[[Any], Awaitable[object]], values: list[Any], refused: set[str]) -> None:
    """Write in batches, and add the refusals to `refused`. Raises: EncampError, when the log takes no writes."""
    for batch in batched(values, _WRITES_AT_ONCE, strict=False):
        results = await asyncio.gather(*map(write, batch), return_exceptions=True)
        for result in results:
            if isinstance(result, Conflict | InvalidInput):
                refused.add(result.message)
            elif isinstance(result, BaseException):
                raise result


def _same(ours: Any, theirs: Any) -> bool:
    return bool(
        replace(ours, create_index=0, modify_index=0) == replace(theirs, create_index=0, modify_index=0)
    )
