"""Finds the instances of services for the name server.

Theory: however many tasks ask for a service, the node asks its server once a second at most, and gets the instances
only when they have changed. While no server answers, the cached answer is served, so that programs still find each
other.
"""

from __future__ import annotations

import asyncio
import math
from collections import OrderedDict
from collections.abc import Iterable
from dataclasses import dataclass, field

from msgspec.structs import replace

from daemon.api.templates import NODE_SOURCES, Found, SourceKind, SourcesRequest, Want
from daemon.model.consul import CatalogMember
from daemon.model.errors import EncampError
from daemon.model.service import ServiceInstance
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort

TTL_S = 1.0
#: resolvers wait five seconds for us.
_TIMEOUT_S = 2.0
NAMES_MAX = 4096


@dataclass(slots=True)
class _CacheEntry:
    found: Found | None = None
    expires_s: float = 0.0
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


@dataclass(slots=True)
class Expiry:
    """When the first of the things that were looked up for one answer must be looked up again."""

    at_s: float = math.inf


class Lookup:
    """The node's cache of service instances."""

    def __init__(self, identity: Identity, server: ServerPort) -> None:
        self._identity = identity
        self._server = server
        #: an LRU cache by namespace and name; without a name, the members.
        self._cache: OrderedDict[tuple[str, str], _CacheEntry] = OrderedDict()

    async def instances(
        self, namespace: str, name: str, expiry: Expiry | None = None
    ) -> tuple[ServiceInstance, ...] | None:
        """All instances of a service; None when no server has answered yet."""
        found = await self._cached(namespace.lower(), name.lower(), expiry)
        if found is None or not found.instances:
            # servers before level 3 find a name only in its exact spelling
            found = await self._cached(namespace, name, expiry)
        return found.instances if found is not None else None

    async def members(self, expiry: Expiry) -> tuple[CatalogMember, ...] | None:
        """All nodes and servers; None when no server has named them yet."""
        found = await self._cached("", "", expiry)
        return found.members if found is not None and not found.is_refused else None

    def known(self) -> tuple[tuple[str, str, Found], ...]:
        """The last answer for each namespace and name."""
        return tuple(
            (*key, entry.found) for key, entry in sorted(self._cache.items()) if entry.found is not None
        )

    def adopt(self, known: Iterable[tuple[str, str, Found]]) -> None:
        """Use the answers of an earlier agent until a server gives new ones."""
        for namespace, name, found in known:
            # the servers may have been founded again since, so the index says nothing
            self._cache[namespace, name] = _CacheEntry(replace(found, index=-1))

    async def _cached(self, namespace: str, name: str, expiry: Expiry | None) -> Found | None:
        entry = self._cache.pop((namespace, name), None) or _CacheEntry()
        self._cache[namespace, name] = entry
        if len(self._cache) > NAMES_MAX:
            self._cache.popitem(last=False)
        now_s = asyncio.get_running_loop().time
        if entry.found is None or not entry.lock.locked():
            async with entry.lock:
                if now_s() >= entry.expires_s:
                    entry.found = await self._fetch(namespace, name, entry.found)
                    entry.expires_s = now_s() + TTL_S
        if expiry is not None:
            expiry.at_s = min(expiry.at_s, entry.expires_s)
        return entry.found

    async def _fetch(self, namespace: str, name: str, last: Found | None) -> Found | None:
        want = Want(
            kind=SourceKind.SERVICE if name else SourceKind.MEMBERS,
            name=name,
            namespace=namespace,
            known_index=last.index if last else -1,
            any_case=True,
        )
        request = SourcesRequest(
            node_id=self._identity.node_id, secret_id=self._identity.secret_id, wants=(want,)
        )
        try:
            answer = await self._server.call(NODE_SOURCES, request, timeout_s=_TIMEOUT_S)
        except EncampError:
            return last  # the node's other loops log that the servers are unreachable
        return answer.found[0] if answer.found else last
