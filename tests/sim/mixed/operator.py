"""The user of the mixed plan: the commands that operations consist of."""

import asyncio
import itertools
import uuid
from contextlib import ExitStack, contextmanager
from dataclasses import replace

from daemon.api import catalog as api
from daemon.model.errors import Conflict, EncampError, InvalidInput, NotFound
from daemon.model.storage.backup import BackupTarget
from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.volume import USUAL_CAPABILITIES, DynamicVolume, Step
from daemon.rpc.write_ids import WriteIds
from tests.sim.mixed.applications import service_job
from tests.sim.rpc import sim_client

#: then the operator goes on, and repairs the job whose broken instances an operation waits for.
_PATIENCE_S = 300


class Refused(Exception):
    """A command is not possible now, usually because of another operation."""


class Operator:
    """Tells the checkers of writes and backups what was ordered, and what has reported success."""

    def __init__(self, observer, writes, backups):
        self.observer = observer
        self.cluster = observer.cluster
        self.world = observer.world
        self.timeline = observer.timeline
        self._writes = writes
        self._backups = backups
        self._numbers = itertools.count(1)
        self._client = None

    async def connect(self):
        self._client = sim_client(self.cluster.users.servers)
        await self._client.start()

    async def call(self, operation, request):
        """Repeat the call until a server responds. Raises: Refused."""
        if isinstance(request, api.Write):
            request = WriteIds(f"operator{next(self._numbers)}").sign(request)
        while True:
            try:
                return await self._client.call(operation, request)
            except (Conflict, InvalidInput, NotFound) as error:
                raise Refused(f"{operation.name}: {error}") from error
            except EncampError:
                await asyncio.sleep(1.0)

    async def prepare_cluster(self):
        target = BackupTarget(name="target", repository="/backups")
        await self.call(api.TARGET_PUT, api.BackupTargetPutRequest(target=target))
        for node in self.cluster.nodes:
            await node.agent.ready.wait()
            await self.call(api.INGRESS_APPROVE, api.IngressApproveRequest(id=node.identity.node_id))

    async def install(self, app):
        for index in range(app.count):
            for name in app.volumes(index):
                await self._create_volume(
                    name, self.cluster.nodes[index], app.backup_cron, freezes=app.is_frozen_for_backups
                )
        if app.has_variable:
            await self.put_variable(app)
        await self.run_job(service_job(app))

    async def _create_volume(self, name, node, cron, *, freezes=False):
        volume = DynamicVolume(
            id=str(uuid.uuid4()),
            name=name,
            node_id=node.identity.node_id,
            plugin_id="mkdir",
            capabilities=USUAL_CAPABILITIES,
            backup=BackupPolicy(target="target", stop_tasks=not freezes, cron=cron),
        )
        await self.call(api.VOLUME_PUT, api.VolumePutRequest(volume=volume, is_new=True))

    def instance(self, app, number):
        """One of the running instances, chosen by its index. Raises: Refused."""
        tasks = sorted(self.observer.running(app.name), key=lambda task: task.config.alloc_name)
        if not tasks:
            raise Refused(f"{app.name} has no instance")
        return tasks[number % len(tasks)]

    def node_of(self, app, number):
        machine = self.instance(app, number).machine
        return next(node for node in self.cluster.nodes if node.machine is machine)

    async def run_job(self, job):
        await self.call(api.JOB_REGISTER, api.JobRegisterRequest(job=job))

    async def purge_job(self, job_id):
        await self.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id=job_id, purge=True))

    async def deploy(self, app, **changes):
        """Submit a new release, which replaces all instances."""
        await self.run_job(service_job(replace(app, release=next(self._numbers), **changes)))

    async def restart(self, app, timeout_s, **options):
        """Like `job restart`, it gives up when it makes no progress. Raises: Refused."""
        cursor = ""
        progress_s = self.observer.now_s
        while True:
            step = await self.call(
                api.JOB_RESTART, api.JobRestartRequest(job_id=app.name, cursor=cursor, **options)
            )
            if step.begun or step.finished:
                progress_s = self.observer.now_s
            if step.failure or self.observer.now_s > progress_s + timeout_s:
                raise Refused(step.failure or step.waiting or "an instance has not returned")
            if not step.cursor:
                return
            cursor = step.cursor

    async def latest_deployment(self, app):
        response = await self.call(api.JOB_LATEST_DEPLOYMENT, api.IdQuery(id=app.name))
        if response.deployment is None:
            raise Refused(f"{app.name} has no deployment")
        return response.deployment

    async def put_variable(self, app, password="first"):
        request = api.VariablePutRequest(path=app.variable, items={"password": password})
        await self.call(api.VARIABLE_PUT, request)

    async def back_up(self, app, index):
        """Back up all volumes of an instance. Raises: Refused."""
        volumes = app.volumes(index)
        ordered_s = self.observer.now_s
        expected = self._backups.rows_of(volumes)
        with self._during("backup", (*volumes, app.name)):
            await self.operate(api.VOLUME_BACKUP, api.VolumeBackupRequest(id=volumes[0]))
        self._backups.backup_succeeded(app.name, expected, ordered_s)

    async def restore(self, app, index, *, force=False):
        """Restore the newest snapshots of all volumes of an instance. Raises: Refused."""
        volumes = app.volumes(index)
        with self._during("restore", volumes):
            for volume in volumes:
                self._writes.restore_ordered(volume, force=force)
            request = api.VolumeRestoreRequest(id=volumes[0], force=force, with_companions=len(volumes) > 1)
            await self.operate(api.VOLUME_RESTORE, request)
            for volume in volumes:
                self._writes.restore_succeeded(volume)

    @contextmanager
    def _during(self, operation, subjects):
        with ExitStack() as stack:
            for subject in subjects:
                stack.enter_context(self.timeline.during(operation, subject))
            yield

    async def operate(self, operation, request):
        """Begin a backup, move or restore, and wait for its success. Raises: Refused."""
        await self.call(operation, request)
        begun = await self.last_operation(request.id)
        latest = begun
        give_up_s = self.observer.now_s + _PATIENCE_S
        while latest.steps and latest.id == begun.id:
            if latest.steps[0] is Step.WAIT and self.observer.now_s > give_up_s:
                raise Refused(f"the {latest.kind} of {request.id} still waits for the disruption budget")
            await asyncio.sleep(1.0)
            latest = await self.last_operation(request.id)
        if latest.id != begun.id or latest.kind not in operation.name.lower():
            raise Refused(f"another operation on {request.id} hides the result")
        if latest.error:
            raise Refused(f"the {latest.kind} of {request.id} has failed: {latest.error}")

    async def last_operation(self, volume):
        response = await self.call(api.VOLUME_GET, api.IdQuery(id=volume))
        return response.volume.operation
