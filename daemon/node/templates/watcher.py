"""Watches the variables and services that the templates of this node read, with one blocking query.

Theory: after each render, a reader subscribes to the keys that it has read. Tasks of one job share subscriptions. The
query is restarted when a key is added; otherwise it blocks on the server until something changes. While no server
answers, the last values are kept, so that healthy tasks are unaffected.

Variables are read on behalf of one allocation, and the servers refuse an allocation that has ended. So an answer that
contains a variable is shared, but a refusal applies only to the reader on whose behalf it was requested.

After a boot there are no last values. A task that waits to start then takes them from a server without a leader, unless
that server knows less than this node has read before. They have no index, so the next ordinary query replaces them.
"""

import asyncio
import logging
import random
import sqlite3
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import NamedTuple

from msgspec.structs import replace

from daemon.aio.futures import first
from daemon.aio.retry import backoff_s
from daemon.aio.signal import Signal
from daemon.api.templates import (
    NODE_ENCRYPTED_ENV,
    NODE_RESTART_SLOT,
    NODE_SOURCES,
    NODE_TOKENS,
    EncryptedEnvResponse,
    Found,
    RestartSlotRequest,
    SourceKind,
    SourcesRequest,
    TaskQuery,
    TokensRequest,
    Want,
)
from daemon.api.vault import NODE_ISSUE, IssueRequest, IssueResponse
from daemon.model.errors import EncampError, Unavailable
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort
from daemon.node.store import NodeStore
from daemon.rpc.timeouts import NODE_WATCH_CALL_S, NODE_WATCH_S

log = logging.getLogger("encamp.templates")

_OF_VARIABLES = (SourceKind.VARIABLE, SourceKind.VARIABLES)
_RETRY_MAX_S = 15.0
_TOKENS_TIMEOUT_S = 10.0
#: minimum interval of queries, so that frequently changing variables do not keep the node busy.
_PAUSE_S = 0.1
#: how long a start waits for a server with a leader before it asks any, and the interval of those requests.
_STALE_AFTER_S, _STALE_RETRY_S = 1.5, 0.5
_STALE_CALL_S = 6.0


class Key(NamedTuple):
    """A variable, service or list to watch. `reader`: all that decides about the permissions; () if public."""

    kind: SourceKind
    namespace: str
    name: str
    reader: tuple[str, ...] = ()


class Reader:
    """A task that subscribes to keys. `changed` is notified of each new value."""

    def __init__(self, alloc_id: str, task: str) -> None:
        self.alloc_id = alloc_id
        self.task = task
        self.changed = Signal()
        self.keys: frozenset[Key] = frozenset()


class _Subscription:
    """The readers of one key, each with its last answer, or None before the first."""

    __slots__ = ("answers", "shared")

    def __init__(self) -> None:
        self.answers: dict[Reader, Found | None] = {}
        #: the newest answer, if it holds for every reader.
        self.shared: Found | None = None

    def requesters(self, *, retry_refused: bool) -> Iterator[tuple[Reader, int]]:
        """The readers on whose behalf to query, with their indexes: one that is up to date, and all that are behind.
        `retry_refused`: query refused keys again, since permissions can change while the variable does not."""
        known = {
            reader: -1 if found is None or (retry_refused and found.is_refused) else found.index
            for reader, found in self.answers.items()
        }
        newest = max(known.values())
        yield next(each for each in known.items() if each[1] == newest)
        yield from (each for each in known.items() if each[1] < newest)

    def store(self, key: Key, requester: Reader, found: Found) -> None:
        """Store an answer, and wake the readers whose data it changes."""
        # a list leaves out what its reader may not read, so an empty one may be a refusal
        is_private = found.is_refused or (key.kind == SourceKind.VARIABLES and not found.variables)
        if any(old is not None and old.index > found.index for old in self.answers.values()):
            # a stale answer from a lagging server: other readers have seen newer data
            is_private = True
        else:
            self.shared = None if is_private else found
        content = _content(found)
        #: keyed by object identity, since most readers share one answer.
        is_changed = {id(None): True}
        for reader, old in self.answers.items():
            if reader is requester or not is_private:
                self.answers[reader] = found
                if old is not None and id(old) not in is_changed:
                    is_changed[id(old)] = _content(old) != content
                if is_changed[id(old)]:
                    reader.changed.notify()


