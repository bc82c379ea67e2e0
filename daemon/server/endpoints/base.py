"""The base of the classes of handlers, and what they get of their server."""

from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from functools import cached_property, partial, wraps
from typing import Any

from daemon.api.base import Answer, Empty, Query
from daemon.consensus.log import Log
from daemon.rpc.dispatch import Call, Dispatcher
from daemon.server.auth.acl import Acl
from daemon.server.auth.keyring import Keyring
from daemon.server.auth.methods import MethodStore
from daemon.server.auth.tokens import TokenStore
from daemon.server.authorities.store import Authorities
from daemon.server.cluster.directory import Directory
from daemon.server.cluster.peers import Peers
from daemon.server.config import ServerConfig
from daemon.server.context import ServerContext
from daemon.server.controllers.databases.disks import Disks
from daemon.server.controllers.volumes.repositories import Repositories
from daemon.server.endpoints.jobs.admission import JobAdmission
from daemon.server.events.buffer import ChangeBuffer
from daemon.server.leader import Leader
from daemon.server.nodes.connections import NodeConnections
from daemon.server.nodes.handover import Handover
from daemon.server.nodes.network_maps import NetworkMaps
from daemon.server.nodes.public_addresses import PublicAddresses
from daemon.server.nodes.watch import NodeWatch
from daemon.server.queries import blocking
from daemon.server.routing.to_node import NodeRouter
from daemon.server.routing.to_region import RegionRouter
from daemon.server.submission import AdmissionParts
from daemon.server.uploads.on_demand import Blobs
from daemon.server.variables.encrypted_values import EncryptedValues
from daemon.server.variables.registry_logins import RegistryLogins
from daemon.server.waiters import Topic
from daemon.state.commands import Command


@dataclass(frozen=True, kw_only=True)
class Parts:
    """What handlers use of their server."""

    context: ServerContext
    config: ServerConfig
    #: returns the leader's services; it raises NotLeader on a follower.
    leader: Callable[[], Leader]
    log: Log
    directory: Directory
    peers: Peers
    dispatcher: Dispatcher
    regions: RegionRouter
    acl: Acl
    tokens: TokenStore
    keyring: Keyring
    connections: NodeConnections
    to_node: NodeRouter
    watch: NodeWatch
    handover: Handover
    network_maps: NetworkMaps
    public_addresses: PublicAddresses
    changes: ChangeBuffer
    blobs: Blobs

    @cached_property
    def admission(self) -> JobAdmission:
        """One for all subjects, because it remembers which jobs it has checked."""
        values = EncryptedValues(self.context.state, self.tokens.encrypter)
        return JobAdmission(
            self.context, AdmissionParts(self.config.vaults, self.acl.of_task, self.acl.of_token, values)
        )

    @cached_property
    def disks(self) -> Disks:
        return Disks(self.context.state, self.to_node)


class Endpoints:
    """The handlers of one subject. The parts that many subjects use have short names."""

    def __init__(self, parts: Parts) -> None:
        self._parts = parts
        self._context = context = parts.context
        self._config = parts.config
        self._leader = parts.leader
        self._log = parts.log
        self._regions = parts.regions
        self._to_node = parts.to_node
        self._admission = parts.admission
        self._keyring = parts.keyring
        self._blobs = parts.blobs
        self._tokens = tokens = parts.tokens
        self._encrypter = tokens.encrypter
        # these have no state of their own
        self._authorities = Authorities(context, tokens.encrypter, tokens.need_key)
        self._methods = MethodStore(context, tokens)
        self._repositories = Repositories(context, tokens)
        self._logins = RegistryLogins(context.state, tokens.encrypter)
        self._values = EncryptedValues(context.state, tokens.encrypter)

    async def _commit(self, command: Command) -> Empty:
        """Write a command to the log, and answer with its index. Raises: as `ServerContext.propose`."""
        changes = await self._context.propose(command)
        return Empty(index=changes.index)


def blocks_on[E: Endpoints, Q: Query, A: Answer](
    *topics: Topic,
) -> Callable[[Callable[[E, Q, Call], A]], Callable[[E, Q, Call], Coroutine[Any, Any, A]]]:
    """Make a handler that only reads the state a blocking query: it runs again whenever one of the topics changes."""

    def wrap(read: Callable[[E, Q, Call], A]) -> Callable[[E, Q, Call], Coroutine[Any, Any, A]]:
        @wraps(read)
        async def handler(self: E, request: Q, call: Call) -> A:
            return await blocking(self._context, request, partial(read, self, request, call), *topics)

        return handler

    return wrap
