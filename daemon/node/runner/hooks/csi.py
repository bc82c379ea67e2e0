"""Task hooks for CSI: one makes a task a plugin, and one waits for the volumes of its group."""

import asyncio
import hashlib
import posixpath
from functools import cached_property, partial

from msgspec.structs import replace

from daemon.model.base import NS_PER_S
from daemon.model.job import CSIPluginConfig
from daemon.model.node import CSIPluginInfo
from daemon.model.storage.csi import plugin_directory
from daemon.model.tasks import EventType
from daemon.node.csi.plugin import Plugin
from daemon.node.runner import inputs as i
from daemon.node.runner.hooks.base import HookError, Running, TaskHook
from daemon.node.runner.taskconfig import Start
from plugins.driver import Capabilities, Mount

#: between two probes of a plugin that has just started, of one that is unhealthy, and of one that is healthy.
_FIRST_S, _UNHEALTHY_S, _HEALTHY_S = 0.1, 5.0, 30.0
_SOCKET_PATH_MAX = 107


class CSIVolumeHook(TaskHook):
    """Waits until the allocation's CSI volumes are mounted. They are unmounted when the allocation has ended."""

    async def prestart(self, start: Start) -> None:
        """Note where each volume is mounted. Raises: DriverError."""
        alloc = self.context.placed().alloc
        for id_ in alloc.allocated_resources.shared.csi_volumes:
            mounter = self.context.deps.csi.mounter((alloc.namespace, id_))
            start.csi_volumes[id_] = await mounter.mount(alloc.id, partial(self._waits, id_))

    def _waits(self, volume_id: str, what: str) -> None:
        self.context.note(f'CSI volume "{volume_id}" waits for {what}', EventType.CSI)


class CSIPluginHook(TaskHook):
    """Gives a plugin its directories, and probes it while it runs."""

    @property
    def _config(self) -> CSIPluginConfig:
        config = self.context.task.csi_plugin_config
        assert config is not None
        return config

    @cached_property
    def _socket_dir(self) -> str:
        """The directory of the plugin's socket. It is short, because the path of a socket is limited."""
        name = f"{self.context.placed().alloc.id}/{self.context.name}"
        return f"sockets/{hashlib.sha256(name.encode()).hexdigest()[:16]}"

    def _mounts_dir_in_task(self, capabilities: Capabilities) -> str:
        """Where the task sees its directory for mounts."""
        if capabilities.fs_isolation == "none":
            return str(self.context.deps.csi.host.root / plugin_directory(self._config.id, self._config.type))
        return _absolute(self._config.stage_publish_base_dir)

    async def prestart(self, start: Start) -> None:
        """Create and mount the plugin's directories, and tell it where to listen. Raises: HookError, OSError."""
        context = self.context
        config = self._config
        host = context.deps.csi.host
        driver = context.task.driver
        is_isolated = start.capabilities.fs_isolation != "none"
        privileged = f"driver.{driver}.privileged.enabled"
        if is_isolated and context.deps.view().facts.attributes.get(privileged) != "true":
            raise HookError(
                f"a CSI plugin can mount on its node, and so needs allow_privileged = true in the agent's plugin "
                f'"{driver}" block',
                recoverable=False,
            )
        base = plugin_directory(config.id, config.type)
        inside = _absolute(config.mount_dir)
        await asyncio.to_thread(host.prepare_plugin, self._socket_dir, base, is_isolated=is_isolated)
        shared = partial(Mount, propagation="bidirectional")
        start.mounts.append(shared(host_path=str(host.root / self._socket_dir), task_path=inside))
        if is_isolated:
            start.mounts.append(
                shared(
                    host_path=str(host.root / base), task_path=self._mounts_dir_in_task(start.capabilities)
                )
            )
            start.mounts.append(Mount(host_path="/dev", task_path="/dev"))
            socket = f"{inside}/csi.sock"
        else:
            socket = f"{host.root / self._socket_dir}/csi.sock"
            if len(socket.encode()) > _SOCKET_PATH_MAX:
                # a shorter path to the same socket, through the link in the task's working directory
                socket = f"/proc/self/cwd{inside}/csi.sock"
        if "CSI_ENDPOINT" not in context.task.env:
            start.env["CSI_ENDPOINT"] = f"unix://{socket}"

    async def poststart(self, running: Running) -> None:
        """Probe the plugin, and restart it as failed if it does not become ready in time."""
        context = self.context
        config = self._config
        csi = context.deps.csi
        info = CSIPluginInfo(plugin_id=config.id, type=config.type, alloc_id=context.placed().alloc.id)
        plugin = Plugin(
            csi.host, info, self._socket_dir, self._mounts_dir_in_task(running.driver.capabilities)
        )
        now_s = asyncio.get_running_loop().time
        timeout_s = config.health_timeout_ns / NS_PER_S
        began_s = now_s()
        was_ready = False
        try:
            while True:
                info = await plugin.probe()
                was_ready = was_ready or info.healthy
                age_s = now_s() - began_s
                # a starting plugin gets a few seconds before it is reported as unhealthy
                is_starting = not was_ready and age_s < _UNHEALTHY_S
                if not was_ready and age_s >= timeout_s:
                    why = f'the CSI plugin "{config.id}" is not ready after {timeout_s:g} s: {info.health_description}'
                    context.post(i.CheckFailed(task=context.name, reason=context.redact(why)))
                elif info != plugin.info and not is_starting:
                    plugin.info = replace(info, health_description=context.redact(info.health_description))
                    csi.set_plugin(running.task_id, plugin)
                    state = "healthy" if info.healthy else f"unhealthy: {info.health_description}"
                    context.note(f'The CSI plugin "{config.id}" is {state}', EventType.CSI)
                await asyncio.sleep(_HEALTHY_S if info.healthy else min(_FIRST_S + age_s / 2, _UNHEALTHY_S))
        finally:
            csi.set_plugin(running.task_id, None)

    async def stop(self) -> None:
        """Remove the directory of the socket. What the plugin has mounted stays, for its successor to unmount."""
        await asyncio.to_thread(self.context.deps.csi.host.remove_plugin, self._socket_dir)


def _absolute(path: str) -> str:
    return posixpath.normpath(f"/{path.lstrip('/')}")
