"""ServerPorts: the time, randomness, disk, processes and network of a server, which the simulation replaces."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from daemon.server.clock import Clock
from daemon.server.cluster.peers import Resolve, as_they_are
from daemon.server.context import Ids
from daemon.server.controllers.alerts.sender import Send, send
from daemon.server.controllers.ingress.certificates import AskAcme, ask_acme
from daemon.server.variables.tokens import new_signing_key
lazy from daemon.evaluation.workers import WorkerProcesses

if TYPE_CHECKING:
    from daemon.consensus.logstore import LogStore
    from daemon.evaluation.workers import Workers
    from daemon.rpc.dispatch import Dispatcher
    from daemon.server.cluster.gossip_pool import MakeGossip
    from daemon.server.cluster.peers import Connection
    from daemon.server.cluster.transport import Wire
    from daemon.server.variables.sealing import WrappingKeys


def _processes(size: int) -> Workers:
    return WorkerProcesses(size)


@dataclass(frozen=True, kw_only=True, slots=True)
class ServerPorts:
    """Time, randomness, disk, processes and network of a server."""

    clock: Clock = field(default_factory=Clock)
    ids: Ids = field(default_factory=Ids)
    #: None: as `data_dir` says.
    store: LogStore | None = None
    workers: Callable[[int], Workers] = _processes
    #: consensus messages to the other servers; None: this server stays alone.
    wire: Wire | None = None
    #: (address, what the other side may call back) -> a connection to another server's RPC.
    connect: Callable[[str, Dispatcher], Connection] | None = None
    resolve: Resolve = as_they_are
    #: how many connections wait in the accept queue of the RPC port.
    waiting_connections: Callable[[], int] = lambda: 0
    #: makes this server's member of the region's pool; None: it does not gossip.
    gossip: MakeGossip | None = None
    #: the same for the pool of all regions.
    gossip_wan: MakeGossip | None = None
    #: keys that encrypt the keys of variables; None: one that only this process knows.
    wrapping_keys: WrappingKeys | None = None
    #: makes a key that signs tokens, and its public half.
    signing_key: Callable[[], tuple[bytes, str]] = new_signing_key
    #: sends a notification.
    notify: Send = send
    #: talks to an ACME certificate authority.
    acme: AskAcme = ask_acme
