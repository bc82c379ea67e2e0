"""Stories that chance seldom writes: each is told to a cluster in which users work all the while.

A scenario is a function of the cluster that schedules what happens, and names what must have been seen by the end, so
that it cannot quietly become a story about nothing. What is seen is noted by the checkers and by the scenario itself.
"""

from collections import deque
from functools import partial

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.consensus.port import EntryKind
from daemon.model.policies import EphemeralDisk, PeriodicConfig
from daemon.model.resources import Resources
from daemon.model.storage.volume import DynamicVolume
from tests.sim.abroad import two_regions
from tests.sim.alerts import alerts
from tests.sim.autoscaling import autoscaling
from tests.sim.bystanders import a_majority_returns, servers_fall_silent, servers_part_often
from tests.sim.catalog import catalog
from tests.sim.compose.scenario import compose
from tests.sim.csi import csi_volumes
from tests.sim.dependencies import dependencies
from tests.sim.faults import DAY_S, HOUR_S
from tests.sim.ingress import ingress
from tests.sim.jobs import make_checked, make_job
from tests.sim.mixed.scenario import mixed
from tests.sim.moves import moving_volumes
from tests.sim.multiregion import multiregion
from tests.sim.quotas import quotas
from tests.sim.rebalancing import rebalancing
from tests.sim.restarts import late_returns, slow_restarts
from tests.sim.tokens import tokens


def one_way_links(cluster):
    """The leader is heard and hears nothing; then it hears and is not heard; then nodes."""
    world = cluster.world
    for at, inwards in ((15.0, True), (45.0, False)):
        world.at(at, _cut_leader, cluster, inwards)
    for number, node in enumerate(cluster.nodes[:3]):
        for server in cluster.servers:
            link = (node.name, server.name) if number % 2 else (server.name, node.name)
            world.at(70.0 + number, world.network.block, *link)
            world.at(90.0 + number, world.network.unblock, *link)
    return ("another term has begun",)


def _cut_leader(cluster, inwards):
    world, leader = cluster.world, cluster.leader
    if leader is None:
        return
    for other in [*cluster.servers, *cluster.nodes]:
        link = (other.name, leader.name) if inwards else (leader.name, other.name)
        if other is not leader:
            world.network.block(*link)
            world.later(20.0, world.network.unblock, *link)


def late_copies(cluster):
    """Again and again the leader hears one server and is not heard by it: answers are lost, and writes sent again."""
    world = cluster.world

    def cut(turn, for_s):
        others = [server for server in cluster.servers if server is not cluster.leader]
        if cluster.leader is not None and others:
            follower = world.random.choice(others)
            link = (cluster.leader.name, follower.name)
            world.network.block(*link)
            world.later(for_s, world.network.unblock, *link)
            # the other users rarely write to this follower before it has noticed the cut
            address = cluster.users.servers[cluster.servers.index(follower)]
            cluster.users.write_through(address, f"writer{turn}")

    for turn in range(8):
        world.at(10.0 + 12.0 * turn, cut, turn, 3.0 + turn % 4)
    return ("a copy of a write was known",)


def slow_disk_on_the_leader(cluster):
    """Each write of the leader takes up to two seconds."""
    world = cluster.world

    def slow():
        if cluster.leader is not None:
            machine = cluster.leader.machine
            machine.disk_slow_s = 2.0
            world.later(25.0, setattr, machine, "disk_slow_s", 0.0)
            world.saw("the leader's disk is slow")

    world.at(15.0, slow)
    world.at(60.0, slow)
    return ("the leader's disk is slow",)


def busy_leader(cluster):
    """The leader applies each entry a second after its followers: their nodes speak of what it does not know yet."""
    world, waiting = cluster.world, deque()

    def late(real, what):
        if what:
            waiting.append(partial(real, what))
            world.loop.call_later(1.0, lambda: waiting.popleft()())

    def slow():
        if cluster.leader is not None:
            applier = cluster.leader.server._log.membership.member.applier
            applier.put, applier.install = partial(late, applier.put), partial(late, applier.install)
            world.saw("the leader applies late")

    world.at(10.0, slow)
    return ("the leader applies late",)


def flapping_node(cluster):
    """One node comes and goes for a minute and a half, just long enough to be given work."""
    for turn in range(12):
        cluster.world.at(12.0 + 7.0 * turn, cluster.nodes[0].machine.kill)
        cluster.world.at(12.0 + 7.0 * turn + 4.0, cluster.faults.boot, cluster.nodes[0])
    return ()


