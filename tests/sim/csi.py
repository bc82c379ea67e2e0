"""CSI in a cluster: a storage system with unreliable plugins, a scenario that moves its volumes, and their rules.

The plugin `disk` attaches its volumes, as for block storage. The plugin `nfs` has no controller, so only the servers
keep a second writer away.
"""

import asyncio
import itertools
from pathlib import Path

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import JobType
from daemon.model.job import CSIPluginConfig, VolumeMount, VolumeRequest
from daemon.model.resources import Resources
from daemon.model.storage.csi import CSIVolume
from daemon.node.csi import messages as m
from daemon.node.grpc.errors import GrpcError
from tests.sim.jobs import make_job

#: id -> plugin and access mode.
VOLUMES = {
    "db": ("disk", "single-node-writer"),
    "shard[0]": ("disk", "single-node-writer"),
    "shard[1]": ("disk", "single-node-writer"),
    "mail": ("nfs", "single-node-writer"),
    "media": ("nfs", "multi-node-multi-writer"),
}
#: job -> its source and count. Two jobs compete for one volume.
USERS = {
    "db": ("db", 1),
    "rival": ("db", 1),
    "shards": ("shard", 2),
    "mail": ("mail", 1),
    "media": ("media", 2),
}
_USED = "a task has used a CSI volume"


