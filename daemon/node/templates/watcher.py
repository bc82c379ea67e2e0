"""Watcher: the variables and services that templates of this node read, kept up to date by one query.

Theory: a reader says after each render what it has read. Tasks of one job share what they read. The query goes again
at once when there is something new to ask for; else it waits at the servers until something changes. When no server
answers, the last values stay: a healthy task does not suffer from it.

Variables are read in the name of one allocation, and the servers refuse an allocation that has ended. So an answer with
a variable in it is shared, but a refusal counts only for the reader in whose name it was asked.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple

from msgspec.structs import replace

from daemon.aio.retry import backoff_s
from daemon.aio.signal import Signal
from daemon.api.templates import (
    NODE_SOURCES,
    NODE_TOKENS,
    NODE_TURN,
    Found,
    SourceKind,
    SourcesRequest,
    TokensRequest,
    TurnRequest,
    Want,
)
from daemon.model.errors import EncampError
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort
from daemon.rpc.timeouts import NODE_WATCH_CALL_S, NODE_WATCH_S

log = logging.getLogger("encamp.templates")

_RETRY_MAX_S = 15.0
_TOKENS_S = 10.0
#: shortest time between two answers, so that busy variables do not keep the node busy.
_PAUSE_S = 0.1


class Key(NamedTuple):
    """One thing that can be read. `reader`: the job, group and task whose rights count; (): everybody's."""

    kind: SourceKind
    namespace: str
    name: str
    reader: tuple[str, ...] = ()


class Reader:
    """A task whose templates read something. `changed` rises with each new value."""

    def __init__(self, alloc_id: str, task: str) -> None:
        self.alloc_id = alloc_id
        self.task = task
        self.changed = Signal()
        self.keys: frozenset[Key] = frozenset()


class _Row:
    """The readers of one key, each with its last answer; None: it has had none."""

    __slots__ = ("answers", "shared")

    def __init__(self) -> None:
        self.answers: dict[Reader, Found | None] = {}
        #: the newest answer, if it holds for every reader.
        self.shared: Found | None = None

    def askers(self, *, again: bool) -> Iterator[tuple[Reader, int]]:
        """In whose names to ask, with the index that each one knows: one of those that know most, and all that know
        less. `again`: refusals are asked anew, since rights can change while the variable does not."""
        known = {
            reader: -1 if found is None or (again and found.is_refused) else found.index
            for reader, found in self.answers.items()
        }
        newest = max(known.values())
        yield next(each for each in known.items() if each[1] == newest)
        yield from (each for each in known.items() if each[1] < newest)

    def answered(self, key: Key, asker: Reader, found: Found) -> None:
        """Store an answer, and wake the readers for which it is news."""
        # a list leaves out what its reader may not read, so an empty one may be a refusal
        is_own = found.is_refused or (key.kind == SourceKind.VARIABLES and not found.variables)
        if any(old is not None and old.index > found.index for old in self.answers.values()):
            # of a server that lags: other readers have seen newer data
            is_own = True
        else:
            self.shared = None if is_own else found
        content = _content(found)
        #: by identity: most readers have the same answer.
        is_news = {id(None): True}
        for reader, old in self.answers.items():
            if reader is asker or not is_own:
                self.answers[reader] = found
                if old is not None and id(old) not in is_news:
                    is_news[id(old)] = _content(old) != content
                if is_news[id(old)]:
                    reader.changed.notify()


