"""A server in virtual time that runs the Compose project `shop`, with nodes that the test plays."""

import asyncio
from contextlib import asynccontextmanager

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.cli.apply.volumes import HostVolume
from daemon.cli.compose.provisions import needed
from daemon.compose.facts import ClusterFacts
from daemon.config.settings import ServerSettings
from daemon.jobspec.diagnostics import render
from daemon.model.enums import ClientStatus
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.monitoring.condition import Condition, Phase
from daemon.model.networking.private_network import NetworkSettings
from daemon.model.node import DriverInfo, NodeNetwork
from daemon.model.releases.pins import ImagePin
from daemon.model.storage.backup import RESTIC_ATTRIBUTE, BackupTarget
from daemon.model.storage.backup_policy import backup_after
from daemon.model.storage.volume import (
    VolumeOutcome,
    plugin_attribute,
)
from daemon.server.config import ServerConfig
from daemon.state.commands import NetworkEnable
from tests.support.compose_projects import read
from tests.support.serverkit import Kit, make_node

ATTRIBUTES = {
    **make_node().attributes,
    ATTRIBUTE: str(LEVEL),
    RESTIC_ATTRIBUTE: "true",
    plugin_attribute("mkdir"): "1",
    "driver.docker": "1",
}


class Cluster:
    """An image whose name begins with `keeping` has a VOLUME."""

    def __init__(self, kit, folder):
        self.kit, self.folder, self.state = kit, folder, kit.server.context.state
        self.reported = set()
        #: the numbers of the allocations that do not become healthy.
        self.unproven = set()

    async def call(self, operation, **fields):
        return await self.kit.call(operation, operation.request(**fields))

    async def add(self, name, attributes=None, modes=("host", "bridge", "private"), **more):
        networks = tuple(NodeNetwork(device="eth0", ip="10.0.0.1", mode=mode) for mode in modes)
        return await self.kit.node(
            name,
            attributes=ATTRIBUTES | (attributes or {}),
            drivers={name: DriverInfo(detected=True, healthy=True) for name in ("docker", "mock_driver")},
            node_resources=replace(make_node().node_resources, networks=networks),
            **more,
        )

    def converted(self, *services, top="spread: true"):
        text = "name: shop\nservices:\n" + "".join(f"  {service}\n" for service in services)
        text += f"volumes: {{data: , media: , cache: }}\nx-encamp: {{{top}}}"
        result = read(self.folder, text, lambda *_: ClusterFacts())
        assert result.job is not None, render(result.diagnostics)

        def pinned(_, task):
            image = task.config["image"]
            volumes = ("/var/lib/x",) if image.startswith("keeping") else ()
            contents = {"amd64": image.encode().hex().ljust(64, "0")}
            pin = ImagePin(image=image, contents=contents, volumes=volumes)
            if image.startswith("postgres:"):
                major = image.removeprefix("postgres:").partition(".")[0]
                pin = replace(pin, volumes=("/var/lib/postgresql/data",), postgres_major=major)
            return replace(task, image_pin=pin)

        return replace(result.job, namespace="default").with_tasks(pinned), result.plan

    async def deploy(self, *services, top="spread: true", has_empty_volumes=False):
        """`has_empty_volumes`: as in version 0.5, `backup` gives every service a volume."""
        job, plan = self.converted(*services, top=top)
        unpinned = job.with_tasks(lambda _, task: replace(task, image_pin=None))
        for volume in needed(unpinned if has_empty_volumes else job, plan):
            assert isinstance(volume, HostVolume)
            nodes = {known.name: known.node_id for known in self.state.volumes.all()}
            if volume.key.name not in nodes:
                spec = replace(volume.spec, node_id=next(filter(None, map(nodes.get, volume.beside)), ""))
                spec = replace(spec, backup=backup_after(None, spec.backup))
                await self.call(
                    api.VOLUME_PUT, volume=spec, is_new=True, is_private=bool(volume.private_groups)
                )
        answer = await self.kit.run(job)
        await self.settle()
        return answer

    async def as_node(self, node_id, operation, **fields):
        return await self.call(
            operation, node_id=node_id, secret_id=self.kit.nodes[node_id].secret_id, **fields
        )

    async def settle(self, rounds=8):
        for _ in range(rounds):
            for volume in self.state.volumes.all():
                if volume.state == "pending":
                    outcome = VolumeOutcome(revision=volume.revision, host_path=f"/{volume.storage_id}")
                    await self.as_node(volume.node_id, api.NODE_REPORT_VOLUME, id=volume.id, outcome=outcome)
            await self.kit.end_stopped()
            for alloc in self.kit.live("shop"):
                if not alloc.is_healthy and alloc.index not in self.unproven:
                    now_ns = self.kit.server.context.clock.now_ns()
                    ready = replace(
                        alloc, condition=alloc.condition or Condition(phase=Phase.READY, since_ns=now_ns)
                    )
                    await self.kit.report(
                        self.kit.nodes[alloc.node_id], ready, ClientStatus.RUNNING, healthy=True
                    )
            # sleep: in virtual time
            await asyncio.sleep(3)

    def nodes(self, group):
        return sorted(alloc.node_name for alloc in self.kit.live("shop") if alloc.task_group == group)

    def volumes(self):
        return {volume.name: self.state.node(volume.node_id).name for volume in self.state.volumes.all()}

    async def drain(self, name, **fields):
        [node_id] = (node.id for node in self.kit.nodes.values() if node.name == name)
        await self.call(
            api.NODE_DRAIN, node_id=node_id, **(fields or {"drain_spec": api.DrainSpec(deadline_ns=-1)})
        )
        await self.settle()

    async def plan(self, *services):
        job, plan = self.converted(*services)
        return await self.call(api.JOB_PLAN, job=job, new_volumes=tuple(plan.volumes))


@asynccontextmanager
async def spread_cluster(folder):
    """Without nodes. It has the private network, and a backup target."""
    kit = await Kit(ServerConfig(data_dir=None, server=ServerSettings(heartbeat_grace_s=36000.0))).start()
    await kit.server.context.propose(NetworkEnable(time_ns=1, settings=NetworkSettings()))
    cluster = Cluster(kit, folder)
    await cluster.call(api.TARGET_PUT, target=BackupTarget(name="offsite", repository="/backups"))
    yield cluster
    await kit.close()
