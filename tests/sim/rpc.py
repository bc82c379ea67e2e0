"""RPC without sockets: what the production Client and Peer stand on, over simulated connections.

Theory: the client that chooses servers, waits and tries again is the real one, and so are the calls on both ends.
Here is only a connection: it stands or it is over, each side learns of its end in its own time, and never comes back.
"""

import itertools
from types import SimpleNamespace

from daemon.aio.scope import Scope
from daemon.api.access import Caller, Role
from daemon.model.errors import Unavailable
from daemon.rpc.client import Client
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.peer import Peer
from daemon.rpc.transport.idle_timeout import NODE_IDLE_S
from tests.sim.network import Pipe
from tests.sim.process import CURRENT

#: seconds without a sign of life after which each side gives a connection up (the heartbeats of daemon.rpc).
CLIENT_PATIENCE_S = NODE_IDLE_S
SERVER_PATIENCE_S = 15.0


class SimLink:
    """As daemon.rpc.transport.link.Link: one connection, from the client's side."""

    def __init__(self, context, address, dispatcher, credentials, attempt):
        self.address = address
        self.process = CURRENT.get()
        self.world = self.process.machine.world
        self.lost = self.world.loop.create_future()
        self._up = self.world.loop.create_future()
        self.peer = Peer(str(address), self._send, dispatcher, Caller(transport="tcp", role=Role.SERVER))
        self._wire = None
        here = self.process.machine.name
        self.world.later(self.world.network.delay_s(here, str(address)), self._connect)

    @staticmethod
    def context():
        return SimpleNamespace(term=lambda: None)

    def _connect(self):
        """The first packet arrives, if it can."""
        if self.lost.done() or not self.process.alive:
            return
        listener = self.world.listeners.get(self.address.target)
        here, there = self.process.machine.name, self.world.hosts.get(self.address.target)
        is_open = self.world.network.is_open(here, there) and self.world.network.is_open(there, here)
        if is_open and listener is None:
            self.world.into(self.process, self._over)(Unavailable(f"{self.address} refuses the connection"))
        elif is_open and not listener.process.paused:
            self._wire = Connection(self.world, self, listener)
            self.world.into(self.process, self._stands)()
        else:
            self.world.later(0.5, self._connect)

    def _stands(self):
        if not self._up.done():
            self._up.set_result(None)

    async def established(self, timeout_s):
        await self.world.first(self._up, self.lost, timeout_s)
        if self.lost.done():
            raise self.lost.result()
        if not self._up.done():
            raise Unavailable(f"no response from {self.address} within {timeout_s:g} s", retry_after_s=1)

    def _send(self, header, body):
        if self._wire is not None:
            self._wire.up.send(header, body)

    def on_message(self, header, body):
        self.peer.handle(header, body)

    def _over(self, error):
        if not self.lost.done():
            self.lost.set_result(error)
            self.peer.lost(error)

    def on_lost(self):
        self._over(Unavailable(f"the connection to {self.address} was lost", retry_after_s=1, lost=True))

    def close(self):
        self._over(Unavailable(f"the connection to {self.address} was closed", retry_after_s=1))
        if self._wire is not None:
            self._wire.end()


class Connection:
    """Two pipes, and how each end learns that there is nobody any more."""

    def __init__(self, world, link, listener):
        self.world = world
        self.link = link
        self.listener = listener
        self.closed = False
        self._names = here, there = link.process.machine.name, listener.process.machine.name
        admitted = listener.process.context.copy().run(listener.admit, self)
        self.number, peer = admitted
        network = world.network
        self.up = Pipe(network, world, here, there, world.into(listener.process, peer.handle))
        self.down = Pipe(network, world, there, here, world.into(link.process, link.on_message))
        for process in (link.process, listener.process):
            process.connections[self] = None
        world.later(1.0, self._beat)

    def _beat(self):
        """Silence that lasts is noticed."""
        if self.closed:
            return
        here, there = self._names
        silent_s = self.world.network.silent_s
        client_waits = max(silent_s(there, here), self.listener.process.silent_s)
        server_waits = max(silent_s(here, there), self.link.process.silent_s)
        if client_waits >= CLIENT_PATIENCE_S:
            self.world.into(self.link.process, self.link.on_lost)()
        if client_waits >= CLIENT_PATIENCE_S or server_waits > SERVER_PATIENCE_S:
            self.end()
        else:
            self.world.later(min(1.0, CLIENT_PATIENCE_S - client_waits + 0.001), self._beat)

    def end(self, *, silently=False):
        """One side has closed it, or died. `silently`: with its machine, so that nobody says goodbye."""
        if self.closed:
            return
        self.closed = self.up.closed = self.down.closed = True
        for process in (self.link.process, self.listener.process):
            process.connections.pop(self, None)
        here, there = self._names
        apart = silently or not (
            self.world.network.is_open(here, there) and self.world.network.is_open(there, here)
        )
        world = self.world
        world.later(CLIENT_PATIENCE_S if apart else 0.001, world.into(self.link.process, self.link.on_lost))
        world.later(
            SERVER_PATIENCE_S if apart else 0.2,
            world.into(self.listener.process, self.listener.drop),
            self.number,
        )


class SimListener:
    """As daemon.rpc.transport.listener.Listener: what a process serves at an address."""

    transport = "tcp"

    def __init__(self, world, dispatcher, target):
        self._world = world
        self._dispatcher = dispatcher
        self._target = target
        self.process = CURRENT.get()
        self.address = f"tcp://{target}"
        self._numbers = itertools.count(1)
        self._peers = {}
        self._closing = Scope("rpc listener")
        self.on_gone = lambda caller: None
        world.listeners[target] = self
        world.hosts[target] = self.process.machine.name
        self.process.on_death.append(self._vanish)

    def peer(self, number):
        return self._peers.get(number)

    def admit(self, connection):
        """A client's connection stands. Runs in the listener's process."""
        number, client = next(self._numbers), connection.link.process.machine

        def send_frame(header, body):
            if not connection.closed:
                connection.down.send(header, body)

        caller = Caller(peer=number, transport="tcp", role=client.role, node_id=client.node_id)
        peer = self._peers[number] = Peer(f"tcp peer {number}", send_frame, self._dispatcher, caller)
        return number, peer

    def drop(self, number):
        peer = self._peers.pop(number, None)
        if peer is not None:
            peer.lost(Unavailable("the peer has gone away"))
            self.on_gone(peer._caller)
            self._closing.spawn(peer.close(), "close peer")

    def _vanish(self):
        if self._world.listeners.get(self._target) is self:
            del self._world.listeners[self._target]

    async def close(self):
        self.on_gone = lambda caller: None
        self._vanish()
        for connection in list(self.process.connections):
            if connection.listener is self:
                connection.end()
        for number in list(self._peers):
            self.drop(number)
        await self._closing.drain()
        await self._closing.close()


def sim_client(addresses, dispatcher=None, **facts):
    """A production client of simulated servers, for the current process."""
    return Client(addresses, dispatcher or Dispatcher(), random_=CURRENT.get().random, link=SimLink, **facts)
