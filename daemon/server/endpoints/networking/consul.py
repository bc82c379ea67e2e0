"""Node.ReadCatalog: the changes of the catalog, for nodes that answer Consul's HTTP API.

Theory: a node follows the catalog with one blocking query, however many programs ask it, and gets only the services
that have changed. Members and public keys are sent whole, when their digest differs from the one that the node has.
The servers decide which variables are public, so that a node's key gives no access to any other.
"""

import asyncio
import hashlib
import logging
from collections.abc import Callable, Iterator

import msgspec

from daemon.api.consul import NODE_CATALOG, CatalogRequest, CatalogResponse, CatalogService, PublicKey
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.node_secret import authenticate
from daemon.server.context import ServerContext
from daemon.server.endpoints.base import Endpoints, Parts
from daemon.server.queries import WAIT_MAX_S
from daemon.state.members import members_index, members_of

log = logging.getLogger("encamp.consul")


#: services, and roughly instances, in one answer.
PAGE_MAX = 2000
_KEYS_BYTES_MAX = 8 * 2**20
#: interval of looks at the servers, whose topic would wake the query at every write.
_SERVERS_S = 10.0
#: a list is made again after this many times the time that it took, so that it costs at most a twentieth of a core.
_PAUSE_FACTOR = 20


class _Listing[T]:
    """A list and its digest, which are made once for all nodes after a table has changed."""

    def __init__(
        self, context: ServerContext, version: Callable[[], object], make: Callable[[], Iterator[T]]
    ) -> None:
        self._context = context
        self._version = version
        self._make = make
        self._made_for: object = None
        self._not_before_s = 0.0
        self._rows: tuple[T, ...] = ()
        self.digest = ""

    @property
    def is_stale(self) -> bool:
        """Whether a table has changed since the list was made."""
        return self._made_for != self._current()

    def _current(self) -> object:
        return self._context.state.restored_index, self._version()

    async def refresh(self) -> None:
        """Rebuild the list if it is stale. A pause between rebuilds limits their share of the CPU."""
        now_s = self._context.clock.mono_s
        if self.is_stale and now_s() < self._not_before_s:
            await asyncio.sleep(self._not_before_s - now_s())
        if self.is_stale:
            began_s = now_s()
            self._rows = tuple(self._make())
            self._made_for = self._current()
            self.digest = hashlib.sha256(msgspec.msgpack.encode(self._rows)).hexdigest()
            self._not_before_s = now_s() + min(1.0, _PAUSE_FACTOR * (now_s() - began_s))

    def rows_if_changed(self, digest: str) -> tuple[T, ...] | None:
        """The list; None when it has this digest."""
        return None if digest == self.digest else self._rows


class ConsulEndpoints(Endpoints):
    """Handlers for nodes."""

    def __init__(self, parts: Parts) -> None:
        super().__init__(parts)
        self._prefixes = tuple(each.strip("/") + "/" for each in parts.config.public_kv_prefixes)
        key_tables = ("variables",) if self._prefixes else ()
        self._topics = ("services", "nodes", *key_tables)
        state = parts.context.state
        self._members = _Listing(
            parts.context, lambda: (members_index(state), len(state.servers())), lambda: members_of(state)
        )
        self._keys = _Listing(parts.context, lambda: [*map(state.table_index, key_tables)], self._public_keys)

    @handles(NODE_CATALOG)
    async def read(self, request: CatalogRequest, call: Call) -> CatalogResponse:
        """What has changed; empty when nothing did in time."""
        await self._context.catch_up(request.known_index)
        now_s = self._context.clock.mono_s
        until = now_s() + min(WAIT_MAX_S, request.max_query_time_ns / 1e9)
        while True:
            authenticate(self._context.state, request.node_id, request.secret_id)
            await self._members.refresh()
            await self._keys.refresh()
            answer = self._changes(request)
            if answer.has_news or now_s() >= until:
                return answer
            if not self._members.is_stale:
                await self._context.waiters.wait(self._topics, min(_SERVERS_S, until - now_s()))

    def _changes(self, request: CatalogRequest) -> CatalogResponse:
        """One page of the services that have changed since the node's index, with members and keys if they differ."""
        state = self._context.state
        is_valid_index = state.restored_index <= request.known_index <= state.index
        since_index = request.known_index if is_valid_index else -1  # -1 selects all services
        is_whole, changed = state.services.changed_since(since_index)
        first = tuple(request.next_token.split("\0"))
        services: list[CatalogService] = []
        size = 0
        token = ""
        remaining = sorted(key for key in changed if key >= first)
        for namespace, name in remaining:
            if namespace not in request.namespaces:
                continue
            if size >= PAGE_MAX:
                token = f"{namespace}\0{name}"
                break
            found = state.services.named(namespace, name, any_case=True)
            instances = tuple(each for each in found if not each.nomad_only)
            services.append(CatalogService(namespace=namespace, name=name, instances=instances))
            size += max(1, len(instances))
        return CatalogResponse(
            index=state.index,
            next_token=token,
            is_whole=is_whole,
            services=tuple(services),
            members=self._members.rows_if_changed(request.members_digest),
            members_digest=self._members.digest,
            keys=self._keys.rows_if_changed(request.keys_digest),
            keys_digest=self._keys.digest,
        )

    def _public_keys(self) -> Iterator[PublicKey]:
        if not self._prefixes:
            return
        size = 0
        for sealed in self._context.state.variables.below("", "default"):
            if not f"{sealed.path}/".startswith(self._prefixes):
                continue
            variable = self._encrypter.open(sealed)
            size += sum(map(len, variable.items.values()))
            if size > _KEYS_BYTES_MAX:
                log.warning("the public variables exceed 8 MiB; those from %s on are not shown", sealed.path)
                return
            for item, value in sorted(variable.items.items()):
                yield PublicKey(
                    key=f"{variable.path}/{item}",
                    value=value,
                    create_index=variable.create_index,
                    modify_index=variable.modify_index,
                )
