"""The user of the plan `compose`, who deploys releases and compares their outcome with what the manual promises."""

import asyncio
import dataclasses
import uuid
from collections import Counter

from daemon.api import catalog as api
from daemon.model.storage.volume import USUAL_CAPABILITIES, DynamicVolume
from tests.sim.compose.checker import ReleaseChecker
from tests.sim.compose.project import NAME, job_of, release_of
from tests.sim.guarantees.writes import WriteChecker
from tests.sim.mixed.operator import Operator

#: for a release that nothing holds back, with its migration, its checks and the stops of its containers.
USUAL_S = 90
PROBATION_S = 120
PROGRESS_DEADLINE_S = 600
_POLL_S = 2.0


class Developer(Operator):
    """`project`: as it is deployed first."""

    def __init__(self, observer, project):
        super().__init__(observer, WriteChecker(observer), backups=None)
        self.checker = ReleaseChecker(observer, project)
        self.project = project
        #: the number of the newest release, and when it was submitted.
        self.release = project.release
        self.shipped_s = 0.0
        #: the time that faults have added to every limit.
        self.delay_s = 0.0
        self._version = 0

    async def begin(self):
        """Deploy the project for the first time."""
        await self.connect()
        await self.prepare_cluster()
        job = job_of(self.project)
        nodes = self.cluster.nodes if self.project.is_spread else self.cluster.nodes[:1] * 2
        names = [volume.source for group in job.task_groups for volume in group.volumes.values()]
        for name, node in zip(names, nodes, strict=False):
            await self._put_volume(name, node)
        await self.run_job(job)
        await self.expect("successful", USUAL_S)
        await self.expect_running(self.release)

    async def _put_volume(self, name, node):
        volume = DynamicVolume(
            id=str(uuid.uuid4()),
            name=name,
            node_id=node.identity.node_id,
            plugin_id="mkdir",
            capabilities=USUAL_CAPABILITIES,
        )
        await self.call(api.VOLUME_PUT, api.VolumePutRequest(volume=volume, is_new=True))

    async def ship(self, **programs):
        """Submit a release with a new image."""
        self.release += 1
        self.shipped_s = self.observer.now_s
        self.world.note("ACTION", "release", self.release, programs)
        await self.run_job(job_of(dataclasses.replace(self.project, release=self.release, **programs)))
        self._version = (await self.call(api.JOB_GET, api.IdQuery(id=NAME))).job.version

    def containers(self, service):
        return [task for task in self.world.running(NAME) if task.config.task == service]

    def node_of_task(self, task):
        return next(node for node in self.cluster.nodes if node.machine is task.machine)

    async def status(self):
        """That of the newest release, as `encamp deploy` follows it."""
        deployments = (await self.call(api.JOB_DEPLOYMENTS, api.IdQuery(id=NAME))).deployments
        mine = [row for row in deployments if row.job_version == self._version]
        return max(mine, key=lambda row: row.create_index).status if mine else "pending"

    async def outcome(self, within_s):
        """The release must succeed or fail in that time."""
        began_s = self.observer.now_s
        while (status := await self.status()) not in ("successful", "failed"):
            self._check_limit(began_s, within_s, f"release {self.release} is still {status}")
            await asyncio.sleep(_POLL_S)
        self.world.note("ACTION", "release", self.release, "is", status)
        return status

    async def expect(self, wanted, within_s):
        """After the loss of a machine or a drain, a release may end either way."""
        status = await self.outcome(within_s)
        if status != wanted and not self.checker.had_upheaval:
            self.world.violated(f"release {self.release} should be {wanted}, and is {status}")

    async def expect_running(self, release, services=("web", "worker"), *, despite_upheaval=False):
        """All containers of these services must soon respond, with the image of that release."""
        wanted = Counter({(name, release): self.project.counts[name] for name in services})
        began_s = self.observer.now_s
        while (found := self._responding(services)) != wanted:
            if self.checker.had_upheaval and not despite_upheaval:
                return
            self._check_limit(began_s, USUAL_S, f"release {release} should run, and not {dict(found)}")
            await asyncio.sleep(_POLL_S)

    def _responding(self, services):
        """How many containers each service has of each release. The routed ones count if requests reach them."""
        tasks = [*self.checker.reached(), *(task for task in self.containers("worker") if task.responds)]
        return Counter((task.config.task, release_of(task)) for task in tasks if task.config.task in services)

    def _check_limit(self, began_s, within_s, problem):
        limit_s = within_s + self.delay_s
        if self.observer.now_s > began_s + limit_s:
            self.world.violated(f"after {limit_s:.0f} s, {problem}")
