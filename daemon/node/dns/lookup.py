"""Finds the instances of services for the name server.

Theory: however many tasks ask for a service, the node asks its server once a second at most, and gets the instances
only when they have changed. A query waits only briefly for that refresh, and not at all while no server answers: it
gets the cached answer, so that programs still find each other, and the refresh continues in the background.

Source: RFC 8767, with its client response timer and its failure recheck timer.
"""

import asyncio
import math
from collections import OrderedDict
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.api.templates import NODE_SOURCES, Found, SourceKind, SourcesRequest, Want
from daemon.model.errors import EncampError
from daemon.model.networking.consul import CatalogMember
from daemon.model.networking.service import ServiceInstance
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort

TTL_S = 1.0
#: resolvers wait five seconds for us.
_TIMEOUT_S = 2.0
#: how long a query waits for a refresh before it gets the cached answer.
_PATIENCE_S = 0.5
#: for this long after a refresh was late or has failed, queries do not wait at all.
_SILENT_S = 5.0
NAMES_MAX = 4096


@dataclass(slots=True)
class _CacheEntry:
    found: Found | None = None
    expires_s: float = 0.0
    refresh: asyncio.Task[None] | None = None


@dataclass(slots=True)
class Expiry:
    """When the first of the things that were looked up for one answer must be looked up again."""

    at_s: float = math.inf


class Lookup:
    """The node's cache of service instances."""

    def __init__(
        self, identity: Identity, server: ServerPort, local: Callable[[], Iterable[ServiceInstance]] = tuple
    ) -> None:
        """`local`: the instances on this node."""
        self._local = local
        self._identity = identity
        self._server = server
        #: an LRU cache by namespace and name; without a name, the members.
        self._cache: OrderedDict[tuple[str, str], _CacheEntry] = OrderedDict()
        self._scope = Scope("lookups")
        self._silent_until_s = 0.0

    async def instances(
        self, namespace: str, name: str, expiry: Expiry | None = None
    ) -> tuple[ServiceInstance, ...] | None:
        """All instances of a service. Until a server has answered, those on this node, or None if it has none."""
        found = await self._cached(namespace.lower(), name.lower(), expiry)
        if found is not None:
            return found.instances
        wanted = namespace.lower(), name.lower()
        # only the servers know whether an alias is unique
        usable = (each for each in self._local() if each.is_usable and not each.is_alias)
        return (
            tuple(each for each in usable if (each.namespace.lower(), each.service_name.lower()) == wanted)
            or None
        )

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
        if entry.refresh is None and now_s() >= entry.expires_s:
            entry.refresh = refresh = self._scope.spawn(self._refresh(namespace, name, entry), name)
            if entry.found is not None and now_s() >= self._silent_until_s:
                await asyncio.wait([refresh], timeout=_PATIENCE_S)
                if not refresh.done():
                    self._silent_until_s = now_s() + _SILENT_S
        if entry.found is None and entry.refresh is not None:
            await asyncio.wait([entry.refresh])
        if expiry is not None:
            expiry.at_s = min(expiry.at_s, entry.expires_s)
        return entry.found

    async def _refresh(self, namespace: str, name: str, entry: _CacheEntry) -> None:
        now_s = asyncio.get_running_loop().time
        want = Want(
            kind=SourceKind.SERVICE if name else SourceKind.MEMBERS,
            name=name,
            namespace=namespace,
            known_index=entry.found.index if entry.found else -1,
            any_case=True,
        )
        request = SourcesRequest(
            node_id=self._identity.node_id, secret_id=self._identity.secret_id, wants=(want,)
        )
        try:
            answer = await self._server.call(NODE_SOURCES, request, timeout_s=_TIMEOUT_S)
        except EncampError:  # the node's other loops log that the servers are unreachable
            self._silent_until_s = now_s() + _SILENT_S
        else:
            self._silent_until_s = 0.0
            entry.found = answer.found[0] if answer.found else entry.found
        finally:
            entry.refresh, entry.expires_s = None, now_s() + TTL_S

    async def close(self) -> None:
        """End the refreshes that are in progress. Idempotent."""
        await self._scope.close()
