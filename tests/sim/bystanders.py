"""Scenarios in which only servers suffer. The nodes are healthy all the time, so none of them may count as down."""

import itertools


def servers_part_often(cluster):
    """Every 15 s the server that has the most nodes loses the other servers."""
    world = cluster.world
    world.checkers.nodes_are_healthy = True

    def part():
        world.network.heal()
        lost = _busiest(cluster)
        world.later(3.0, _cut, world, [(lost, other) for other in cluster.servers if other is not lost])

    for at in range(10, int(cluster.plan.virtual_s), 15):
        world.at(at + world.random.random(), part)
    return ()


def servers_fall_silent(cluster):
    """Every 30 s the server that has the most nodes loses its power, stands still, or hangs with open connections."""
    world = cluster.world
    world.checkers.nodes_are_healthy = True

    def strike(how):
        server = _busiest(cluster)
        process = server.machine.process
        if how == "power":
            _switch_off(cluster, server)
            world.later(20.0, _switch_on, cluster, server)
        else:
            process.pause(answers_pings=how == "hang")
            world.later(20.0, cluster.faults.resume, process)

    for at, how in zip(
        range(10, int(cluster.plan.virtual_s), 30), itertools.cycle(("hang", "power", "pause"))
    ):
        world.at(at + 3.0 * world.random.random(), strike, how)
    return ()


def a_majority_returns(cluster):
    """For minutes no server reaches another; later none has power. Each time only a bare majority returns at first."""
    world, servers = cluster.world, cluster.servers
    world.checkers.nodes_are_healthy = True
    world.at(10.0, _cut, world, list(itertools.combinations(servers, 2)))
    first = world.random.sample(servers, len(servers) // 2 + 1)
    at = world.random.uniform(20.0, 140.0)
    for one, other in itertools.permutations(first, 2):
        world.at(at, world.network.unblock, one.name, other.name)
    at = world.random.uniform(290.0, 450.0)
    for server in servers:
        world.at(280.0, _switch_off, cluster, server)
    for server in first:
        world.at(at, _switch_on, cluster, server)
    return ("another term has begun",)


def _busiest(cluster):
    return max(
        cluster.servers, key=lambda server: sum(node.server == server.target for node in cluster.nodes)
    )


def _cut(world, pairs):
    for one, other in pairs:
        world.network.block(one.name, other.name)
        world.network.block(other.name, one.name)


def _switch_off(cluster, server):
    """A machine without power does not even refuse a connection."""
    server.machine.kill(power_cut=True)
    server.store.power_cut()
    _cut(cluster.world, [(server, node) for node in cluster.nodes])


def _switch_on(cluster, server):
    for node in cluster.nodes:
        cluster.world.network.unblock(server.name, node.name)
        cluster.world.network.unblock(node.name, server.name)
    cluster.faults.boot(server)
