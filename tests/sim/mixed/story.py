"""Runs a scripted story on a simulated cluster of the mixed plan, under the checkers of the first guarantee."""

import asyncio
import functools
import inspect
from math import inf

from daemon.api import catalog as api
from tests.sim.guarantees.backups import BackupChecker
from tests.sim.guarantees.budget import BudgetChecker
from tests.sim.guarantees.observer import SAMPLE_S, Observer
from tests.sim.guarantees.traffic import TrafficChecker
from tests.sim.guarantees.writes import WriteChecker
from tests.sim.mixed.operator import Operator
from tests.sim.mixed.scenario import INSTALL_S, add_proxies
from tests.sim.mixed.schedule import Draw
from tests.sim.plan import PLANS
from tests.sim.run import Cluster, running
from tests.sim.world import World


def story(app, plan="mixed_alone"):
    """Decorates a test whose first argument is a `Storyteller`. When it begins, the application is available."""

    def decorate(test):
        @functools.wraps(test)
        def run(**arguments):
            _tell(app, PLANS[plan], functools.partial(test, **arguments))

        _, *parameters = inspect.signature(test).parameters.values()
        run.__signature__ = inspect.Signature(parameters)
        del run.__wrapped__
        return run

    return decorate


def _tell(app, plan, test):
    world = World(1, story=True)
    cluster = Cluster(world, plan)
    outcomes = []

    async def main():
        await user.begin()
        outcomes.extend(await asyncio.gather(test(user), return_exceptions=True))
        await asyncio.Event().wait()

    with running(world):
        cluster.boot()
        user = Storyteller(cluster, app)
        world.at(INSTALL_S, world.machine("operator").boot, main)
        while not (outcomes or world.violations):
            world.run_until(world.loop.time() + 1)
    print("\n".join(world.story))
    violations = [*world.violations, *world.broken_guarantees]
    assert not violations, violations
    if outcomes != [None]:
        raise outcomes[0]


class Storyteller(Operator):
    """An operator of one application, who also sees what its clients see."""

    def __init__(self, cluster, app):
        add_proxies(cluster, [app.name])
        cluster.world.cpu_percent = lambda task: 0
        observer = Observer(cluster, [app.name])
        writes = WriteChecker(observer)
        super().__init__(observer, writes, BackupChecker(observer, writes))
        BudgetChecker(observer)
        TrafficChecker(observer, [(app.name, app.host, "/")])
        self.app = app
        #: the lowest number of responding instances that the application's route has had.
        self.fewest = inf

    async def begin(self):
        await self.connect()
        await self.prepare_cluster()
        await self.install(self.app)
        await self.until_deployed()
        await self.until(lambda: self.observer.is_calm and len(self.reached()) == self.app.count)
        self.observer.on_sample.append(self._count)

    def _count(self):
        self.fewest = min(self.fewest, len(self.reached()))

    def reached(self, host="", path="/"):
        """The responding instances to which requests are sent."""
        targets = self.cluster.nodes[0].proxy.targets(host or self.app.host, path)
        return [task for task in targets if task.responds]

    def frontend(self, host="", path="/"):
        return self.cluster.nodes[0].proxy.frontend(host or self.app.host, path)

    @property
    def tasks(self):
        """The application's processes, by index."""
        return sorted(self.observer.running(self.app.name), key=lambda task: task.config.alloc_name)

    async def until(self, condition, limit_s=400):
        until_s = self.observer.now_s + limit_s
        while not condition():
            assert self.observer.now_s < until_s, f"still false after {limit_s} s"
            await asyncio.sleep(SAMPLE_S)

    async def until_gone(self, tasks):
        await self.until(lambda: not any(task.is_running for task in tasks))

    async def until_deployed(self, status="successful", app=None):
        for _ in range(200):
            await asyncio.sleep(2)
            deployment = await self.latest_deployment(app or self.app)
            if not deployment.active:
                break
        assert deployment.status == status, deployment.status_description

    async def hang(self, *tasks):
        """Returns when the servers know of it."""
        for task in tasks:
            task.hang()
        await asyncio.sleep(5)

    async def perform(self, action, *, number=1, option=False):
        """An operation of the mixed plan."""
        await action(self, Draw(self.observer.now_s, action, self.app, 30.0, number, option))

    async def scale(self, count):
        return await self.call(api.JOB_SCALE, api.JobScaleRequest(job_id=self.app.name, count=count))

    async def drain(self, task, **spec):
        """Drain the task's node, without a deadline."""
        request = api.NodeDrainRequest(node_id=self.node_id(task), drain_spec=api.DrainSpec(**spec))
        return await self.call(api.NODE_DRAIN, request)

    async def drain_now(self, task):
        """With -force. Returns when the task has ended."""
        with self.timeline.during("drain-deadline", task.machine.name):
            await self.drain(task, deadline_ns=-1)
            await self.until_gone([task])

    def node_id(self, task):
        return next(node.identity.node_id for node in self.cluster.nodes if node.machine is task.machine)

    async def why(self):
        return await self.call(api.JOB_WHY, api.IdQuery(id=self.app.name))

    async def alert_ids(self):
        response = await self.call(api.ALERT_LIST, api.ALERT_LIST.request())
        return [alert.id for alert in response.alerts]
