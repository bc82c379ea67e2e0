"""A server's machine: the production server over a log in memory, simulated workers, and wires to the other servers."""

from random import Random

from daemon.api.access import Role
from daemon.config.settings import AclSettings, ServerSettings
from daemon.consensus.raft.messages import decode_message, encode_message
from daemon.notify.outcome import Fate, Outcome
from daemon.rpc.address import parse_address
from daemon.rpc.dispatch import Dispatcher
from daemon.server.clock import Clock
from daemon.server.config import ClusterConfig, ServerConfig
from daemon.server.context import Ids
from daemon.server.ports import ServerPorts
from daemon.server.server import Server
from daemon.server.variables.sealing import WrappingKeys
from tests.sim.disks import SimLogStore
from tests.sim.gossip import sim_gossip
from tests.sim.process import CURRENT
from tests.sim.rpc import SimListener, sim_client
from tests.sim.workers import SimWorkers


class SimWire:
    """As daemon.consensus.sockets.RaftSockets: consensus messages as datagrams."""

    def __init__(self, world, target):
        self._world = world
        self.process = CURRENT.get()
        self._addresses = {}
        self._on_message = self._on_unreachable = lambda *_: None
        world.wires[target] = self

    def listen(self, on_message, on_unreachable):
        self._on_message, self._on_unreachable = on_message, on_unreachable

    def follow(self, addresses):
        self._addresses = dict(addresses)

    def send(self, receiver, message):
        world, here = self._world, self.process.machine.name
        other = world.wires.get(self._addresses.get(receiver, ""))
        if (
            other is None
            or not other.process.alive
            or world.network.silent_s(other.process.machine.name, here) > 1.5
        ):
            self._on_unreachable(receiver)
            return
        there = other.process.machine.name
        world.network.post(here, there, world.into(other.process, other.receive), encode_message(message))

    def receive(self, data):
        message = decode_message(data)
        self._on_message(message.sender, message)


class SimServer:
    """One server of the cluster, over all its lives."""

    def __init__(self, world, number, count, region="global"):
        self.world = world
        self.region = region
        self.name = f"server{number}" if region == "global" else f"{region}{number}"
        self.machine = world.machine(self.name)
        self.machine.region = region
        self.machine.role, self.machine.number = Role.SERVER, number
        self.store = SimLogStore(self.machine)
        self.target = f"127.0.0.{number}:4647"
        self.others = tuple(f"127.0.0.{other}:4647" for other in range(1, count + 1))
        #: servers of other regions; None: there are none.
        self.abroad = None
        self.acl = AclSettings()
        self.server = None

    def boot(self):
        self.machine.boot(self._main)

    async def _main(self):
        process, loop = CURRENT.get(), self.world.loop
        cluster = None
        ports = {
            "clock": Clock(self.machine.wall_ns, loop.time),
            "ids": Ids(Random(process.random.getrandbits(64))),
            "store": self.store,
            "workers": SimWorkers,
        }
        if len(self.others) > 1 or self.abroad is not None:
            raft = self.target.replace("4647", "4650")
            cluster = ClusterConfig(
                name=self.name,
                rpc_address=self.target,
                raft_address=raft,
                retry_join=self.others,
                retry_join_wan=self.abroad or (),
                bootstrap_expect=max(1, len(self.others)),
            )
            host = parse_address(self.target).host
            ports["wire"] = SimWire(self.world, raft)
            ports["gossip"] = sim_gossip(self.world, host, self.region)
            if self.abroad is not None:
                ports["gossip_wan"] = sim_gossip(self.world, host, self.region, is_wide=True)
            ports["connect"] = lambda address, back: sim_client(parse_address(address), back)
        config = ServerConfig(
            data_dir=None,
            region=self.region,
            server=ServerSettings(num_schedulers=2),
            hang_s=10.0,
            cluster=cluster,
            acl=self.acl,
        )
        dispatcher = Dispatcher()
        # the same everywhere, and from no randomness of its own
        ports |= {"wrapping_keys": WrappingKeys((b"w" * 32,)), "signing_key": lambda: (b"signs", "public")}

        async def notify(order):
            reason = await self.world.notify(order)
            return Outcome(Fate.RETRIED, reason) if reason else Outcome()

        server = Server(config, ServerPorts(**ports, notify=notify))
        try:
            await server.start(dispatcher, on_fatal=lambda why: self.world.violated(f"{process.name}: {why}"))
            listener = SimListener(self.world, dispatcher, self.target)
            server.connections.use(lambda caller: listener.peer(caller.peer))
            server.directory.address = listener.address
            listener.on_gone = server.departures.note
            self.server = server
            await process.terminated.wait()
            await listener.close()
        finally:
            await server.close()

    @property
    def leads(self):
        return self.machine.is_up and self.server is not None and self.server._leader is not None

    @property
    def state(self):
        return self.server.context.state