def csi_volumes(cluster):
    """Jobs with volumes are updated, stopped, purged and drained, and so are their plugins."""
    world, users, random = cluster.world, cluster.users, cluster.world.stream("csi")
    marks, plugins = itertools.count(), [("nfs", "node", "system")]
    plugins += random.choice(
        ([("disk", "monolith", "system")], [("disk", "node", "system"), ("disk", "controller", "plain")])
    )

    def run(name, task_facts, **group_facts):
        job = make_job(random, name, f"csi-{next(marks)}")
        [group] = job.task_groups
        task = replace(group.tasks[0], resources=Resources(cpu=50, memory_mb=50), **task_facts)
        # a rollout that fails would leave nodes without their plugin
        update = replace(group.update, max_parallel=0) if job.type == JobType.SYSTEM else group.update
        job = replace(job, task_groups=(replace(group, tasks=(task,), update=update, **group_facts),))
        users.submit(api.JobRegisterRequest(job=job))

    def run_plugin(id_, type_, shape):
        run(f"{shape}-{id_}-{type_}", {"csi_plugin_config": CSIPluginConfig(id=id_, type=type_)}, count=1)

    def run_user(name):
        source, count = USERS[name]
        mode = VOLUMES.get(source, VOLUMES["db"])[1]
        request = VolumeRequest(
            name="v", type="csi", source=source, access_mode=mode, per_alloc=source == "shard"
        )
        mounts = (VolumeMount(volume="v", destination="/data"),)
        run(f"{_shape(name)}-{name}", {"volume_mounts": mounts}, count=count, volumes={"v": request})

    def stop_user(name):
        request = api.JobDeregisterRequest(id=f"{_shape(name)}-{name}", purge=random.random() < 0.5)
        users.submit(request, api.JOB_DEREGISTER)

    def create():
        known = cluster.leader.state.volumes.csi if cluster.leader is not None else None
        missing = [id_ for id_ in VOLUMES if known is None or known.get(("default", id_)) is None]
        for id_ in missing if known is not None else ():
            plugin, mode = VOLUMES[id_]
            volume = CSIVolume(
                id=id_, plugin_id=plugin, access_modes=(mode,), external_id=id_ * (plugin == "nfs")
            )
            users.submit(api.CSIPutRequest(volume=volume), api.CSI_PUT)
        if missing:
            world.later(2.0, create)

    for each in plugins:
        world.at(3.0, run_plugin, *each)
    world.at(5.0, create)
    for name in USERS:
        world.at(random.uniform(3.0, 9.0), run_user, name)
    for _ in range(int(cluster.plan.virtual_s) // 4):
        name, node = random.choice(list(USERS)), random.choice(cluster.nodes)
        [event] = random.choices(
            (
                (run_user, name),
                (stop_user, name),
                (run_plugin, *random.choice(plugins)),
                (users.toggle_drain, node.identity.node_id),
                (users.submit, api.Write(), api.SYSTEM_GC),
                (cluster.faults.lose_nodes, [node], [random.uniform(12.0, 25.0)]),
            ),
            (8, 3, 2, 2, 1, 2),
        )
        world.at(random.uniform(10.0, cluster.plan.virtual_s - 4.0), *event)
    return (_USED,)


def _shape(name):
    return "patient" if name == "shards" else "plain"


class Storage:
    """What the plugins of all nodes share, and the rules that their caller must keep."""

    def __init__(self, world):
        self.world = world
        self.random = world.stream("storage")
        #: (volume, node name).
        self.attached = set()
        #: nodes that the servers have given up at some time. Only these may be detached with a mounted volume.
        self.were_lost = set()

    def check(self, changes):
        self.were_lost.update(node.name for _, node in changes.nodes if node is not None and node.lost)

    def attach(self, volume, node):
        if others := sorted(name for id_, name in self.attached if id_ == volume and name != node):
            self.world.violated(f"volume {volume} is attached to {others[0]}, and now to {node}")
        self.attached.add((volume, node))

    def detach(self, volume, node):
        if volume in self.world.machines[node].mounts.values():
            self.world.saw("a volume was detached from a lost node")
            if node not in self.were_lost:
                self.world.violated(f"volume {volume} is detached from {node}, where it is mounted")
        self.attached.discard((volume, node))

    def task_started(self, task):
        """A task starts only on a mounted volume, and never beside another writer that nothing has cut off."""
        for path in (each.host_path for each in task.config.mounts if each.task_path == "/data"):
            volume = task.machine.mounts.get(path)
            if volume is None:
                self.world.violated(f"{task.config.id} starts, and nothing is mounted at {path}")
                continue
            self.world.saw(_USED)
            plugin, mode = VOLUMES[volume]
            for machine in self.world.machines.values() if mode.startswith("single") else ():
                for other in machine.tasks.values():
                    has_it = any(machine.mounts.get(each.host_path) == volume for each in other.config.mounts)
                    can_write = (
                        plugin == "nfs"
                        or {(volume, machine.name), (volume, task.machine.name)} <= self.attached
                    )
                    if other is not task and other.result is None and has_it and can_write:
                        self.world.violated(f"{task.config.id} and {other.config.id} both write to {volume}")


class SimCSIHost:
    """As daemon.node.csi.host.CSIHost, with the plugins behind its sockets."""

    root = Path("/csi")

    def __init__(self, machine):
        self._machine = machine
        self._storage = machine.world.checkers.storage

    def _nothing(self, *arguments, **more):
        pass

    prepare_plugin = remove_plugin = make = remove = _nothing

    def is_mounted(self, path, *, or_below=False):
        return str(self.root / path) in self._machine.mounts

    async def call(self, sockets, method, request, answer, timeout_s):
        running = (each for each in self._machine.tasks.values() if each.result is None)
        task = next((each for each in running if sockets in each.config.env.get("CSI_ENDPOINT", "")), None)
        if task is None:
            raise GrpcError("UNAVAILABLE", "nothing listens")
        name, random = method.rpartition("/")[2], self._storage.random
        luck = random.random() if "Volume" in name and self._machine.world.chaos.plugins_fail else 1.0
        if luck < 0.05:
            raise GrpcError("ABORTED", "before it took effect")
        found = self._serve(name, request, is_disk="disk" in task.config.job_id)
        self._machine.world.note(self._machine.name, name, getattr(request, "volume_id", ""))
        await asyncio.sleep(random.uniform(0.01, 8.0 if luck < 0.15 else 0.3))
        if luck < 0.1:
            code = "INTERNAL" if "publish" in name.lower() and luck < 0.07 else "DEADLINE_EXCEEDED"
            raise GrpcError(code, "after it took effect")
        return found or answer()

    def _serve(self, name, request, *, is_disk):
        storage, machine = self._storage, self._machine
        if name.endswith("Capabilities"):
            numbers = (1, 2) if is_disk else ()
            return m.Capabilities(
                capabilities=tuple(m.Capability(kind=m.Number(value=each)) for each in numbers)
            )
        match name:
            case "NodeGetInfo":
                return m.NodeInfo(node_id=machine.name, max_volumes_per_node=2)
            case "CreateVolume":
                return m.Created(volume=m.Volume(volume_id=request.name))
            case "ControllerPublishVolume":
                storage.attach(request.volume_id, request.node_id)
            case "ControllerUnpublishVolume":
                storage.detach(request.volume_id, request.node_id)
            case "NodeStageVolume" | "NodePublishVolume":
                if is_disk and (request.volume_id, machine.name) not in storage.attached:
                    if machine.name not in storage.were_lost:
                        machine.world.violated(
                            f"{name} of {request.volume_id} on {machine.name} without an attach"
                        )
                    raise GrpcError("FAILED_PRECONDITION", "it is not attached")
                if (
                    is_disk
                    and name == "NodePublishVolume"
                    and request.staging_target_path not in machine.mounts
                ):
                    machine.world.violated(
                        f"{request.volume_id} is published on {machine.name} before it is staged"
                    )
                machine.mounts[getattr(request, "target_path", request.staging_target_path)] = (
                    request.volume_id
                )
            case "NodeUnpublishVolume":
                machine.mounts.pop(request.target_path, None)
                running = (each for each in machine.tasks.values() if each.result is None)
                if any(
                    one.host_path == request.target_path for each in running for one in each.config.mounts
                ):
                    machine.world.violated(f"{request.volume_id} is unmounted under a task on {machine.name}")
            case "NodeUnstageVolume":
                machine.mounts.pop(request.staging_target_path, None)
                if request.volume_id in machine.mounts.values():
                    machine.world.violated(
                        f"{request.volume_id} is unstaged on {machine.name} while it is published"
                    )
        return None


def left_over(state, nodes):
    """For a cluster at rest: claims, attachments and mounts that no running allocation needs."""
    csi, found, needed = state.volumes.csi, [], set()
    for volume, rows, call in (csi.records(each.key) for each in csi.all()):
        found += (
            [f"volume {volume.id} is {volume.state}, with {call}"] if volume.state != "ready" or call else []
        )
        for row in rows.values():
            needed.add((volume.id, state.node(row.node_id).name if state.node(row.node_id) else ""))
            found += (
                [f"volume {volume.id} is {row.state}"] if row.state != "attached" or not row.claims else []
            )
            for claim in row.claims:
                alloc = state.alloc(claim.alloc_id)
                if claim.state != "granted" or alloc is None or alloc.terminal:
                    found.append(f"{claim.name} has a claim on {volume.id} that is {claim.state}")
    mounted = {(id_, node.name) for node in nodes for id_ in node.machine.mounts.values()}
    extra = (mounted | nodes[0].world.checkers.storage.attached) - needed
    return found + [
        f"volume {id_} is attached or mounted on {name} without a claim" for id_, name in sorted(extra)
    ]


def waiting_for_a_free_volume(state):
    """For a cluster at rest: evaluations that are blocked by the claim of an allocation that has ended."""
    holders = {
        claim.alloc_id[:8]
        for each in state.volumes.csi.all()
        for _, claim in state.volumes.csi.holders(each.key)
    }
    return [
        f"{each.job_id} waits, because {reason}"
        for each in state.evals()
        if each.status == "blocked"
        for metric in each.failed_tg_allocs.values()
        for reason in metric.constraint_filtered
        if "CSI" in reason and not any(id_ in reason for id_ in holders) and "limit of volumes" not in reason
    ]
