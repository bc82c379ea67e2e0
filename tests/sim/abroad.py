"""A second region beside the simulated cluster: one server, to which people send jobs by way of the first region."""

import asyncio

from daemon.api import catalog as api
from daemon.model.errors import EncampError
from daemon.rpc.write_ids import WriteIds
from tests.sim.jobs import make_job
from tests.sim.process import CURRENT
from tests.sim.rpc import sim_client
from tests.sim.servers import SimServer

WEST = "west"
JOBS = 16


def add_west(cluster, cut_s, joined_s):
    """Start the server of the other region. Between the two times it cannot reach the first."""
    world = cluster.world
    west = SimServer(world, 9, 0, region=WEST)
    for server in cluster.servers:
        server.abroad = (west.target,)
        for link in ((server.name, west.name), (west.name, server.name)):
            world.at(cut_s, world.network.block, *link)
            world.at(joined_s, world.network.unblock, *link)
    west.abroad = tuple(server.target for server in cluster.servers)
    west.boot()
    cluster.abroad.append(west)
    return west


def two_regions(cluster):
    """Jobs go to another region by way of any server; the link between the regions is cut for half a minute."""
    world = cluster.world
    add_west(cluster, 40.0, 70.0)
    traveller = Traveller(world, cluster.users.servers)
    world.at(8.0, traveller.machine.boot, traveller.main)
    world.at(cluster.plan.virtual_s - 0.5, traveller.compare)
    return (
        "a job was sent to another region",
        "another region did not answer",
        "all jobs have arrived there",
    )


class Traveller:
    """Registers one job after the other in the other region, each until somebody has accepted it."""

    def __init__(self, world, servers):
        self.world = world
        self.machine = world.machine("traveller")
        self.servers = servers
        self.acknowledged = set()

    async def main(self):
        random = self.world.stream("traveller")
        client = sim_client(self.servers)
        await client.start()
        for number in range(JOBS):
            id_ = f"batch-{number}@{WEST}"
            request = api.JobRegisterRequest(job=make_job(random, id_, f"w{number}"), region=WEST)
            await self._insist(client, WriteIds(f"traveller{number}").sign(request))
            self.acknowledged.add(id_)
            await asyncio.sleep(random.uniform(1.0, 6.0))
        await CURRENT.get().terminated.wait()

    async def _insist(self, client, request):
        while True:
            try:
                await client.call(api.JOB_REGISTER, request, timeout_s=4.0)
            except EncampError as error:
                self.world.note("traveller", error)
                if self.world.loop.time() > 41.0:
                    self.world.saw("another region did not answer")
                await asyncio.sleep(0.5)
            else:
                self.world.saw("a job was sent to another region")
                return

    def compare(self):
        """What was acknowledged is there."""
        missing = self.acknowledged - self.world.checkers.abroad
        if missing:
            self.world.violated(f"region {WEST} acknowledged jobs that it does not have: {sorted(missing)}")
        elif len(self.acknowledged) == JOBS:
            self.world.saw("all jobs have arrived there")
