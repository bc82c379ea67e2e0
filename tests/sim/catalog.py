"""The service catalog is true: three rules, and a scenario that puts them to the test.

1. An in-place update never unlists a healthy instance.
2. An instance on an unreachable node is not offered.
3. While nothing but the disk of a follower is wrong, every node's DNS follows the tasks within seconds.

The first two hold in every seed. The third is watched by the scenario, which knows that nothing else is wrong.
"""

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.consensus.raft.options import RaftOptions
from daemon.model.networking.service import Health
from daemon.model.policies import SECOND, DisconnectStrategy
from tests.sim.jobs import make_checked

#: the interval of a check, the lag at which a server gives up, a failover, and the second for which a node keeps an
#: answer.
STALE_MAX_S = 8.0
_OFFERED = (Health.PASSING, Health.WARNING, Health.UNCHECKED)


class Catalog:
    """The first two rules; checked after each entry."""

    def __init__(self, world):
        self.world = world
        #: allocation whose instance is listed -> (its last task states, its last job version, since when it is listed).
        self._listed = {}

    def check(self, state, changes):
        for _, alloc in changes.allocs:
            if alloc is not None:
                self._check_listed(state, state.alloc(alloc.id), changes.index)
        if any(after is not None and after.lost for _, after in changes.nodes) or changes.keys_of("services"):
            self._check_reachable(state, changes.index)

    def _check_listed(self, state, alloc, index):
        instances = state.services.of_alloc(alloc.id)
        tasks, version, since = self._listed.pop(alloc.id, (None, 0, self.world.loop.time()))
        if instances and all(each.status in _OFFERED for each in instances):
            self._listed[alloc.id] = alloc.task_states, alloc.job_version, since
            if tasks is not None and version != alloc.job_version:
                self.world.saw("a listed instance was updated in place")
        elif since < self.world.lost_check_results.get(alloc.node_name, since):
            # an agent must run a check again if it could not store the result, or if the tasks died with the machine
            return
        elif alloc.client_status == "lost":
            return
        elif tasks == alloc.task_states and any(each.status == Health.PENDING for each in instances):
            self.world.violated(f"entry {index}: {alloc.name} was unlisted, and no check of it has failed")

    def _check_reachable(self, state, index):
        for key in state.services.names():
            for each in state.services.named(*key):
                if state.node(each.node_id).lost:
                    self.world.violated(
                        f"entry {index}: {each.service_name} is offered on an unreachable node"
                    )


def catalog(cluster):
    """Checks are edited in place; the disks of followers fill up while checks fail; a node that is waited for dies."""
    world, random = cluster.world, cluster.world.stream("scenario")
    job = make_checked(random, "/health")
    [group] = job.task_groups
    [service] = group.services
    for turn in range(3):
        check = replace(
            service.checks[0], name=f"c{turn // 2}", timeout_ns=(1 + turn) * SECOND, check_restart=None
        )
        edited = replace(
            group,
            count=len(cluster.nodes),
            services=(replace(service, checks=(check,)),),
            disconnect=DisconnectStrategy(lost_after_ns=60 * SECOND),
        )
        world.at(
            5.0 + 14.0 * turn,
            cluster.users.submit,
            api.JobRegisterRequest(job=replace(job, task_groups=(edited,), meta={})),
        )
    for at in (45.0, 70.0):
        world.at(at + random.random(), _fill_a_follower, cluster, 18.0)
        world.at(at + random.uniform(1.0, 4.0), world.broken_paths.add, "/health")
        world.at(at + 14.0, world.broken_paths.remove, "/health")
    Resolvers(cluster, job.id, service.name).watch(45.0, 95.0)
    world.at(96.0, _cut_off_a_node, cluster, service.name)
    return (
        "a listed instance was updated in place",
        "a node has left a lagging server",
        "its node is disconnected",
    )


def _fill_a_follower(cluster, for_s):
    world = cluster.world
    followers = [each for each in cluster.servers if each is not cluster.leader]
    full = max(followers, key=lambda server: sum(node.server == server.target for node in cluster.nodes))
    nodes = [node for node in cluster.nodes if node.server == full.target]
    world.note("FAULT full disk", full.name)
    full.machine.disk_is_full = True
    # the follower applies entries from memory until they exceed the leader's window, or the size of one append
    limits = RaftOptions()
    for number in range(limits.window_messages + 10):
        text = limits.append_bytes_max // limits.window_messages * "x"
        request = api.VariablePutRequest(path="large", items={"text": text})
        world.later(0.02 * number, cluster.users.submit, request, api.VARIABLE_PUT)

    def end():
        full.machine.disk_is_full = False
        if nodes and all(node.server != full.target for node in nodes):
            world.saw("a node has left a lagging server")

    world.later(for_s, end)


def _cut_off_a_node(cluster, name):
    world = cluster.world
    used = {each.node_id for each in cluster.leader.state.services.named("default", name)}
    node = next(each for each in cluster.nodes if each.identity.node_id in used)
    cluster.faults.lose_nodes([node], [22.0])

    def look():
        if cluster.leader.state.node(node.identity.node_id).status == "disconnected":
            world.saw("its node is disconnected")

    world.later(20.0, look)


class Resolvers:
    """The third rule: a program on each node asks for a service twice a second."""

    def __init__(self, cluster, job_id, name):
        self._cluster = cluster
        self._job_id = job_id
        self._name = name
        #: the allocations whose tasks would pass their check -> when that was last so.
        self._true_at = {}
        self._passing = None
        self._changed_s = 0.0

    def watch(self, from_s, until_s):
        for step in range(int(2 * (until_s - from_s))):
            self._cluster.world.at(from_s + step / 2, self._ask_all)

    def _ask_all(self):
        world = self._cluster.world
        passing = [] if world.broken_paths else world.running(self._job_id)
        self._true_at[frozenset(task.config.alloc_id for task in passing)] = world.loop.time()
        if len(passing) != self._passing:
            self._passing = len(passing)
            self._changed_s = world.loop.time()
        for node in self._cluster.nodes:
            world.into(node.machine.process, lambda node=node: world.loop.create_task(self._ask(node)))()

    async def _ask(self, node):
        world = self._cluster.world
        told = _usable(await node.agent.names._lookup.instances("default", self._name) or ())
        # an answer that is missing here is from the last change, which the checks notice one by one
        age_s = world.loop.time() - self._true_at.get(told, self._changed_s)
        if age_s > STALE_MAX_S:
            world.violated(f"the DNS of {node.name} is {age_s:.0f} s behind the tasks")


def _usable(instances):
    return frozenset(each.alloc_id for each in instances if each.status in _OFFERED)
