"""The docker driver: one container of a Docker engine for each task.

Theory: the engine owns the containers, and this object only watches them. So the tasks continue when the agent dies. A
container's name comes from its task's id, so a repeated start finds the container of the first one. A handle contains
the container's id, which is enough to recover the task, even while the engine is down.

Not here: container settings (create), images (images), output (logpump), commands (execution).
"""

import asyncio
import os
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, ClassVar, Final

import msgspec

from plugins.cgroups.sample import Sampler
from plugins.common import TaskView
from plugins.configblock import decode
from plugins.cpu_rate import CpuRate
from plugins.docker_driver import preflight
from plugins.docker_driver.attached import ContainerAttachment
from plugins.docker_driver.cgroups import SharedParent
from plugins.docker_driver.config import DockerConfig
from plugins.docker_driver.create import (
    LABEL_ALLOC,
    LABEL_TASK,
    container_name,
    joins_allocation,
    settings_digest,
)
from plugins.docker_driver.dangling import Dangling, own_tasks
from plugins.docker_driver.direct_routing import CLOSED_NETWORKS_ATTRIBUTE, closed_networks
from plugins.docker_driver.engine import Engine, pauses
from plugins.docker_driver.execution import run_exec
from plugins.docker_driver.facts import (
    ENGINE_ATTRIBUTE,
    attributes,
    engine_id,
    exit_result,
    exposed_port,
    health_of,
    oom_kills,
    stats_of,
    unhealthy,
)
from plugins.docker_driver.grants import GRANTS_ATTRIBUTE, grants_of
from plugins.docker_driver.host_paths import IDENTITIES_ATTRIBUTE, Identities
from plugins.docker_driver.images import Images
from plugins.docker_driver.kept import KeptImages
from plugins.docker_driver.launch import Launcher
from plugins.docker_driver.leftovers import Leftovers
from plugins.docker_driver.logpump import LogPump
from plugins.docker_driver.pins import Pins
from plugins.docker_driver.process import freezer_of, process_of
from plugins.docker_driver.settings import DockerSettings
from plugins.docker_driver.store import AHEAD_S, DockerImageStore
from plugins.docker_driver.stream import Address, EngineDown, EngineError, default_endpoint
from plugins.docker_driver.tracked import VERDICT_S, HandleState, Tracked, encode_state
from plugins.docker_driver.units import duration_s
from plugins.docker_driver.view import view_of
from plugins.docker_driver.visibility import why_hidden
from plugins.driver import (
    Attachment,
    Capabilities,
    ConfigError,
    Driver,
    DriverContext,
    DriverError,
    DriverEvent,
    ExecIO,
    ExitResult,
    Fingerprint,
    Stranded,
    TaskConfig,
    TaskHandle,
    TaskNotFound,
    TaskStats,
)
from plugins.image_names import split_image
from plugins.images import ImageOwner
from plugins.inotify import Watches
from plugins.older_agents import former_container_name

#: how long a container may take to end after it was killed.
KILL_TIMEOUT_S: Final = 30.0
#: how long stop tries to reach an engine that is down, in addition to the task's own timeout.
REACH_TIMEOUT_S: Final = 10.0
FINGERPRINT_TIMEOUT_S: Final = 4.5
_ORPHAN_POLL_S: Final = 0.2
#: an engine that has hung for so long gets the same time to process the exits that it has missed.
_CATCH_UP_S: Final = 1.0
WRITER_THREADS: Final = 4


