"""One seed: a cluster, its users, its faults, and the verdict."""

import contextlib
import gc
import itertools
import logging
import warnings

import msgspec

from daemon.rpc.address import parse_address
from tests.sim import linear
from tests.sim.bugs import switched_on
from tests.sim.checkers import Checkers
from tests.sim.faults import Chaos, Faults
from tests.sim.fence import fence
from tests.sim.freezes import freezes_in_memory
from tests.sim.loop import Stuck
from tests.sim.multiregion import unfinished
from tests.sim.nodes import SimNode
from tests.sim.plan import Plan
from tests.sim.rest import overdue, strangers, unrest
from tests.sim.scenarios import SCENARIOS
from tests.sim.servers import SimServer
from tests.sim.template_files import templates_in_memory
from tests.sim.users import Users
from tests.sim.volume_data import VolumeData, volumes_in_memory
from tests.sim.world import StoryHandler, World
from tests.support.known_failures import Violation

#: seconds after the last fault within which every evaluation is looked at.
LOOKED_AT_S = 45.0


class Report(msgspec.Struct, kw_only=True):
    """What came of a seed."""

    seed: int
    violations: list[str]
    broken_guarantees: list[Violation]
    digest: str
    virtual_s: float
    entries: int
    operations: int
    faults: int
    story: list[str] | None


def run_seed(seed, plan=None, *, story=False, bug=""):
    """Run one seed to its end; `bug`: with one of tests.sim.bugs."""
    world = World(seed, story=story)
    cluster = Cluster(world, plan or Plan())
    with running(world, bug):
        cluster.live()
    return Report(
        seed=seed,
        violations=world.violations,
        broken_guarantees=world.broken_guarantees,
        digest=world.digest,
        virtual_s=world.loop.time(),
        entries=world.checkers.entries,
        operations=len(cluster.users.history) + cluster.actions,
        faults=cluster.faults.count,
        story=world.story,
    )


@contextlib.contextmanager
def running(world, bug=""):
    """All that a cluster needs in place of the real world."""
    with (
        world.checkers.watching(),
        switched_on(bug),
        volumes_in_memory(world.volume_data),
        freezes_in_memory(world),
        templates_in_memory(),
        simulating(world),
    ):
        yield


@contextlib.contextmanager
def simulating(world):
    """Keep the real world out while a simulated one runs, and end that afterwards."""
    collects = gc.isenabled()
    gc.disable()  # when garbage is found must not matter, and does not cost anything then
    with fence(world) as escapes, _logging(world):
        try:
            yield
        except Stuck as stuck:
            world.violated(f"stuck: {stuck}")
        finally:
            for what in escapes:
                world.violated(f"the real world was touched: {what}")
            world.end()
            if collects:
                gc.enable()


@contextlib.contextmanager
def _logging(world):
    root = logging.getLogger()
    handler = StoryHandler(world)
    before = root.handlers[:], root.level, logging.raiseExceptions
    root.handlers[:] = [handler]
    root.setLevel(logging.INFO if world.story is not None else logging.ERROR)
    try:
        with warnings.catch_warnings():
            yield
    finally:
        root.handlers[:], level, logging.raiseExceptions = before[0], before[1], before[2]
        root.setLevel(level)


class Cluster:
    """Servers, nodes, users and faults of one world."""

    def __init__(self, world, plan):
        self.world = world
        self.plan = plan
        world.checkers = Checkers(world)
        world.task_started = world.checkers.task_started
        world.chaos = Chaos()
        world.volume_data = VolumeData(world)
        self.servers = [SimServer(world, number, plan.servers) for number in range(1, plan.servers + 1)]
        addresses = [parse_address(server.target) for server in self.servers]
        self.nodes = [
            # each is configured with one server only, and hears of the others
            SimNode(world, number, [self.servers[number % plan.servers].target], plan.node_size)
            for number in range(1, plan.nodes + 1)
        ]
        #: servers of other regions.
        self.abroad = []
        #: state -> what a scenario still waits for, in words.
        self.unsettled = lambda state: []
        #: while a scenario sets this, the run goes on beyond the time of its plan.
        self.is_busy = False
        #: how many actions of the mixed plan have begun.
        self.actions = 0
        self.faults = Faults(world, self.servers, self.nodes)
        self.users = Users(world, addresses, [node.identity.node_id for node in self.nodes], plan.operations)

    def boot(self):
        for server in self.servers:
            server.boot()
        for node in self.nodes:
            self.world.later(node.machine.random.uniform(0.0, 3.0), node.boot)

    def live(self):
        """The whole story."""
        world, plan = self.world, self.plan
        self.boot()
        world.later(2.0, self.users.start, plan.users)
        expected = SCENARIOS[plan.scenario](self) if plan.scenario else ()
        self.faults.start(plan.faults, plan.virtual_s)
        world.run_until(plan.virtual_s)
        while self.is_busy and not world.violations:
            world.run_until(world.loop.time() + 1.0)
        if not world.violations:
            self._recover()
        for what in expected:
            if what not in world.seen and not world.violations:
                world.violated(f"the scenario {plan.scenario} was about nothing: never seen: {what}")

    def _recover(self):
        world = self.world
        self.faults.stop()
        world.chaos = Chaos(worker_dies=0.0, worker_hangs=0.0, plugins_fail=False)
        self.users.settle()
        calm_s, calm_ns = world.loop.time(), self.leader.state.time_ns if self.leader is not None else 0
        end = calm_s + self.plan.recovery_s
        left = ["nothing was looked at"]
        while left and world.loop.time() < end and not world.violations:
            world.run_until(world.loop.time() + 2.0)
            left = ["nobody leads"]
            if leader := self.leader:
                left = unrest(leader.state, self.nodes, leader.machine.wall_ns())
                left += strangers([*self.servers, *self.abroad])
                left += unfinished([leader, *self.abroad])
                left += self.unsettled(leader.state)
            late = self.leader is not None and world.loop.time() > calm_s + LOOKED_AT_S
            for what in overdue(self.leader.state, calm_ns)[:3] if late else ():
                world.violated(what)
        if left and not world.violations:
            world.violated(f"{self.plan.recovery_s:g} s after the last fault: " + "; ".join(left[:8]))
        self._compare_states()
        for fault in linear.faults(self.users.history):
            world.violated(fault)

    def _compare_states(self):
        """Servers came to their states in different ways: byte for byte they must be the same."""
        up = [server for server in self.servers if server.machine.is_up and server.server is not None]
        for one, other in itertools.combinations(up, 2):
            if one.state.log_index != other.state.log_index:
                continue
            pairs = itertools.zip_longest(one.state.snapshot().pieces(), other.state.snapshot().pieces())
            if any(piece != twin for piece, twin in pairs):
                self.world.violated(f"{one.name} and {other.name} differ at entry {one.state.log_index}")

    @property
    def leader(self):
        """The server that leads, in the latest term if several think so; None while nobody does."""
        leaders = [server for server in self.servers if server.leads]
        return max(leaders, key=lambda server: server.server._log.term, default=None)