def clock_jumps(cluster):
    """Wall clocks jump by hours and days, also the leader's, and all servers are started again while they are wrong."""
    world = cluster.world
    cron = make_job(world.stream("cron"), "batch-cron", "cron")
    # launches that fail, and are rescheduled without a limit, would never let the cluster come to rest
    [group] = cron.task_groups
    tasks = tuple(replace(each, config=each.config | {"exit_code": 0}) for each in group.tasks)
    every_10_s = PeriodicConfig(specs=("*/10 * * * * * *",))
    cron = replace(cron, periodic=every_10_s, task_groups=(replace(group, tasks=tasks),))
    world.at(5.0, cluster.users.submit, api.JobRegisterRequest(job=cron))
    for turn, jump_s in enumerate(
        (3 * HOUR_S, -3 * HOUR_S, -2 * HOUR_S, 10 * DAY_S, 2 * HOUR_S - 10 * DAY_S)
    ):

        def jump(jump_s=jump_s):
            machines = [one.machine for one in (*cluster.servers, *cluster.nodes)]
            for machine in world.random.sample(machines, 3):
                machine.wall_ahead_s += jump_s
            if cluster.leader is not None:
                cluster.leader.machine.wall_ahead_s += jump_s

        world.at(15.0 + 20.0 * turn, jump)
    world.at(85.0, cluster.faults.blackout)
    return ("a periodic job was launched",)


def pauses(cluster):
    """The leader stands still for longer than an election takes, and wakes up thinking that it leads."""
    for at, for_s in ((15.0, 4.0), (40.0, 12.0), (75.0, 25.0)):
        cluster.world.at(at, _pause_leader, cluster, for_s)
    return ("another term has begun",)


def forgotten_leaders(cluster):
    """The leader stands still while another takes its place, and hears of it only after it has answered its users."""
    world = cluster.world

    def forget():
        leader = cluster.leader
        _pause_leader(cluster, 2.6)
        for other in cluster.servers if leader is not None else ():
            for link in ((other.name, leader.name), (leader.name, other.name)):
                world.network.block(*link)
                world.later(3.6, world.network.unblock, *link)

    for turn in range(14):
        world.at(12.0 + 7.5 * turn, forget)
    return ("another term has begun",)


def _pause_leader(cluster, for_s):
    leader = cluster.leader
    if leader is not None and leader.machine.process is not None:
        process = leader.machine.process
        process.pause()
        cluster.world.later(for_s, cluster.faults.resume, process)


def lost_quorum(cluster):
    """Two of three servers are gone for half a minute: nothing is written, and all goes on when they are back."""
    world, away = cluster.world, cluster.servers[:2]
    for server in away:
        world.at(20.0, server.machine.kill)
        world.at(50.0 + server.machine.number, cluster.faults.boot, server)
    world.at(32.0, lambda: setattr(world, "mark", max(world.checkers.applied, default=0)))

    def compare():
        if max(world.checkers.applied, default=0) == world.mark:
            world.saw("no entry without a quorum")

    world.at(49.0, compare)
    return ("no entry without a quorum", "another term has begun")


def blackouts(cluster):
    """Again and again all servers lose their power in the same moment: only what was synced counts."""
    for turn in range(9):
        cluster.world.at(12.0 + 11.0 * turn + cluster.world.random.random(), cluster.faults.blackout)
    return ("another term has begun",)


def rolling_restart(cluster):
    """Every server and every node is ended in order and started again, one after the other."""
    world = cluster.world
    for turn, one in enumerate([*cluster.servers, *cluster.nodes]):
        world.at(15.0 + 12.0 * turn, one.machine.terminate)
        for tries in range(6):
            world.at(15.0 + 12.0 * turn + 2.0 + 1.5 * tries, cluster.faults.boot, one)
    return ("another term has begun",)


def leader_dies_in_a_large_plan(cluster):
    """A job of 1,000 allocations; the leader dies in the moment in which it writes the plan."""
    world = cluster.world
    job = make_job(world.stream("large"), "large-0", "large")
    [group] = job.task_groups
    [task] = group.tasks
    task = replace(task, resources=Resources(cpu=5, memory_mb=10))
    group = replace(group, count=1000, tasks=(task,), update=None)
    request = api.JobRegisterRequest(job=replace(job, task_groups=(group,)))
    world.at(20.0, cluster.users.submit, request)

    def on_append(machine, entries):
        large = any(entry.kind is EntryKind.COMMAND and len(entry.data) > 15_000 for entry in entries)
        leader = cluster.leader
        if large and leader is not None and leader.machine is machine and "the leader died" not in world.seen:
            world.saw("the leader died")
            world.later(0.0, machine.kill)
            world.later(5.0, cluster.faults.boot, leader)

    world.on_append = on_append
    return ("the leader died", "another term has begun")


def nodes_change_under_plans(cluster):
    """Drains begin and end, and nodes die, while the leader's disk holds plans between their check and their apply."""
    world = cluster.world
    random = world.stream("scenario")

    def slow():
        for server in cluster.servers:
            server.machine.disk_slow_s = 0.3

    world.at(10.0, slow)
    for turn in range(60):
        world.at(12.0 + 1.6 * turn, cluster.users.toggle_drain, random.choice(cluster.nodes).identity.node_id)
    return ("apply left out a part of a plan",)


