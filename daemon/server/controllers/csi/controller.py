"""The controller of CSI volumes: stores what `rules.py` derives, and every other change of their records.

Theory: the leader makes no call itself. It assigns a call in the records; the node with the plugin's controller sees
the assignment, makes the call and reports its result. So a call survives a change of leader, and a plugin that hangs
holds up only its own volumes.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache, partial

from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import Trigger
from daemon.model.errors import Conflict, NotFound
from daemon.model.monitoring.fault import Subject
from daemon.model.node import Node
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.storage.csi import CSIVolume, VolumeKey, VolumeRecords, requests_of
from daemon.model.storage.volume import READY
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.csi import rules
from daemon.server.controllers.subscriptions import Changed, Subscription, on_allocs, on_keys, on_nodes
from daemon.state.commands.csi import CSIUpdate

Change = Callable[[VolumeRecords], VolumeRecords | None]


class CSIController(Controller):
    """Releases and grants claims, and assigns the calls of controllers."""

    work = "CSI volumes"
    log = logging.getLogger("encamp.csi")
    failure = "updating a CSI volume failed and will be retried"

    def __init__(self, context: ServerContext) -> None:
        super().__init__(context)
        self._due: set[VolumeKey] = set()
        #: volume that waits -> when a timer allows its next step; None if only a change of the state can.
        self._waiting: dict[VolumeKey, int | None] = {}
        #: two changes that are derived from the same records would conflict.
        self._writing = asyncio.Lock()

    def reset(self) -> None:
        """Look at every volume."""
        self._due = {each.key for each in self._context.state.volumes.csi.all()}
        self._waiting = {}

    def subscriptions(self) -> list[Subscription]:
        return [
            on_keys(self._context.state.table("csi_volumes"), self._observe_volumes),
            on_allocs(self._observe_allocs),
            on_nodes(self._observe_nodes),
        ]

    def _observe_volumes(self, keys: Sequence[str]) -> None:
        """Note the volumes whose records have changed."""
        if not self._context.state.volumes.csi:
            return
        for key in keys:
            namespace, _, id_ = key.partition("/")
            self._due.add((namespace, id_))
        if self._due:
            self.wake()

    def _observe_allocs(self, allocs: Changed[Allocation]) -> None:
        """Note the volumes of the allocations that have ended."""
        if not self._context.state.volumes.csi:
            return
        for before, after in allocs:
            if before is not None and (after is None or after.client_terminal):
                ids = before.allocated_resources.shared.csi_volumes
                self._due.update((before.namespace, id_) for id_ in ids)
        if self._due:
            self.wake()

    def _observe_nodes(self, nodes: Changed[Node]) -> None:
        """Note the volumes that are attached to these nodes, or may be waiting for their plugins."""
        csi = self._context.state.volumes.csi
        if not csi:
            return
        for before, after in nodes:
            for node in (before, after):
                if node is None:
                    continue
                self._due.update(attachment.key for attachment in csi.attachments_on(node.id))
                if node.csi_plugins or csi.calls_of(node.id):
                    self._due.update(self._waiting)
        if self._due:
            self.wake()

    async def reconcile(self) -> float | None:
        """Take the next step of the volumes that are due."""
        state = self._context.state
        now_ns = self._context.clock.now_ns
        self._due.update(
            key for key, at_ns in self._waiting.items() if at_ns is not None and at_ns <= now_ns()
        )
        for key in sorted(self._due):
            self._due.discard(key)
            self._waiting.pop(key, None)
            try:
                if not await self._attempt_for(Subject("CSI volume", *key), self._take_step, key):
                    self._due.add(key)
            except BaseException:
                self._due.add(key)
                raise
        times = [at_ns for at_ns in self._waiting.values() if at_ns is not None]
        if not times or not state.volumes.csi:
            return None
        return max(0.001, (min(times) - now_ns()) / NS_PER_S)

    async def _take_step(self, key: VolumeKey) -> None:
        # another log entry may have changed the volume, and so has marked it as due again
        with suppress(NotFound, Conflict):
            await self.change(key, self._advance, if_changed=True)

    def _advance(self, records: VolumeRecords) -> VolumeRecords:
        state = self._context.state
        now_ns = self._context.clock.now_ns()
        controllers = cache(partial(self._controllers, records.volume.plugin_id))
        after = rules.advance(state, records, controllers, now_ns)
        if not rules.is_settled(after):
            self._waiting[records.volume.key] = rules.next_due_ns(state, after, now_ns)
        return after

    def _controllers(self, plugin_id: str) -> list[str]:
        instances = self._context.state.volumes.csi.instances(plugin_id)
        return [node.id for node, info in instances if info.is_controller and info.healthy]

    async def change(
        self, key: VolumeKey, change: Change, *, new: CSIVolume | None = None, if_changed: bool = False
    ) -> int:
        """Store what `change` makes of a volume's records, or `new` if there are none. Returns the index.

        A user's write is stored even if it changes nothing, so that a late copy of it is recognised.
        Raises: NotFound; Conflict, when a plan has claimed the volume meanwhile; what `change` raises.
        """
        context = self._context
        async with self._writing:
            before = context.state.volumes.csi.records(key)
            if before is not None:
                after = change(before)
            elif new is not None:
                before = after = VolumeRecords(new, {})
            else:
                raise NotFound(f"volume not found: {key[1]!r}; `encamp volume status` lists the volumes")
            if if_changed and after == before:
                return context.state.index
            return (await context.propose(self._command(before, after))).index

    def _command(self, before: VolumeRecords, after: VolumeRecords | None) -> CSIUpdate:
        """The command that stores the difference between the records; without `after`, it removes the volume."""
        old = before.attachments
        now_ns = self._context.clock.now_ns()
        if after is None:
            return CSIUpdate(time_ns=now_ns, volume=before.volume, is_removed=True, makes_room=True)
        volume = after.volume
        rows = after.attachments
        is_new = not volume.modify_index
        has_changed = (volume.state, volume.access_modes) != (before.volume.state, before.volume.access_modes)
        has_fewer_users = len(rows) < len(old) or _live_claims(after) < _live_claims(before)
        makes_room = volume.state == READY and (is_new or has_changed or has_fewer_users)
        return CSIUpdate(
            time_ns=now_ns,
            volume=volume,
            sets_secret=is_new or volume.secret != before.volume.secret,
            attachments=tuple(row for node_id, row in rows.items() if row != old.get(node_id)),
            detached=tuple(node_id for node_id in old if node_id not in rows),
            call=after.call,
            makes_room=makes_room,
            evaluations=self._for_system_jobs(volume) if makes_room else (),
        )

    def _for_system_jobs(self, volume: CSIVolume) -> tuple[Evaluation, ...]:
        """Evaluations of the system jobs that request the volume. Other jobs wait with a blocked evaluation."""
        return tuple(
            self._context.evaluation(job, Trigger.QUEUED_ALLOCS)
            for job in self._context.state.system_jobs()
            if not job.stop
            and job.namespace == volume.namespace
            and any(volume.id in requests_of(group, 0) for group in job.task_groups)
        )


def _live_claims(records: VolumeRecords) -> int:
    return sum(not claim.is_over for row in records.attachments.values() for claim in row.claims)