class Watcher:
    """The node's only watcher. `run` is its loop."""

    def __init__(self, identity: Identity, server: ServerPort, state_index: Callable[[], int]) -> None:
        """`state_index` returns the newest index of the servers' state that this node has seen."""
        self._identity = identity
        self._server = server
        self._watched_index = state_index
        #: the index of the newest data that this node has read, also before its agent started.
        self._read_index = 0
        #: the same for variables alone. Services change far more often, and a lone server may have missed that.
        self._variables_index = 0
        self._has_read = Signal()
        self._subscriptions: dict[Key, _Subscription] = {}
        #: notified when a key must be queried.
        self._new_keys = Signal()
        self._heartbeats = Signal()
        #: the last query has failed or returned nothing.
        self._retry_refused = False
        self._random = random.Random()

    def note_heartbeat(self) -> None:
        """A leader has responded, so a query that has failed need not wait any longer."""
        self._heartbeats.notify()

    def _state_index(self, *, reads_services: bool = False) -> int:
        """What a server must know to be believed. The cluster's own word counts once there is one."""
        if index := self._watched_index():
            return index
        return self._read_index if reads_services else self._variables_index

    async def load(self, store: NodeStore) -> None:
        self._read_index, self._variables_index = await store.load_sources_indexes()

    def _note_read(self, key: Key, index: int) -> None:
        if key.kind in _OF_VARIABLES and index > self._variables_index:
            self._variables_index = index
            self._has_read.notify()
        if index > self._read_index:
            self._read_index = index
            self._has_read.notify()

    async def save(self, store: NodeStore) -> None:
        """Keep storing how far this node has read. Runs for ever."""
        stored = 0
        while True:
            await self._has_read.wait_past(stored)
            seen = self._has_read.value
            with suppress(sqlite3.Error, Unavailable):
                await store.put_sources_indexes((self._read_index, self._variables_index))
                stored = seen
            await asyncio.sleep(1)

    async def ask_any_server(self, reader: Reader) -> None:
        """For a task that waits to start: keep asking for the keys that have no value yet. Runs until cancelled."""
        await asyncio.sleep(_STALE_AFTER_S)
        while True:
            if keys := sorted(reader.keys - self.values(reader).keys()):
                with suppress(EncampError):  # the ordinary query logs the cause
                    await self._query_stale(reader, keys)
            await asyncio.sleep(_STALE_RETRY_S)

    async def _query_stale(self, reader: Reader, keys: list[Key]) -> None:
        request = SourcesRequest(
            node_id=self._identity.node_id,
            secret_id=self._identity.secret_id,
            state_index=self._state_index(reads_services=any(key.kind not in _OF_VARIABLES for key in keys)),
            wants=tuple(_want(key, reader, -1) for key in keys),
            allow_stale=True,
        )
        answer = await self._server.call(NODE_SOURCES, request, timeout_s=_STALE_CALL_S)
        unknown = reader.keys - self.values(reader).keys()
        for found in answer.found:
            if keys[found.at] in unknown:
                self._subscriptions[keys[found.at]].answers[reader] = replace(found, index=-1)
                reader.changed.notify()

    def values(self, reader: Reader) -> dict[Key, Found]:
        """The known values of the keys to which a reader subscribes."""
        answers = ((key, self._subscriptions[key].answers[reader]) for key in reader.keys)
        return {key: found for key, found in answers if found is not None}

    def subscribe(self, reader: Reader, keys: frozenset[Key]) -> None:
        """Replace the reader's subscriptions."""
        for key in keys - reader.keys:
            subscription = self._subscriptions.setdefault(key, _Subscription())
            if not subscription.answers or (
                subscription.shared is None and any(subscription.answers.values())
            ):
                self._new_keys.notify()
            subscription.answers[reader] = subscription.shared
        for key in reader.keys - keys:
            subscription = self._subscriptions[key]
            del subscription.answers[reader]
            if not subscription.answers:
                del self._subscriptions[key]
        reader.keys = keys

    async def tokens(
        self, alloc_id: str, task: str, *, for_vault: bool = False, allow_stale: bool = False
    ) -> dict[str, str]:
        """New tokens for the identities of a task, or for its login to Vault. Raises: EncampError."""
        request = TokensRequest(
            node_id=self._identity.node_id,
            secret_id=self._identity.secret_id,
            state_index=self._state_index(),
            alloc_id=alloc_id,
            task=task,
            for_vault=for_vault,
            allow_stale=allow_stale,
        )
        return (await self._server.call(NODE_TOKENS, request, timeout_s=_TOKENS_TIMEOUT_S)).tokens

    async def encrypted_env(
        self, alloc_id: str, task: str, *, allow_stale: bool, timeout_s: float
    ) -> EncryptedEnvResponse:
        """The encrypted values of a task. Raises: EncampError."""
        request = TaskQuery(
            node_id=self._identity.node_id,
            secret_id=self._identity.secret_id,
            # the values never change, so a server that knows the allocation at all knows enough
            state_index=0 if allow_stale else self._state_index(),
            alloc_id=alloc_id,
            task=task,
            allow_stale=allow_stale,
        )
        return await self._server.call(NODE_ENCRYPTED_ENV, request, timeout_s=timeout_s)

    async def certificate(
        self, alloc_id: str, task: str, path: str, arguments: dict[str, str], public_key: str
    ) -> IssueResponse:
        """A certificate for a task, from `MOUNT/issue/ROLE`. Raises: EncampError."""
        request = IssueRequest(
            node_id=self._identity.node_id,
            secret_id=self._identity.secret_id,
            state_index=self._state_index(),
            alloc_id=alloc_id,
            task=task,
            path=path,
            arguments=arguments,
            public_key=public_key,
        )
        return await self._server.call(NODE_ISSUE, request, timeout_s=_TOKENS_TIMEOUT_S)

    async def acquire_restart_slot(self, alloc_id: str) -> None:
        """Wait until the leader lets the allocation restart for its new files. Retries while no server answers."""
        tries = 0
        while True:
            request = RestartSlotRequest(
                node_id=self._identity.node_id,
                secret_id=self._identity.secret_id,
                alloc_id=alloc_id,
                max_query_time_ns=int(NODE_WATCH_S * 1e9),
            )
            try:
                answer = await self._server.call(NODE_RESTART_SLOT, request, timeout_s=NODE_WATCH_CALL_S)
                if answer.may_restart:
                    return
                await asyncio.sleep(_PAUSE_S)
            except EncampError:
                tries += 1
                await asyncio.sleep(backoff_s(tries, first_s=0.2, max_s=_RETRY_MAX_S, random_=self._random))

    async def run(self) -> None:
        """Watch until cancelled."""
        tries = 0
        while True:
            seen = self._new_keys.value
            if not self._subscriptions:
                await self._new_keys.wait_past(seen)
                continue
            try:
                has_new_keys = await first(self._query(), self._new_keys.wait_past(seen))
                if not has_new_keys:
                    tries = 0
                    await asyncio.sleep(_PAUSE_S)
            except EncampError as error:
                tries += 1
                if tries == 1:
                    log.warning("templates keep their data, because no server responds: %s", error)
                wait_s = backoff_s(tries, first_s=0.2, max_s=_RETRY_MAX_S, random_=self._random)
                await self._heartbeats.wait_past(self._heartbeats.value, wait_s)

    async def _query(self) -> None:
        retry_refused, self._retry_refused = self._retry_refused, True
        asked = [
            (key, subscription, *each)
            for key, subscription in self._subscriptions.items()
            for each in subscription.requesters(retry_refused=retry_refused)
        ]
        request = SourcesRequest(
            node_id=self._identity.node_id,
            secret_id=self._identity.secret_id,
            state_index=self._state_index(reads_services=True),
            wants=tuple(_want(key, reader, index) for key, _, reader, index in asked),
            max_query_time_ns=int(NODE_WATCH_S * 1e9),
        )
        answer = await self._server.call(NODE_SOURCES, request, timeout_s=NODE_WATCH_CALL_S)
        self._retry_refused = not answer.found
        for found in answer.found:
            key, subscription, requester, _ = asked[found.at]
            subscription.store(key, requester, found)
            self._note_read(key, found.index)


def _want(key: Key, reader: Reader, known_index: int) -> Want:
    return Want(
        kind=key.kind,
        name=key.name,
        namespace=key.namespace,
        alloc_id=reader.alloc_id,
        task=reader.task,
        known_index=known_index,
    )


def _content(found: Found) -> object:
    """The part of an answer that templates and the mesh can see."""
    variables = [(each.namespace, each.path, each.items) for each in found.variables]
    instances = [replace(each, create_index=0, modify_index=0) for each in found.instances]
    suspects = [(each.address, each.port) for each in found.suspects]
    return (
        variables,
        instances,
        suspects,
        dict(found.tags),
        found.members,
        found.is_refused,
        found.shared_with,
    )


def secrets_in(values: Mapping[Key, Found]) -> set[str]:
    """The values of all variables."""
    return {value for found in values.values() for each in found.variables for value in each.items.values()}
