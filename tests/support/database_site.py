"""The project `shop` with a database, on a server in virtual time. The test plays the nodes and Patroni."""

import asyncio
from collections import defaultdict

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus, NodeStatus
from daemon.model.errors import Unavailable
from daemon.model.storage.database import (
    LEASE_S,
    Acquire,
    Activity,
    Ask,
    Describe,
    Initialize,
    Member,
    Renew,
    SetSync,
    Sync,
)
from daemon.state.commands import NodeStatusUpdate


def db(settings="postgres: {standby: 1}", image="postgres:17"):
    volumes = '["data:/var/lib/postgresql/data"]'
    return f"db: {{image: '{image}', restart: always, volumes: {volumes}, x-encamp: {{{settings}}}}}"


def client(image):
    return f"web: {{image: {image}, restart: always, depends_on: [db]}}"


class Site:
    """An instance is named by its node."""

    def __init__(self, cluster):
        self.cluster, self.state = cluster, cluster.state
        #: by node: what its Patroni repeats every second.
        self.doing = {}
        #: by node: what it says about its disk; None: nothing.
        self.disks = defaultdict(api.VolumeMeasure)

    async def measure(self, operation, request, node, call):
        if operation is not api.MEASURE_VOLUME or self.disks[node.name] is None:
            raise Unavailable("the node does not answer")
        return self.disks[node.name]

    def alloc(self, node):
        allocs = (each for each in self.state.allocs_by_job("default", "shop") if each.task_group == "db")
        return max((each for each in allocs if each.node_name == node), key=lambda each: each.create_index)

    async def ask(self, node, change=None, position=0):
        alloc = self.alloc(node)
        ask = Ask(change=change, position=position)
        return (
            await self.cluster.as_node(alloc.node_id, api.NODE_ASK_STORE, alloc_id=alloc.id, ask=ask)
        ).reply

    async def keep_asking(self):
        while True:
            for node, activity in list(self.doing.items()):
                await self.ask(node, Describe(member=Member(activity=activity)))
                if activity is Activity.WRITING:
                    await self.ask(node, Renew())
            await asyncio.sleep(1)

    async def record(self, primary, *standbys):
        own = await self.ask(primary)
        names = tuple([(await self.ask(node)).member for node in standbys])
        sync = Sync(leader=own.member, standbys=names, index=own.store.sync.index)
        assert not (await self.ask(primary, SetSync(sync=sync))).is_refused

    async def found(self):
        """Returns the nodes of the primary and the standby."""
        [primary] = self.cluster.nodes("db")
        for change in (Initialize(system_id="7", major="17"), Acquire()):
            assert not (await self.ask(primary, change)).is_refused
        self.doing[primary] = Activity.WRITING
        await self.cluster.settle(3)
        [standby] = set(self.cluster.nodes("db")) - {primary}
        self.doing[standby] = Activity.STREAMING
        await self.record(primary, standby)
        await self.cluster.settle(5)
        return primary, standby

    async def fail_over(self, old, new):
        del self.doing[old]
        await asyncio.sleep(LEASE_S + 2)
        assert not (await self.ask(new, Acquire())).is_refused
        self.doing[new] = Activity.WRITING
        await self.record(new)
        await asyncio.sleep(2)

    async def lose(self, node):
        command = NodeStatusUpdate(time_ns=1, node_ids=(self.alloc(node).node_id,), status=NodeStatus.DOWN)
        await self.cluster.kit.server.context.propose(command)

    async def report(self, alloc, trial):
        kit = self.cluster.kit
        condition = replace(alloc.condition, trial=replace(trial, deployment_id=alloc.deployment_id))
        await kit.report(
            kit.nodes[alloc.node_id], replace(alloc, condition=condition), ClientStatus.RUNNING, healthy=True
        )
        await asyncio.sleep(5)

    def deployments(self):
        rows = sorted(self.state.deployments_by_job("default", "shop"), key=lambda each: each.create_index)
        return [each.status for each in rows]

    async def status(self):
        [database] = (await self.cluster.call(api.DATABASE_STATUS, job_id="shop")).databases
        return database

    async def volumes(self):
        listed = (await self.cluster.call(api.VOLUME_LIST)).volumes
        return sorted((self.state.node(each.node_id).name, each.state) for each in listed)

    async def alerts(self):
        return [each for each in (await self.cluster.call(api.ALERT_LIST)).alerts if "database" in each.id]

    async def reached(self):
        found = await self.cluster.call(api.ALLOC_INSTANCES, job_id="shop", group="db")
        return [instance.node_name for instance in found.instances]
