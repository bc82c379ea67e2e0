"""Starts the container of a task: image, leftovers of interrupted starts, create, start.

Theory: a kill or a cancellation may interrupt a start at any line. The container with the task's name shows how far it
came. A container that was started is taken over. One that was only created is removed and created again. One that does
not belong to the task is an error. A cancelled request still finishes in its thread, so changes of one container wait
for each other. Otherwise a late removal could hit the container that the next start has taken over.
"""

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, ClassVar, Final

from msgspec.structs import replace

from plugins.docker_driver import auth, podman_mounts, podman_rights, selinux
from plugins.docker_driver.cgroups import SharedParent
from plugins.docker_driver.config import DockerConfig
from plugins.docker_driver.create import (
    BEST_LOG,
    LABEL_TASK,
    USUAL_LOG,
    create_body,
    joins_allocation,
    launched,
)
from plugins.docker_driver.engine import Engine, pauses
from plugins.docker_driver.facts import exposed_port, is_podman, start_error
from plugins.docker_driver.images import Images
from plugins.docker_driver.mounts import keep_anonymous, mount_targets, take_fills
from plugins.docker_driver.pause_container import PauseContainers
from plugins.docker_driver.pins import DOCKER, PODMAN, Pins, check_places
from plugins.docker_driver.settings import DockerSettings
from plugins.docker_driver.stream import EngineError, line_error
from plugins.docker_driver.tracked import HandleState
from plugins.docker_driver.units import duration_s
from plugins.driver import IMAGE_PORT, DriverError, TaskConfig
from plugins.folder import Folder

#: how long a removal may take, with the kill before it.
REMOVE_TIMEOUT_S: Final = 30.0
Report = Callable[[str, str], None]


def _loaded_names(lines: Iterable[dict[str, Any]], file: str) -> list[str]:
    """Names, or ids, of the images that were in an archive. Raises DriverError."""
    names: list[str] = []
    for line in lines:
        if error := line_error(line):
            raise DriverError(f"load = {file!r}: {error}")
        head, colon, name = str(line.get("stream", "")).strip().partition(": ")
        if colon and head.startswith("Loaded image"):
            names.append(name)
    return names


