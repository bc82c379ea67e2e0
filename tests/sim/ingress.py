"""A routed service is updated and drained, while another job tries to take its route.

1. The route has one owner.
2. While another instance is offered, none is on a node that the servers have given up.
3. In the end, each ingress node sends requests to all tasks that respond, and to no other.

The route has no certificate, because random signatures would make a seed irreproducible.
"""

from daemon.api import catalog as api
from daemon.model.networking.route import NO_TLS, Route
from daemon.model.networking.service import Service
from daemon.model.policies import SECOND, UpdateStrategy
from daemon.model.resources import Network, Port
from tests.sim.jobs import FOR_EVER, _reschedule
from tests.sim.proxy import SimProxy
from tests.support.serverkit import make_job

HOST = "shop.example.com"


def _job(id_, version):
    group = {
        "networks": (Network(dynamic_ports=(Port(label="http"),)),),
        "services": (Service(name="web", port_label="http", routes=(Route(host=HOST, tls=NO_TLS),)),),
        "update": UpdateStrategy(
            canary=version % 2, auto_promote=bool(version % 2), min_healthy_time_ns=SECOND
        ),
        "reschedule_policy": _reschedule("service"),
    }
    return make_job(
        id_, count=3, group=group, task={"config": {"run_for": FOR_EVER}, "env": {"V": str(version)}}
    )


def ingress(cluster):
    world, random, end_s = cluster.world, cluster.world.stream("ingress"), cluster.plan.virtual_s

    def sample():
        world.later(0.25, sample)
        if world.started["shop"] and world.started["rival"]:
            world.violated("two jobs have the route")
        leader = cluster.leader
        if leader is not None:
            world.into(leader.machine.process, check_pools)(leader)

    def check_pools(leader):
        if not leader.leads:
            return
        routes = leader.server.leader.routes
        routes.refresh()
        for pool in routes.pools.values():
            statuses = {leader.state.node(upstream.node_id).status for upstream in pool}
            if {"ready", "down"} <= statuses:
                world.violated("an instance on a lost node is offered")

    def unsettled(state):
        tasks = world.running("shop") + world.running("rival")
        responding = sorted(str(task) for task in tasks if task.responds)
        if not responding:
            return ["no instance responds"]
        problems = []
        for node in cluster.nodes:
            offered = sorted(str(task) for task in node.proxy.targets(HOST, "/"))
            if offered != responding:
                problems.append(f"{node.name} sends requests to {offered} instead of {responding}")
        return problems

    def approve(node):
        """Repeated until it has taken effect, because the node may register late."""
        state = world.checkers.newest_state
        node_id = node.identity.node_id
        if state is None or node_id not in state.routes.settings.approved:
            cluster.users.submit(api.IngressApproveRequest(id=node_id), api.INGRESS_APPROVE)
            world.later(5.0, approve, node)

    cluster.unsettled = unsettled
    for node in cluster.nodes:
        node.proxy = SimProxy(node)
        world.at(4.0, approve, node)
    world.at(3.0, sample)
    for version, at_s in enumerate((3.0, *sorted(random.uniform(10.0, end_s) for _ in range(3)))):
        for id_ in ("shop", "rival"):
            request = api.JobRegisterRequest(job=_job(id_, version))
            world.at(at_s, cluster.users.submit, request, api.JOB_REGISTER, "has the requests for")
    drained = random.choice(cluster.nodes).identity.node_id
    for share in (0.4, 0.7):
        world.at(share * end_s, cluster.users.toggle_drain, drained)
    return ()
