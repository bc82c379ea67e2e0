"""The CSI plugins and volumes of a node, and the controller calls that the leader has assigned to it.

Theory: each volume and each call has an asyncio task of its own, so a plugin that hangs holds up only its own volumes.
A node without CSI has none of these tasks, and does not load the modules that talk to plugins.
"""

import asyncio
import logging
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import cached_property, partial
from typing import Any
from weakref import WeakValueDictionary

from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.api.csi import NODE_CSI_REPORT, NODE_CSI_VOLUME, NodeCSIReport, NodeCSIRequest, NodeCSIResponse
from daemon.model.errors import EncampError
from daemon.model.node import Node
from daemon.model.storage.csi import (
    CALL_LEASE_S,
    CallResult,
    ControllerCall,
    CSIAttachment,
    NodeMounts,
    VolumeKey,
)
from daemon.node.identity import Identity
from daemon.node.machine import Machine
from daemon.node.ports import ServerPort
from daemon.rpc.timeouts import NODE_REPORT_CALL_S
from plugins.loops import keep_running
lazy from daemon.node.csi.host import CSIHost
lazy from daemon.node.csi.mounter import Mounter
lazy from daemon.node.csi.plugin import Plugin

log = logging.getLogger("encamp.csi")

_RETRY_S = 1.0


class CSIManager:
    """Owned by the node agent."""

    def __init__(
        self,
        identity: Identity,
        server: ServerPort,
        machine: Machine,
        lives: Callable[[str], bool],
        on_change: Callable[[], None],
    ) -> None:
        """`lives`: whether an allocation is on this node and has not ended. `on_change`: of the node's record."""
        self.lives = lives
        self.store = machine.store
        self._identity = identity
        self._server = server
        self._machine = machine
        self._on_change = on_change
        self._plugins: dict[str, Plugin] = {}
        self._mounters: dict[VolumeKey, Mounter] = {}
        self._calls: Collection[ControllerCall] = ()
        self._calls_changed = Signal()
        self._locks: WeakValueDictionary[VolumeKey, asyncio.Lock] = WeakValueDictionary()
        self._scope = Scope("csi")

    @cached_property
    def host(self) -> CSIHost:
        """The machine's directories and sockets."""
        return self._machine.csi_host()

    # plugins

    def set_plugin(self, name: str, plugin: Plugin | None) -> None:
        """Note that the task with this name runs a plugin, that its state has changed, or that it has ended."""
        self._plugins.pop(name, None)
        if plugin is not None:
            self._plugins[name] = plugin
        self._on_change()
        self.wake()

    def healthy(self, plugin_id: str, *, controller: bool) -> Plugin | None:
        """The node plugin, or the controller, that became healthy last."""
        for plugin in reversed(self._plugins.values()):
            info = plugin.info
            if (
                info.plugin_id == plugin_id
                and info.healthy
                and (info.is_controller if controller else info.is_node)
            ):
                return plugin
        return None

    def advertise(self, node: Node) -> Node:
        """The node's record, with its plugins."""
        if not self._plugins:
            return node
        return replace(node, csi_plugins=tuple(self._plugins[name].info for name in sorted(self._plugins)))

    # volumes

    def restore(self, records: Collection[NodeMounts]) -> None:
        """Take over what an earlier agent has mounted. The allocations must be restored already."""
        for record in records:
            self.mounter((record.namespace, record.volume_id), record)

    def mounter(self, key: VolumeKey, record: NodeMounts | None = None) -> Mounter:
        """The mounter of a volume. A new one ends at once, unless it is given something to do."""
        if key not in self._mounters:
            self._mounters[key] = Mounter(self, key, record)
            self._scope.spawn(self._follow(key), key[1])
        return self._mounters[key]

    async def _follow(self, key: VolumeKey) -> None:
        try:
            await keep_running("CSI volume", self._mounters[key].run, of=key[1])
        finally:
            del self._mounters[key]

    def heard(self, attachments: Collection[CSIAttachment], calls: Collection[ControllerCall]) -> None:
        """Receive the complete list of the attachments and calls of the node."""
        listed = {each.key: each for each in attachments}
        for key in {**self._mounters, **listed}:
            mounter = self.mounter(key)
            if mounter.attachment != listed.get(key):
                mounter.attachment = listed.get(key)
                mounter.wake()
        for call in (each for each in calls if each not in self._calls):
            self._scope.keep("CSI call", partial(self._serve, call), f"{call.action} {call.volume_id}")
        self._calls = calls
        self._calls_changed.notify()

    def wake(self) -> None:
        """An allocation has ended, or a plugin has changed."""
        for mounter in self._mounters.values():
            mounter.wake()

    async def unmounted(self, timeout_s: float) -> None:
        """Wait until no volume is mounted, or until the time is up."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                for mounter in list(self._mounters.values()):
                    await mounter.unmounted()

    def lock(self, key: VolumeKey) -> asyncio.Lock:
        """Plugins expect one call at a time for each volume."""
        return self._locks.setdefault(key, asyncio.Lock())

    # controller calls

    async def _serve(self, call: ControllerCall) -> None:
        result = None
        while call in self._calls:
            seen = self._calls_changed.value
            result = result or await self._make(call)
            if result is not None:
                await self.report(call.key, call=call, result=result)
            await self._calls_changed.wait_past(seen, _RETRY_S)

    async def _make(self, call: ControllerCall) -> CallResult | None:
        """None: the leader has not confirmed in time that the call is still this node's."""
        now_s = asyncio.get_running_loop().time
        async with self.lock(call.key):
            asked_s = now_s()
            try:
                found = await self.fetch(call.key)
            except EncampError as error:
                log.debug("CSI volume %s cannot be read: %s", call.volume_id, error)
                return None
            if found.call != call or now_s() - asked_s > CALL_LEASE_S:
                return None
            plugin = self.healthy(call.plugin_id, controller=True)
            if plugin is None:
                return CallResult(
                    code="UNAVAILABLE", message="the controller is not running, or is unhealthy"
                )
            return await plugin.control(call.action, found)

    # the servers

    def _about(self, key: VolumeKey) -> dict[str, Any]:
        own = self._identity
        return {"node_id": own.node_id, "secret_id": own.secret_id, "namespace": key[0], "id": key[1]}

    async def fetch(self, key: VolumeKey) -> NodeCSIResponse:
        """The volume with its secrets, from the leader. Raises: EncampError."""
        return await self._server.call(
            NODE_CSI_VOLUME, NodeCSIRequest(**self._about(key)), timeout_s=CALL_LEASE_S
        )

    async def report(self, key: VolumeKey, **fields: Any) -> None:
        """Send a report once. Its sender repeats it until the records show it."""
        try:
            request = NodeCSIReport(**self._about(key), **fields)
            await self._server.call(NODE_CSI_REPORT, request, timeout_s=NODE_REPORT_CALL_S)
        except EncampError as error:
            log.debug("CSI volume %s is reported again: %s", key[1], error)

    async def close(self) -> None:
        """End what is in progress; the next agent repeats it. Idempotent."""
        await self._scope.close()