class Launcher:
    """Owned by the driver. `report` takes (task id, message)."""

    #: whether an image of `latest` is pulled before each start.
    renews_latest: ClassVar[bool] = True
    #: the engine cannot let a container join a network namespace of the machine.
    needs_pause_container: ClassVar[bool] = True

    def __init__(
        self,
        engine: Engine,
        images: Images,
        settings: DockerSettings,
        pins: Pins,
        parent: SharedParent,
        *,
        node_id: str,
        node_name: str,
        report: Report,
        logger: logging.Logger,
    ) -> None:
        self.engine = engine
        self.images = images
        self.settings = settings
        self.pins = pins
        self.parent = parent
        self.pause_containers = PauseContainers(engine, node_id, logger)
        #: names of containers that are being created.
        self._making: set[str] = set()
        self.node_id = node_id
        self.node_name = node_name
        self.report = report
        self.logger = logger
        #: task id -> what is called with the id of its container, between the creation and the start.
        self.before_start: dict[str, Callable[[str], Awaitable[None]]] = {}
        #: container name -> its change that is in progress.
        self._changes: dict[str, asyncio.Future[Any]] = {}

    async def _settled(self, name: str) -> None:
        """Wait until no change of this container is in progress. The engine's call timeout limits the wait."""
        while (change := self._changes.get(name)) is not None:
            await asyncio.wait([change])

    async def _change[T](self, name: str, question: Callable[[Any], T]) -> T:
        """Let the engine change a container, after earlier changes, whose callers may have been cancelled."""
        await self._settled(name)
        change = asyncio.ensure_future(self.engine.call(question))
        self._changes[name] = change
        change.add_done_callback(lambda _: self._changes.pop(name))
        return await asyncio.shield(change)

    async def image(self, task: TaskConfig, config: DockerConfig) -> str:
        """The id of the task's image: loaded from a file, local, or pulled."""
        if task.resumes is not None and (same := await self.images.local_id(task.resumes.state["image_id"])):
            return same
        if config.load:
            await self._load(task, config.load)
        is_due = config.pull_policy == "always" and task.id.endswith("/1")
        return await self.pull(
            task.id,
            config,
            task.namespace,
            restricted=task.restricted,
            force=config.force_pull or is_due,
            may_fall_back=task.has_run and not config.force_pull,
        )

    async def pull(
        self,
        task_id: str,
        config: DockerConfig,
        namespace: str,
        *,
        restricted: bool,
        force: bool,
        user: str = "",
        may_fall_back: bool = False,
        report: Callable[[str], None] | None = None,
    ) -> str:
        """The id of an image, which is held for `user`, or else for the task. `report`: instead of its events."""
        say = report or partial(self.report, task_id)
        pull_timeout = config.image_pull_timeout or self.settings.image_pull_timeout
        return await self.images.ensure(
            config.image,
            user=user or task_id,
            namespace=namespace,
            restricted=restricted,
            force=force and not config.load,
            is_loaded=bool(config.load) or not (force or (self.renews_latest and not config.pull_policy)),
            may_fall_back=may_fall_back,
            may_pull=config.pull_policy != "never",
            auth=lambda: self.credentials(config, say),
            timeout_s=duration_s(pull_timeout),
            activity_timeout_s=duration_s(self.settings.pull_activity_timeout),
            report=say,
        )

    async def _with_image_port(self, task_id: str, config: DockerConfig, image_id: str) -> DockerConfig:
        """The node cannot expand this in labels, because the image is pulled after it has done its part."""
        target = f"${{{IMAGE_PORT}}}"
        if not any(target in each for each in config.labels.values()):
            return config
        if not (port := exposed_port(await self.engine.call(lambda client: client.inspect_image(image_id)))):
            self.report(task_id, f"The image exposes no TCP port, so {target} has no value; name the port")
        return replace(
            config, labels={key: each.replace(target, str(port)) for key, each in config.labels.items()}
        )

    async def credentials(self, config: DockerConfig, report: Callable[[str], None]) -> str:
        """The header for a pull; empty: without credentials."""
        try:
            return await self.engine.call(
                lambda _: auth.registry_header(config.image, config.auth, self.settings.auth)
            )
        except auth.AuthError as error:
            if not config.auth_soft_fail:
                raise
            report(f"Pulling without credentials (auth_soft_fail): {error.message}")
            return ""

    async def _load(self, task: TaskConfig, file: str) -> None:
        """Load an image archive out of the task's local directory."""
        root = os.path.realpath(f"{task.task_dir}/local")
        inside = os.path.relpath(os.path.realpath(os.path.join(root, file)), root)
        if inside == "." or inside.split("/")[0] == "..":
            raise DriverError(f"load = {file!r}: expected a file inside the task's local directory")

        def load(client: Any) -> list[str]:
            try:
                # the checked path has no links, and a link that is created now is not followed
                with Folder.at(task.task_dir) as folder, folder.folder("local") as local:
                    *parts, name = inside.split("/")
                    with local.reach(parts) as parent, open(parent.file(name), "rb") as archive:
                        return _loaded_names(client.load_image(archive), file)
            except OSError as error:
                raise DriverError(f"load = {file!r}: {error.strerror}") from error

        before = await self.images.known()
        await self.images.loaded(await self.engine.call(load), before)

    async def left_over(self, name: str, task_id: str) -> dict[str, Any] | None:
        """The container of an interrupted start, if it was started. One that was only created is removed."""
        await self._settled(name)
        try:
            found = await self.engine.inspect(name)
        except EngineError as error:
            if error.status == 404:
                return None
            raise
        labels = (found.get("Config") or {}).get("Labels") or {}
        if labels.get(LABEL_TASK) != task_id:
            raise DriverError(
                f"the name {name} is taken by a container that is not this task's; remove it: docker rm {name}"
            )
        status = str((found.get("State") or {}).get("Status"))
        if status not in ("created", "removing", "dead"):
            self.logger.info("task %s: taking over container %s (%s)", task_id, name, status)
            return found
        await self.remove(name, str(found["Id"]))
        return None

    async def make(self, name: str, task: TaskConfig, config: DockerConfig, image_id: str) -> str:
        """Create and start the container. If one of the two fails, nothing is left behind."""
        if 0 < config.memory_hard_limit < task.limits.memory_mb:
            self.report(
                task.id,
                f"memory_hard_limit = {config.memory_hard_limit} is below the task's memory, so the "
                f"limit is {task.limits.memory_mb} MB",
            )
        self._making.add(name)
        try:
            info = await self.engine.info()
            self.pins.engine = PODMAN if is_podman(info) else DOCKER
            config = await self._with_image_port(task.id, config, image_id)
            await self._ensure_network(task, config, info)
            body = await asyncio.to_thread(self._body, name, task, config, image_id, info)
            if task.launcher:
                image = await self.engine.call(lambda client: client.inspect_image(image_id))
                body |= launched(task.launcher, body, image.get("Config") or {})
            if is_podman(info):
                await podman_rights.match_docker(self.engine, body, config)
            bound = [mount for mount in body["HostConfig"]["Mounts"] if mount["Type"] == "bind"]
            if info.get("MemoryLimit") is False:
                self.report(
                    task.id, "The container gets no memory limit, because its engine has no memory cgroup"
                )
            if task.anonymous_volumes_dir:
                await self._keep_anonymous(name, task, body)
            elif task.resumes is not None:
                await self._inherit_volumes(task.resumes.state["container_id"], body["HostConfig"])
            await self._prepare_volumes(image_id, body["HostConfig"], info)
            if selinux.is_enabled(info):
                anonymous = [mount["Target"] for mount in body["HostConfig"]["Mounts"] if mount not in bound]
                selinux.label_mounts(body["HostConfig"], task, anonymous)
            container_id = await self._make(name, task, config, body)
        except BaseException:
            await self.let_go(name)
            raise
        finally:
            self._making.discard(name)
        await self.parent.started(container_id, body["HostConfig"])
        return container_id

    async def _ensure_network(self, task: TaskConfig, config: DockerConfig, info: dict[str, Any]) -> None:
        if self.needs_pause_container and joins_allocation(task, config):
            # Podman's default is machine.slice, which a shutdown stops before the tasks have left
            parent = await asyncio.to_thread(self.parent.enter, info) if is_podman(info) else ""
            await self.pause_containers.ensure(task, parent)

    async def restart(self, state: HandleState, task: TaskConfig, config: DockerConfig) -> bool:
        """Start the container of an earlier attempt again. False: it is gone, or the engine refuses to."""
        name, container_id = state.name, state.container_id
        try:
            info = await self.engine.info()
            self.pins.engine = PODMAN if is_podman(info) else DOCKER
            found = await self.engine.inspect(container_id)
            await self._ensure_network(task, config, info)
            # for their checks, and because a boot ends the mounts that are held for it
            body = await asyncio.to_thread(self._body, name, task, config, state.image_id, info)
            if task.anonymous_volumes_dir:
                await self._keep_anonymous(name, task, body)
            await self._start_again(name, container_id)
        except EngineError as error:
            self.report(
                task.id, f"The task gets a new container, because its own cannot start: {error.message}"
            )
            return False
        await self.parent.started(container_id, found["HostConfig"])
        return True

    async def _start_again(self, name: str, container_id: str) -> None:
        try:
            await self._change(name, lambda client: client.start(container_id))
        except asyncio.CancelledError:
            # no attempt knows that it runs
            with suppress(DriverError):
                await self._change(name, lambda client: client.kill(container_id))
            raise

    async def _prepare_volumes(self, image_id: str, host: dict[str, Any], info: dict[str, Any]) -> None:
        """Do what the engine does not do when it creates the container."""
        if is_podman(info):
            podman_mounts.refuse_commas(host["Mounts"])
            podman_mounts.set_tmpfs_modes(host["Mounts"])
            if fills := take_fills(host, only_read_only=False):
                await podman_mounts.fill(self.engine, image_id, fills)
            await podman_mounts.create_volumes(self.engine, host["Mounts"])
        # Docker refuses to fill a read-only mount
        elif fills := take_fills(host, only_read_only=True):
            await self._fill(image_id, fills)

    async def _fill(self, image_id: str, mounts: list[dict[str, Any]]) -> None:
        """The engine copies an image's files when it creates a container. This one never starts."""
        body = {"Image": image_id, "Cmd": ["-"], "HostConfig": {"Mounts": mounts, "NetworkMode": "none"}}

        def create_and_remove(client: Any) -> None:
            client.remove_container(client.create_container_from_config(body)["Id"], v=True)

        await self.engine.call(create_and_remove)

    async def _inherit_volumes(self, paused_id: str, host: dict[str, Any]) -> None:
        """Keep what the paused container has in its image's VOLUMEs. The new container's own mounts take precedence."""
        try:
            paused = await self.engine.inspect(paused_id)
        except EngineError as error:
            if error.status != 404:
                raise
            return
        own = mount_targets(host["Mounts"], host.get("Binds") or [])
        if any(each["Type"] == "volume" and each["Destination"] not in own for each in paused["Mounts"]):
            host["VolumesFrom"] = [paused_id]

    async def _keep_anonymous(self, name: str, task: TaskConfig, body: dict[str, Any]) -> None:
        image = await self.engine.call(lambda client: client.inspect_image(body["Image"]))
        declared = (image.get("Config") or {}).get("Volumes") or ()
        try:
            await asyncio.to_thread(
                keep_anonymous, task, body["HostConfig"], declared, partial(self.pins.hold, name)
            )
        except OSError as error:
            raise DriverError(
                f"the anonymous volumes cannot be prepared: {error}", recoverable=True
            ) from error

    def _body(
        self, name: str, task: TaskConfig, config: DockerConfig, image_id: str, info: dict[str, Any]
    ) -> dict[str, Any]:
        """The create request. `info`: the engine's description of itself. Blocking."""
        log_drivers = (info.get("Plugins") or {}).get("Log") or ()
        try:
            check_places(Path(task.task_dir))
            self.pins.release(name)
            body = create_body(
                task,
                config,
                self.settings,
                image=image_id,
                node_id=self.node_id,
                node_name=self.node_name,
                cpu_count=os.cpu_count() or 1,
                best_log=BEST_LOG if BEST_LOG in log_drivers else USUAL_LOG,
                hold=partial(self.pins.hold, name),
            )
        except OSError as error:
            raise DriverError(
                f"the task's directories cannot be mounted: {error}", recoverable=True
            ) from error
        if parent := self.parent.enter(info):
            body["HostConfig"]["CgroupParent"] = parent
        return body

    async def _make(self, name: str, task: TaskConfig, config: DockerConfig, body: dict[str, Any]) -> str:
        attempts = config.container_exists_attempts or self.settings.container_exists_attempts
        for attempt, pause_s in enumerate(pauses(), 1):
            try:
                made = await self._change(
                    name, lambda client: client.create_container_from_config(body, name)
                )
                break
            except EngineError as error:
                # an interrupted start may be finishing in the engine at this very moment
                if error.status != 409 or attempt >= attempts:
                    raise start_error(error, config.image) from error
                await asyncio.sleep(pause_s)
                found = await self.left_over(name, task.id)
                if found is not None:
                    return str(found["Id"])
        container_id = str(made["Id"])
        try:
            if task.id in self.before_start:
                await self.before_start[task.id](container_id)
            await self._change(name, lambda client: client.start(container_id))
        except DriverError as error:
            await self._clean_up(name, container_id)
            raise start_error(error, config.image) from error
        return container_id

    async def _clean_up(self, name: str, container_id: str) -> None:
        """Remove a container that could not be started; if that fails too, the periodic search finds it."""
        try:
            await self.remove(name, container_id)
        except DriverError as error:
            self.logger.warning("cannot remove container %s after a failed start: %s", container_id, error)

    async def owned_id(self, name: str, task_id: str) -> str:
        """The id of an untracked container of this task; empty when there is none."""
        await self._settled(name)
        try:
            found = await self.engine.inspect(name)
        except EngineError as error:
            if error.status == 404:
                return ""
            raise
        labels = (found.get("Config") or {}).get("Labels") or {}
        return str(found["Id"]) if labels.get(LABEL_TASK) == task_id else ""

    async def let_go(self, name: str) -> None:
        """Release what is held for a container. If that fails now, `tidy` finds it later."""
        try:
            await asyncio.to_thread(self.pins.release, name)
        except OSError as error:
            self.logger.warning("a mount for container %s cannot be unmounted yet: %s", name, error)

    async def tidy(self) -> None:
        """Release what is held for containers that no longer exist. Raises: DriverError."""
        for name in await asyncio.to_thread(self.pins.names):
            try:
                await self.engine.inspect(name)
            except EngineError as error:
                if error.status != 404:
                    raise
                if name not in self._making:
                    await self.let_go(name)

    async def remove(self, name: str, container_id: str) -> None:
        """Kill and remove the container. If a removal is in progress already, wait for it."""
        await self._remove(name, container_id)
        await self.let_go(name)

    async def _remove(self, name: str, container_id: str) -> None:
        async with asyncio.timeout(REMOVE_TIMEOUT_S):
            for pause_s in pauses():
                try:
                    await self._change(
                        name, lambda client: client.remove_container(container_id, force=True, v=True)
                    )
                    return
                except EngineError as error:
                    if error.status == 404:
                        return
                    if error.status != 409:
                        raise
                await asyncio.sleep(pause_s)