class Watcher:
    """One per node. `run` is its loop."""

    def __init__(self, identity: Identity, server: ServerPort, known: Callable[[], int]) -> None:
        """`known`: the index of the servers' state that this node knows of."""
        self._identity = identity
        self._server = server
        self._known = known
        self._rows: dict[Key, _Row] = {}
        #: raised when there is something new to ask for.
        self._asked = Signal()
        #: the last query has failed or brought nothing.
        self._again = False
        self._random = random.Random()

    def values(self, reader: Reader) -> dict[Key, Found]:
        """What is known of the keys that a reader follows."""
        answers = ((key, self._rows[key].answers[reader]) for key in reader.keys)
        return {key: found for key, found in answers if found is not None}

    def read(self, reader: Reader, keys: frozenset[Key]) -> None:
        """Follow exactly these for the reader from now on."""
        for key in keys - reader.keys:
            row = self._rows.setdefault(key, _Row())
            if not row.answers or (row.shared is None and any(row.answers.values())):
                self._asked.notify()
            row.answers[reader] = row.shared
        for key in reader.keys - keys:
            row = self._rows[key]
            del row.answers[reader]
            if not row.answers:
                del self._rows[key]
        reader.keys = keys

    def leave(self, reader: Reader) -> None:
        """Follow nothing for this reader any more."""
        self.read(reader, frozenset())

    async def tokens(self, alloc_id: str, task: str) -> dict[str, str]:
        """New tokens for the identities of a task. Raises: EncampError."""
        request = TokensRequest(
            node_id=self._identity.node_id,
            secret_id=self._identity.secret_id,
            state_index=self._known(),
            alloc_id=alloc_id,
            task=task,
        )
        return (await self._server.call(NODE_TOKENS, request, timeout_s=_TOKENS_S)).tokens

    async def turn(self, alloc_id: str) -> None:
        """Return when the allocation may restart for new files. Without an answer of the servers, it waits."""
        tries = 0
        while True:
            request = TurnRequest(
                node_id=self._identity.node_id,
                secret_id=self._identity.secret_id,
                alloc_id=alloc_id,
                max_query_time_ns=int(NODE_WATCH_S * 1e9),
            )
            try:
                answer = await self._server.call(NODE_TURN, request, timeout_s=NODE_WATCH_CALL_S)
                if answer.may_restart:
                    return
                await asyncio.sleep(_PAUSE_S)
            except EncampError:
                tries += 1
                await asyncio.sleep(backoff_s(tries, first_s=0.2, max_s=_RETRY_MAX_S, random_=self._random))

    async def run(self) -> None:
        """Follow for ever."""
        tries = 0
        while True:
            seen = self._asked.value
            if not self._rows:
                await self._asked.wait_past(seen)
                continue
            asking = asyncio.ensure_future(self._ask())
            more = asyncio.ensure_future(self._asked.wait_past(seen))
            try:
                await asyncio.wait([asking, more], return_when=asyncio.FIRST_COMPLETED)
                if asking.done():
                    asking.result()
                    tries = 0
                    await asyncio.sleep(_PAUSE_S)
            except EncampError as error:
                tries += 1
                if tries == 1:
                    log.warning("templates keep their data, because no server answers: %s", error)
                await asyncio.sleep(backoff_s(tries, first_s=0.2, max_s=_RETRY_MAX_S, random_=self._random))
            finally:
                for each in (asking, more):
                    each.cancel()
                await asyncio.wait([asking, more])

    async def _ask(self) -> None:
        again, self._again = self._again, True
        asked = [(key, row, *each) for key, row in self._rows.items() for each in row.askers(again=again)]
        request = SourcesRequest(
            node_id=self._identity.node_id,
            secret_id=self._identity.secret_id,
            state_index=self._known(),
            wants=tuple(_want(key, reader, index) for key, _, reader, index in asked),
            max_query_time_ns=int(NODE_WATCH_S * 1e9),
        )
        answer = await self._server.call(NODE_SOURCES, request, timeout_s=NODE_WATCH_CALL_S)
        self._again = not answer.found
        for found in answer.found:
            key, row, asker, _ = asked[found.at]
            row.answered(key, asker, found)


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
    """What templates can see of it."""
    variables = [(each.namespace, each.path, each.items) for each in found.variables]
    instances = [replace(each, create_index=0, modify_index=0) for each in found.instances]
    return variables, instances, dict(found.tags), found.is_refused


def secrets_in(values: Mapping[Key, Found]) -> set[str]:
    """The values of all variables."""
    return {value for found in values.values() for each in found.variables for value in each.items.values()}
