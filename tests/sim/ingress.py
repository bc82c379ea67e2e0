"""A routed service is updated and drained, while another job tries to take its route.

1. What the leader has derived change by change equals what the state gives when it is read afresh.
2. No instance on a lost node is offered, and in the end all running ones are.
3. The route has one owner.

The route has no certificate, because random signatures would make a seed irreproducible.
"""

from __future__ import annotations

from daemon.api import catalog as api
from daemon.model.policies import SECOND, UpdateStrategy
from daemon.model.resources import Network, Port
from daemon.model.route import NO_TLS, Route
from daemon.model.service import Service
from daemon.server.ingress.backends import backends_of
from tests.sim.jobs import FOR_EVER, _reschedule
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
        if leader := cluster.leader:
            world.into(leader.machine.process, check)(leader)

    def check(leader):
        if not leader.leads:
            return
        state, routes = leader.state, leader.server.leader.routes
        routes.refresh()
        expected = [each for job in state.jobs() for each in backends_of(state, job)]
        if len(expected) > 1:
            world.violated("two jobs have the route")
        elif routes.pools != {each.pool: each.upstreams for each in expected}:
            world.violated(f"{leader.name} offers {routes.pools} instead of {expected}")
        if any(state.node(each.node_id).lost for pool in routes.pools.values() for each in pool):
            world.violated("an instance on a lost node is offered")

    def unsettled(state):
        routes = cluster.leader.server.leader.routes
        offered = sorted(each.node_id for pool in routes.pools.values() for each in pool)
        allocs = (each for job in state.jobs() for each in state.allocs_by_job(*job.key))
        running = sorted(each.node_id for each in allocs if not each.terminal)
        return [] if running and offered == running else [f"{len(offered)} of {len(running)} are offered"]

    cluster.unreported = unsettled
    world.at(3.0, sample)
    for version, at_s in enumerate((3.0, *sorted(random.uniform(10.0, end_s) for _ in range(3)))):
        for id_ in ("shop", "rival"):
            request = api.JobRegisterRequest(job=_job(id_, version))
            world.at(at_s, cluster.users.submit, request, api.JOB_REGISTER, "has the requests for")
    drained = random.choice(cluster.nodes).identity.node_id
    for share in (0.4, 0.7):
        world.at(share * end_s, cluster.users.toggle_drain, drained)
    return ()