def mass_loss(cluster):
    """Eight of twelve nodes vanish at once, then the leader dies; half of them are back within half a minute."""
    world, random = cluster.world, cluster.world.stream("scenario")

    def lose():
        gone = random.sample(cluster.nodes, 8)
        cluster.faults.lose_nodes(gone, [random.uniform(15.0, 30.0) for _ in range(4)] + 4 * [None])

    def kill_leader():
        leader = cluster.leader
        if leader is not None:
            leader.machine.kill()
            world.later(5.0, cluster.faults.boot, leader)

    world.at(30.0, lose)
    world.at(50.0, kill_leader)
    return ("a node was held", "a held node came back", "the work of a held node was released")


def failing_checks(cluster):
    """The checks of a new version fail, and it is taken back; later those of the good one fail for a while."""
    world = cluster.world
    world.broken_paths.add("/bad")
    for at, path in ((5.0, "/good"), (35.0, "/bad")):
        request = api.JobRegisterRequest(job=make_checked(world.stream("checked"), path))
        world.at(at, cluster.users.submit, request)
    world.at(80.0, world.broken_paths.add, "/good")
    world.at(95.0, world.broken_paths.remove, "/good")

    def look():
        state = cluster.leader.state if cluster.leader is not None else None
        job = state.job("default", "checked-0") if state is not None else None
        if job is not None and job.reverts_to >= 0:
            world.saw("a version was taken back")
            allocs = state.allocs_by_job(*job.key)
            events = [event for a in allocs for task in a.task_states.values() for event in task.events]
            if any(
                'check "alive"' in event.display_message
                for event in events
                if event.type == "Restart Signaled"
            ):
                world.saw("a failing check restarted a task")

    for turn in range(60):
        world.at(60.0 + turn, look)
    return ("a version was taken back", "a failing check restarted a task")


def data_on_the_move(cluster):
    """Volumes come and go, and drains chase a job whose data migrates, while agents are killed in the midst of it."""
    world, users, random = cluster.world, cluster.users, cluster.world.stream("scenario")
    job = make_job(random, "wide-moving", "moving")
    group = replace(job.task_groups[0], ephemeral_disk=EphemeralDisk(migrate=True))
    world.at(5.0, users.submit, api.JobRegisterRequest(job=replace(job, task_groups=(group,))))
    for turn in range(12):
        at, node, drained = 15.0 + 8.0 * turn, *random.sample(cluster.nodes, 2)
        id_ = f"{turn:08}-0000-4000-8000-000000000000"
        volume = DynamicVolume(id=id_, name=f"v{turn}", node_id=node.identity.node_id, plugin_id="mkdir")
        world.at(at, users.submit, api.VolumePutRequest(volume=volume, is_new=True), api.VOLUME_PUT)
        if turn % 2:
            world.at(at + random.random(), users.submit, api.VolumeDeleteRequest(id=id_), api.VOLUME_DELETE)
        for later in (0.0, 5.0):
            world.at(at + later, users.toggle_drain, drained.identity.node_id)
        world.at(at + random.uniform(0.0, 1.5), node.machine.kill)
        world.at(at + 3.0, cluster.faults.boot, node)
    return ("data came from another node",)


def full_disks(cluster):
    """The leader's disk is full, then two of three, then the nodes'."""
    world = cluster.world

    def fill(machines, for_s):
        for machine in machines:
            machine.disk_is_full = True
            world.later(for_s, setattr, machine, "disk_is_full", False)

    world.at(15.0, lambda: fill([cluster.leader.machine] if cluster.leader else [], 15.0))
    world.at(45.0, fill, [server.machine for server in cluster.servers[1:]], 12.0)
    world.at(75.0, fill, [node.machine for node in cluster.nodes], 12.0)
    return ()


SCENARIOS = {
    one.__name__: one
    for one in (
        one_way_links,
        late_copies,
        slow_disk_on_the_leader,
        busy_leader,
        flapping_node,
        clock_jumps,
        pauses,
        forgotten_leaders,
        lost_quorum,
        blackouts,
        rolling_restart,
        leader_dies_in_a_large_plan,
        nodes_change_under_plans,
        full_disks,
        two_regions,
        mass_loss,
        failing_checks,
        catalog,
        data_on_the_move,
        servers_part_often,
        servers_fall_silent,
        a_majority_returns,
        dependencies,
        multiregion,
        alerts,
        autoscaling,
        ingress,
        quotas,
        csi_volumes,
        moving_volumes,
        rebalancing,
        tokens,
        slow_restarts,
        late_returns,
        mixed,
        compose,
    )
}