class DockerDriver(Driver):
    """Owned by the node agent; all methods run on one loop."""

    name = "docker"
    capabilities = Capabilities(fs_isolation="image", network_modes=("host", "bridge", "none"), mounts=True)
    task_config: ClassVar[type[msgspec.Struct]] = DockerConfig
    plugin_config: ClassVar[type[msgspec.Struct] | None] = DockerSettings
    launcher_class: ClassVar[type[Launcher]] = Launcher
    #: the engine stops its containers when it restarts.
    has_daemon: ClassVar[bool] = True

    def __init__(self, context: DriverContext) -> None:
        super().__init__(context)
        self._identities = Identities(lambda: self.settings.volumes.allowed_paths)
        self.settings = self.read_settings(context.config)
        tls = self.settings.tls
        url = self.settings.endpoint or default_endpoint()
        self.engine = Engine(Address(url=url, ca=tls.ca, cert=tls.cert, key=tls.key))
        self.logger = context.logger
        gc = self.settings.gc
        kept = KeptImages(self.engine, context.data_dir / "kept-images.json", context.node_id, self.logger)
        self.images = Images(
            self.engine,
            context.data_dir / "pulled-images.json",
            kept,
            delay_s=duration_s(gc.image_delay) if gc.image else -1,
            logger=self.logger,
        )
        self.launcher = self.launcher_class(
            self.engine,
            self.images,
            self.settings,
            Pins(context.data_dir / "binds", is_local=bool(self.engine.address.socket_path)),
            SharedParent(
                context.supervisor if self.engine.address.socket_path else None, self.name, self.logger
            ),
            node_id=context.node_id,
            node_name=context.node_name,
            report=self._report,
            logger=self.logger,
        )
        self.image_store: DockerImageStore = DockerImageStore(
            self.launcher, kept, self.read_config, lambda task_id: self._tracked(task_id).state.image_id
        )
        self._tasks: dict[str, Tracked] = {}
        #: tasks whose containers are being created.
        self._starting: set[str] = set()
        #: the tasks that `held` has listed last.
        self._held: Sequence[str] = ()
        self._positions = context.data_dir / "positions"
        self._writers = ThreadPoolExecutor(WRITER_THREADS, thread_name_prefix="docker-logs")
        self._watches = Watches()
        self._dangling = Dangling(
            self.engine,
            gc.dangling_containers,
            context.node_id,
            self._knows,
            self.logger,
            tidy=self.launcher.tidy,
        )
        self._leftovers = Leftovers(context.data_dir / "leftovers", self._remove, self.logger)
        self._seen_engine = False
        self._engine_id = ""
        self._can_mount = False

    def read_settings(self, block: dict[str, Any]) -> DockerSettings:
        """The agent's plugin block."""
        return decode(DockerSettings, block)

    async def read_config(self, task: TaskConfig) -> DockerConfig:
        """The task's config block. Raises: ConfigError, DriverError."""
        return decode(DockerConfig, task.config)

    async def fingerprint(self) -> Fingerprint:
        """Ask the engine for its version."""
        path = self.engine.address.socket_path
        if path and not self._seen_engine and not os.path.exists(path):
            return Fingerprint(
                health="undetected", description=f"no Docker engine: there is no socket {path}"
            )
        try:
            async with asyncio.timeout(FINGERPRINT_TIMEOUT_S):
                version = await self.engine.ask_json("/version")
                info = await self.engine.ask_json("/info")
                found = attributes(version, info, await self._bridge())
                if info.get("ContainersPaused") and (paused := await self._paused_allocations()):
                    found["unique.driver.docker.paused"] = ",".join(paused)
                if self.engine.address.socket_path and (closed := await closed_networks(self.engine, info)):
                    found[CLOSED_NETWORKS_ATTRIBUTE] = ",".join(closed)
                obstacle = await self._mount_obstacle(info)
        except TimeoutError:
            why = f"the Docker engine did not respond within {FINGERPRINT_TIMEOUT_S:g} s"
            return Fingerprint(health="unhealthy", description=why)
        except DriverError as error:
            health = "unhealthy" if self._seen_engine else "undetected"
            return Fingerprint(health=health, description=error.message)  # type: ignore[arg-type]
        if info.get("OSType", "linux") != "linux":
            return Fingerprint(
                health="undetected", description="the Docker engine does not run Linux containers"
            )
        if not self._seen_engine:
            self._seen_engine = True
            self.images.schedule_unused()
        self._dangling.begin()
        self._leftovers.remove_soon()
        # once, because Podman makes up an id for each response
        found[ENGINE_ATTRIBUTE] = self._engine_id = self._engine_id or engine_id(info)
        if root := info.get("DockerRootDir"):
            found["unique.driver.docker.data_dir"] = root
        if self.settings.allow_privileged:
            found["driver.docker.privileged.enabled"] = "true"
        if self.settings.volumes.enabled:
            found["driver.docker.volumes.enabled"] = "true"
        elif self.settings.volumes.allowed_paths:
            found["driver.docker.volumes.allowed_paths"] = ",".join(self.settings.volumes.allowed_paths)
        found[GRANTS_ATTRIBUTE] = grants_of(self.settings)
        if path and self.settings.volumes.allowed_paths:
            found[IDENTITIES_ATTRIBUTE] = await self._identities.current()
        if obstacle:
            return Fingerprint(health="unhealthy", description=obstacle)
        return Fingerprint(attributes=found, description="Healthy")

    async def _mount_obstacle(self, info: dict[str, Any]) -> str:
        """Why the engine cannot mount the directories of any task, or "". It is asked until it can."""
        directory = self.context.alloc_dir
        if self._can_mount or directory is None or not await asyncio.to_thread(directory.is_dir):
            return ""
        obstacle = await why_hidden(self.engine, directory, info)
        self._can_mount = not obstacle
        return obstacle

    async def _paused_allocations(self) -> list[str]:
        filters: dict[str, Any] = {"label": LABEL_TASK, "status": "paused"}
        listed = await self.engine.call(lambda client: client.containers(all=True, filters=filters))
        return sorted({each["Labels"].get(LABEL_ALLOC, "") for each in listed})

    async def _bridge(self) -> dict[str, Any]:
        """The engine's default network; empty where it has none."""
        try:
            return await self.engine.ask_json("/networks/bridge")
        except EngineError:
            return {}

    async def start(self, task: TaskConfig) -> TaskHandle:
        """Create and start the task's container, or take over the one that an interrupted start has left."""
        try:
            config = await self.read_config(task)
        except ConfigError as error:
            raise DriverError(f"the task's config block is invalid: {error}") from error
        known = self._tasks.get(task.id)
        if known is not None:
            return self._handle(task.id, known.state)
        name = container_name(task.id) if task.is_first_start else await self._name_of(task.id)
        found = await self._begin_start(name, task)
        image_id = str(found["Image"]) if found else await self._image(task, config)
        digest = settings_digest(task, config, image_id) if task.keeps_container else ""
        self.images.hold(image_id, task.id)
        self._starting.add(task.id)
        first_task_id = ""
        try:
            if found:
                container_id = str(found["Id"])
            elif task.resumes is not None and (
                kept := await self._restart(task.resumes, task, config, digest)
            ):
                container_id, name, first_task_id = kept.container_id, kept.name, task.resumes.origin
            else:
                container_id = await self.launcher.make(name, task, config, image_id)
        except BaseException:
            self.images.release(image_id, task.id)
            raise
        finally:
            self._starting.discard(task.id)
        ip, port, pid = await self._network_facts(container_id)
        state = HandleState(
            container_id=container_id,
            name=name,
            task=task.task,
            image_id=image_id,
            tty=config.tty,
            logs=task.logs,
            collect_logs=not (task.logs.disabled or self.settings.disable_log_collection),
            ip=ip,
            port=port,
            pid=pid,
            joined=joins_allocation(task, config),
            process=process_of(container_id, pid),
            first_task_id=first_task_id,
            digest=digest,
        )
        self._track(task.id, state)
        self._tasks[task.id].cpu = CpuRate(started_ns=time.monotonic_ns())
        return self._handle(task.id, state)

    async def _restart(
        self, earlier: TaskHandle, task: TaskConfig, config: DockerConfig, digest: str
    ) -> HandleState | None:
        """Run the task in the container of the earlier attempt. None: it needs a new one."""
        state = msgspec.convert(earlier.state, HandleState)
        if not digest or digest != state.digest:
            return None
        if (tracked := self._tasks.get(earlier.task_id)) is not None:
            # two pumps must not share a position
            await tracked.finish_logs()
        if not await self.launcher.restart(state, task, config):
            return None
        if tracked is not None:
            await self._forget(earlier.task_id, tracked)
        return state

    async def _forget(self, task_id: str, tracked: Tracked) -> None:
        self._tasks.pop(task_id, None)
        await tracked.close()
        self.images.release(tracked.state.image_id, task_id)

    @classmethod
    def takes_one_off_runs(cls) -> bool:
        return True

    async def start_attached(self, task: TaskConfig) -> tuple[TaskHandle, Attachment]:
        assert task.run is not None
        terminal = task.run.terminal

        def has_ended() -> bool:
            tracked = self._tasks.get(task.id)
            if tracked is None:
                return True
            # a container that has ended before its start returned has no known process
            was_brief = not tracked.state.pid
            return was_brief or tracked.has_ended()

        attachment = ContainerAttachment(self.engine, tty=terminal is not None, has_ended=has_ended)
        self.launcher.before_start[task.id] = attachment.open
        try:
            handle = await self.start(task)
            if terminal is not None:
                await attachment.resize(*terminal)
        except BaseException:
            await attachment.close()
            raise
        finally:
            del self.launcher.before_start[task.id]
        return handle, attachment

    async def _image(self, task: TaskConfig, config: DockerConfig) -> str:
        if task.pinned_image is not None:
            return await self.image_store.image_to_start(
                config, task.pinned_image, partial(self._report, task.id)
            )
        image_id = await self.launcher.image(task, config)
        if task.mounts or task.anonymous_volumes_dir:
            # a backup pauses the task, which must then resume with this image
            owner = ImageOwner(namespace=task.namespace, job_id=task.job_id)
            await self.image_store.keep_while_running(config.image, owner, image_id)
        return image_id

    async def _name_of(self, task_id: str) -> str:
        """For a container without a handle, which an agent before an upgrade may have created."""
        former = former_container_name(task_id)
        return former if await self.launcher.owned_id(former, task_id) else container_name(task_id)

    async def _begin_start(self, name: str, task: TaskConfig) -> dict[str, Any] | None:
        """Remove what must not run beside the task. Returns the container that an interrupted start has started."""
        try:
            await self._leftovers.remove_all()
            interrupted = await self.launcher.left_over(name, task.id)
        except EngineDown:
            if task.is_first_start:
                # nothing was created, which `destroy` could not find out without the engine
                await self._leftovers.add(task.id)
            raise
        await self._leftovers.discard(task.id)
        return interrupted

    async def _network_facts(self, container_id: str) -> tuple[str, int, int]:
        """The `ip`, `port` and `pid` of its handle. They are empty if the container has ended already."""
        try:
            container = await self.engine.inspect(container_id)
        except DriverError:
            return "", 0, 0
        found = container.get("NetworkSettings", {})
        networks = (found, *(found.get("Networks") or {}).values())
        ip = next((each["IPAddress"] for each in networks if each.get("IPAddress")), "")
        return ip, exposed_port(container), container.get("State", {}).get("Pid", 0)

    def _track(self, task_id: str, state: HandleState) -> None:
        pump = None
        if state.collect_logs:
            pump = LogPump(
                self.engine,
                state.container_id,
                task=state.task,
                logs=state.logs,
                tty=state.tty,
                position=self._position(state.name),
                pool=self._writers,
                watches=self._watches,
                logger=self.logger,
                report=lambda message: self._report(task_id, message),
            )
        self.images.hold(state.image_id, task_id)
        self._tasks[task_id] = Tracked(
            self.engine, task_id, state, pump, self.logger, has_daemon=self.has_daemon
        )

    def _position(self, name: str) -> Path:
        return self._positions / f"{name}.json"

    def _handle(self, task_id: str, state: HandleState) -> TaskHandle:
        return TaskHandle(
            driver=self.name,
            task_id=task_id,
            state=encode_state(state),
            ip=state.ip,
            port=state.port,
            pid=state.pid,
            first_task_id=state.first_task_id,
        )

    def _report(self, task_id: str, message: str) -> None:
        self.context.emit(DriverEvent(task_id=task_id, message=message))

    def _knows(self, label: str) -> bool:
        """Whether this is the id of a task, or of an allocation with a task."""
        origins = filter(None, (tracked.state.first_task_id for tracked in self._tasks.values()))
        return any(
            label in (each, each.partition("/")[0]) for each in (*self._tasks, *self._starting, *origins)
        )

    def _tracked(self, task_id: str) -> Tracked:
        found = self._tasks.get(task_id)
        if found is None:
            raise TaskNotFound(f"the docker driver has no task {task_id}")
        return found

    async def held(self) -> Sequence[str]:
        """Tasks of all containers that this node, or an earlier one in the same place, has created."""
        search = self.settings.gc.dangling_containers
        if not search.enabled or search.dry_run:
            return ()  # the operator looks after them
        # if ended containers are kept for people, only running ones can be without an owner
        with_ended = self.settings.gc.container
        listed = await self.engine.call(
            lambda client: client.containers(all=with_ended, filters={"label": LABEL_TASK})
        )
        self._held = own_tasks(listed, self.context.node_id, self.context.alloc_dir)
        return self._held

    async def recover(self, handle: TaskHandle) -> None:
        """Find the container again. While the engine is down, the task counts as running."""
        if handle.task_id in self._tasks:
            return
        try:
            state = msgspec.convert(handle.state, HandleState)
        except msgspec.ValidationError as error:
            raise TaskNotFound(
                f"the stored handle of task {handle.task_id} cannot be read: {error}"
            ) from error
        try:
            found = await self.engine.inspect(state.container_id)
        except EngineDown as error:
            self.logger.warning(
                "task %s is recovered without inspecting its container: %s", handle.task_id, error
            )
        except EngineError as error:
            if error.status == 404:
                raise TaskNotFound(f"container {state.name} of task {handle.task_id} is gone") from error
            raise
        else:
            if (found.get("State") or {}).get("Status") == "created":
                raise TaskNotFound(f"container {state.name} of task {handle.task_id} was never started")
        self._track(handle.task_id, state)

    async def wait(self, task_id: str) -> ExitResult:
        """Wait for the container's end and for its output to be written. Raises: Stranded."""
        return await self._tracked(task_id).wait_while_engine_can_tell()

    async def stop(self, task_id: str, signal: str, timeout_s: float) -> None:
        """Signal, wait, kill. An empty signal means the image's own stop signal."""
        tracked = self._tasks.get(task_id)
        if tracked is None:
            await self._stop_orphan(task_id, signal, timeout_s)
            return
        if tracked.ended is not None or await tracked.why_stranded():
            return
        container = tracked.state.container_id
        tracked.needs_events = False
        signal = signal or await self._stop_signal(container)
        if not await self._send(tracked, signal, timeout_s + REACH_TIMEOUT_S):
            return
        if timeout_s > 0 and signal != "SIGKILL" and await self._ends_within(tracked, timeout_s):
            return
        if await self._send(tracked, "SIGKILL", REACH_TIMEOUT_S) and not await self._ends_within(
            tracked, KILL_TIMEOUT_S
        ):
            raise DriverError(
                f"container {tracked.state.name} still runs {KILL_TIMEOUT_S:g} s after it was killed",
                recoverable=True,
            )

    async def _stop_orphan(self, task_id: str, signal: str, timeout_s: float) -> None:
        """Stop a container that `held` has listed, and whose handle is lost."""
        if task_id not in self._held or not (
            container := await self.launcher.owned_id(await self._name_of(task_id), task_id)
        ):
            return
        try:
            signal = signal or await self._stop_signal(container)
            await self.engine.call(lambda client: client.kill(container, signal=signal))
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    while True:
                        await asyncio.sleep(_ORPHAN_POLL_S)
                        if not ((await self.engine.inspect(container)).get("State") or {}).get("Running"):
                            return
            await self.engine.call(lambda client: client.kill(container, signal="SIGKILL"))
        except EngineError as error:
            if error.status not in (404, 409):
                raise

    async def _stop_signal(self, container: str) -> str:
        found = await self.engine.inspect(container)
        return str((found.get("Config") or {}).get("StopSignal") or "SIGTERM")

    async def _ends_within(self, tracked: Tracked, timeout_s: float) -> bool:
        try:
            async with asyncio.timeout(timeout_s):
                await tracked.wait()
        except TimeoutError:
            return False
        return True

    async def _send(self, tracked: Tracked, signal: str, timeout_s: float) -> bool:
        """Send a signal, and wait if the engine is down. False when the container does not run any more."""
        deadline_s = asyncio.get_running_loop().time() + timeout_s
        for pause_s in pauses():
            try:
                await self.engine.call(lambda client: client.kill(tracked.state.container_id, signal=signal))
                return True
            except EngineError as error:
                if error.status in (404, 409):
                    return False
                raise
            except EngineDown:
                if asyncio.get_running_loop().time() + pause_s > deadline_s:
                    raise
                await asyncio.sleep(pause_s)
        return False

    async def destroy(self, task_id: str) -> None:
        """Remove the container with its anonymous volumes, and what this driver keeps about it.

        Raises: Stranded; EngineDown if the container may still run.
        """
        tracked = self._tasks.get(task_id)
        has_ended = task_id in self._leftovers or (tracked is not None and tracked.has_ended())
        if not has_ended:
            await self._remove(task_id)
            return
        try:
            await self.engine.ping()
            if task_id in self._leftovers:
                await self._leftovers.remove(task_id)
            else:
                await self._remove(task_id)
        except EngineDown as error:
            await self._leftovers.add(task_id)
            if tracked is not None and tracked.state.first_task_id:
                # a restarted agent finds the container only by that id
                await self._leftovers.add(tracked.state.first_task_id)
            # these mounts would keep the allocation's volumes in use
            await self.launcher.let_go(tracked.state.name if tracked is not None else container_name(task_id))
            await self.launcher.let_go(former_container_name(task_id))
            raise Stranded(error.message) from error

    async def _remove(self, task_id: str) -> None:
        tracked = self._tasks.get(task_id)
        name = tracked.state.name if tracked is not None else await self._name_of(task_id)
        if tracked is not None:
            if task_id in self._leftovers and tracked.has_ended():
                # its last output can be read only now
                await self._ends_within(tracked, VERDICT_S)
            await tracked.finish_logs()
        if tracked is not None and not self.settings.gc.container:
            await self.stop(task_id, "SIGKILL", 0)
        elif tracked is not None:
            await self.launcher.remove(name, tracked.state.container_id)
        else:
            found = await self.launcher.owned_id(name, task_id)
            if found:
                await self.launcher.remove(name, found)
        if tracked is not None:
            await self._forget(task_id, tracked)
        await self.engine.call(lambda _: self._position(name).unlink(missing_ok=True))
        await self.launcher.parent.removed()
        alloc_id = task_id.partition("/")[0]
        if tracked is None or tracked.state.joined:
            await self.launcher.pause_containers.close(alloc_id, self._knows)

    async def signal(self, task_id: str, signal: str) -> None:
        """Send a signal to the container's main process."""
        tracked = self._tracked(task_id)
        try:
            await self.engine.call(lambda client: client.kill(tracked.state.container_id, signal=signal))
        except EngineError as error:
            raise DriverError(f"cannot send {signal} to task {task_id}: {error.message}") from error

    async def stats(self, task_id: str) -> TaskStats:
        """One sample of the engine's figures."""
        tracked = self._tracked(task_id)
        container = tracked.state.container_id
        sample = await self.engine.call(lambda client: client.stats(container, stream=False, one_shot=True))
        found = stats_of(sample, tracked.cpu, time.monotonic_ns())
        return msgspec.structs.replace(found, timestamp_ns=time.time_ns())

    async def sample(self, task_ids: Sequence[str]) -> dict[str, TaskStats]:
        """From the containers' cgroups where possible: the engine is slower, and has no memory peak with cgroup v2."""
        samplers = {}
        for task_id in task_ids:
            with suppress(DriverError):
                tracked = self._tracked(task_id)
                if tracked.sampler is None:
                    container = tracked.state.container_id
                    pid = (await self.engine.inspect(container))["State"].get("Pid", 0)
                    tracked.sampler = await asyncio.to_thread(Sampler.of_container, pid, container)
                samplers[task_id] = tracked.sampler
        found = await asyncio.to_thread(
            lambda: {id_: got for id_, each in samplers.items() if (got := each.read())}
        )
        for task_id in samplers.keys() - found.keys():
            with suppress(DriverError):
                if (stats := await self.stats(task_id)).memory_rss_bytes:
                    kills = oom_kills(await self.engine.inspect(self._tracked(task_id).state.container_id))
                    found[task_id] = msgspec.structs.replace(stats, memory_max_usage_bytes=0, oom_kills=kills)
        return found

    async def preflight(self, config: dict[str, Any], namespace: str, digests: Sequence[str] = ()) -> None:
        """What depends on the allocation is left to the start."""
        task = preflight.task_of(config)
        try:
            known = await self.read_config(task)
        except ConfigError:
            return  # it needs a key that was left out
        await asyncio.to_thread(preflight.check_permissions, task, known, self.settings)
        if self.engine.address.socket_path:
            await asyncio.to_thread(preflight.check_host_paths, known)
        if network := preflight.named_network(config):
            await self.engine.call(lambda client: client.inspect_network(network))
        if not preflight.knows_image(config):
            return
        force = known.force_pull or known.pull_policy == "always"
        if digests and not force:
            await self._pull_by_digest(task.id, known, namespace, digests)
        try:
            image_id = await self.launcher.pull(
                task.id,
                known,
                namespace,
                restricted=bool(namespace),
                force=force,
                may_fall_back=not known.force_pull,
            )
        except DriverError as error:
            # without its secret credentials, only a registry that does not respond is an obstacle
            if error.recoverable or config.get("auth") == task.config.get("auth"):
                raise
        else:
            self.images.release(image_id, task.id, AHEAD_S)
            if not force:
                preflight.check_same_image(known.image, digests, await self.images.digests(image_id))

    async def _pull_by_digest(
        self, task_id: str, config: DockerConfig, namespace: str, digests: Sequence[str]
    ) -> None:
        """The registry may have moved the tag since. One that this node has is left alone, as others may use it."""
        repository, tag = split_image(config.image)
        if "@" in config.image or await self.images.local_id(config.image):
            return
        for digest in digests:
            exact = msgspec.structs.replace(config, image=f"{repository}@{digest}")
            # the registry may have deleted it
            with suppress(DriverError):
                image_id = await self.launcher.pull(
                    task_id, exact, namespace, restricted=bool(namespace), force=False
                )
                self.images.release(image_id, task_id, AHEAD_S)
                await self.images.tag(image_id, repository, tag)
                return

    async def confirm_running(self, task_id: str) -> bool:
        """Asks the engine, which reports no exit while it hangs or is down."""
        container = self._tracked(task_id).state.container_id
        asked_s = time.monotonic()
        inspected = await self.engine.inspect(container)
        if time.monotonic() - asked_s > _CATCH_UP_S:
            await asyncio.sleep(_CATCH_UP_S)
            inspected = await self.engine.inspect(container)
        return exit_result(inspected) is None

    async def task_view(self, task_id: str, user: str) -> TaskView:
        return view_of(await self.engine.inspect(self._tracked(task_id).state.container_id))

    async def cgroups_to_freeze(self, task_id: str) -> list[str]:
        """Not the engine's `pause`, which only the engine could end, and which makes a container unhealthy."""
        view = await self.task_view(task_id, "")
        if cgroup := freezer_of(self._tracked(task_id).state.container_id, view.pid):
            return [cgroup]
        raise DriverError("the agent has no right to freeze the container's cgroup")

    async def image_digests(self, task_id: str) -> tuple[str, ...]:
        return await self.images.digests(self._tracked(task_id).state.image_id)

    async def image_health(self, task_id: str) -> str:
        """The result of the HEALTHCHECK that the engine runs."""
        return unhealthy(await self.engine.inspect(self._tracked(task_id).state.container_id))

    async def is_image_unhealthy(self, task_id: str) -> bool:
        """Whether the engine has given up on the HEALTHCHECK."""
        inspected = await self.engine.inspect(self._tracked(task_id).state.container_id)
        return health_of(inspected).get("Status") == "unhealthy"

    async def exec(
        self, task_id: str, argv: list[str], *, tty: bool, io: ExecIO, env: dict[str, str] | None = None
    ) -> ExitResult:
        """Run a command in the container."""
        tracked = self._tracked(task_id)
        return await run_exec(self.engine, tracked.state.container_id, argv, tty=tty, io=io, env=env)

    async def close(self) -> None:
        """Release everything; the containers continue to run."""
        await self._dangling.close()
        await self._leftovers.close()
        for tracked in list(self._tasks.values()):
            await tracked.close()
        self._tasks.clear()
        await self.images.close()
        await self.engine.close()
        self._writers.shutdown(wait=False, cancel_futures=True)
        await self.launcher.parent.close()
