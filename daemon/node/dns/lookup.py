"""Finds the instances of services for the name server.

Theory: however many tasks ask for a service, the node asks its server once a second at most, and gets the instances
only when they have changed. While no server answers, the last answer stays: programs go on finding each other.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from dataclasses import dataclass, field

from daemon.api.templates import NODE_SOURCES, Found, SourceKind, SourcesRequest, Want
from daemon.model.errors import EncampError
from daemon.model.service import ServiceInstance
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort

FRESH_S = 1.0
#: resolvers wait five seconds for us.
_CALL_S = 2.0
NAMES_MAX = 4096


@dataclass(slots=True)
class _Known:
    found: Found | None = None
    good_until_s: float = 0.0
    asking: asyncio.Lock = field(default_factory=asyncio.Lock)


class Lookup:
    """One for each node."""

    def __init__(self, identity: Identity, server: ServerPort) -> None:
        self._identity = identity
        self._server = server
        #: by namespace and name; the one that was used last is at the end.
        self._known: OrderedDict[tuple[str, str], _Known] = OrderedDict()

    async def instances(self, namespace: str, name: str) -> tuple[ServiceInstance, ...] | None:
        """All instances of a service; None when no server has told them."""
        # the second form is for servers before level 3, which find a name only in its exact spelling
        return await self._cached(namespace.lower(), name.lower()) or await self._cached(namespace, name)

    async def _cached(self, namespace: str, name: str) -> tuple[ServiceInstance, ...] | None:
        known = self._known.pop((namespace, name), None) or _Known()
        self._known[namespace, name] = known
        if len(self._known) > NAMES_MAX:
            self._known.popitem(last=False)
        now_s = asyncio.get_running_loop().time
        if known.found is None or not known.asking.locked():
            async with known.asking:
                if now_s() >= known.good_until_s:
                    known.found = await self._ask(namespace, name, known.found)
                    known.good_until_s = now_s() + FRESH_S
        return known.found.instances if known.found is not None else None

    async def _ask(self, namespace: str, name: str, last: Found | None) -> Found | None:
        want = Want(
            kind=SourceKind.SERVICE,
            name=name,
            namespace=namespace,
            known_index=last.index if last else -1,
            any_case=True,
        )
        request = SourcesRequest(
            node_id=self._identity.node_id, secret_id=self._identity.secret_id, wants=(want,)
        )
        try:
            answer = await self._server.call(NODE_SOURCES, request, timeout_s=_CALL_S)
        except EncampError:
            return last  # the node's other loops log that the servers are away
        return answer.found[0] if answer.found else last
