"""CSI volumes that a group asks for: which nodes can use them, and whether a claim is free. Pure.

Theory: these checks concern only new placements. An allocation that runs has its volume already, so an unhealthy plugin
must not make its node infeasible: that would replace the allocation at the next update, or stop that of a system job.
"""

from collections import Counter
from collections.abc import Collection, Iterable

import numpy as np

from daemon.fleet.columns import Mask
from daemon.fleet.fleet import Fleet
from daemon.model.alloc import Allocation
from daemon.model.job import TaskGroup, VolumeRequest
from daemon.model.storage.csi import (
    CSIClaim,
    CSIView,
    CSIVolume,
    can_share,
    conflicts,
    mode_for,
    reaches,
    requests_of,
)
from daemon.model.storage.volume import READY
from daemon.scheduler.fit.feasible import Check


class CSIVolumes:
    """The CSI volumes of one job, as one plan uses them. The subject of each check is its remedy."""

    def __init__(self, view: CSIView, fleet: Fleet, ended: Collection[str]) -> None:
        """`ended`: the allocations that the plan stops in any case."""
        self.volumes = {id_: each.volume for id_, each in view.volumes.items()}
        self._plugins = view.plugins
        self._fleet = fleet
        self._ended = ended
        self._holders = {id_: list(each.holders) for id_, each in view.volumes.items()}
        self._nodes = {id_: set(each.nodes) for id_, each in view.volumes.items()}
        #: (plugin, node) -> the attachments that the plan adds.
        self._added: Counter[tuple[str, str]] = Counter()
        self._reach: dict[str, list[Check]] = {}

    def _used(self, group: TaskGroup, index: int) -> list[tuple[CSIVolume, CSIClaim]]:
        requests = requests_of(group, index).items()
        return [(volume, _claim(each, volume)) for id_, each in requests if (volume := self.volumes.get(id_))]

    def checks(self, group: TaskGroup, index: int, replaced: Collection[str]) -> list[Check]:
        """The checks for the allocation with this number, which takes over the claims of `replaced`."""
        found, used = [], self._used(group, index)
        for volume, claim in used:
            what = f'CSI volume "{volume.id}"'
            look = f"see `encamp volume status {volume.id}`"
            if volume.state != READY:
                found.append(Check("csi", f"{what} is {volume.state}", self._rows(()), look))
                continue
            if not claim.access_mode:
                remedy = f"request {what} in one of its access modes: {', '.join(volume.access_modes)}"
                found.append(Check("csi", f"{what} does not offer the access mode", self._rows(()), remedy))
                continue
            found += self._reachable(volume)
            found += self._room(volume, [each.id for each, _ in used if each.plugin_id == volume.plugin_id])
            found += self._free(volume, claim, replaced)
        return found

    def _reachable(self, volume: CSIVolume) -> list[Check]:
        if volume.id not in self._reach:
            nodes, plugin = self._plugins[volume.plugin_id], f'CSI plugin "{volume.plugin_id}"'
            sick = self._rows(id_ for id_, each in nodes.items() if not each.healthy)
            far = self._rows(
                id_ for id_, each in nodes.items() if not reaches(each.topology, volume.topologies)
            )
            places = " or ".join(",".join(map("=".join, each.items())) for each in volume.topologies)
            self._reach[volume.id] = [
                Check(
                    "csi", f"{plugin} is not running", self._rows(nodes), f'run {plugin} with type = "node"'
                ),
                Check(
                    "csi", f"{plugin} is unhealthy", ~sick, f"see `encamp plugin status {volume.plugin_id}`"
                ),
                Check(
                    "csi",
                    f'outside the topology of CSI volume "{volume.id}"',
                    ~far | sick,
                    f"run {plugin} on a node with {places}",
                ),
            ]
        return self._reach[volume.id]

    def _room(self, volume: CSIVolume, needed: list[str]) -> list[Check]:
        """`needed`: the volumes of the same plugin that the allocation uses."""
        full = [
            id_
            for id_, each in self._plugins[volume.plugin_id].items()
            if each.room is not None
            and each.room - self._added[volume.plugin_id, id_]
            < sum(id_ not in self._nodes[one] for one in needed)
        ]
        if not full or volume.id != needed[0]:
            return []
        reason = f'CSI plugin "{volume.plugin_id}" has reached its limit of volumes'
        return [
            Check("csi", reason, ~self._rows(full), "add a node, or stop an allocation that has a volume")
        ]

    def _free(self, volume: CSIVolume, claim: CSIClaim, replaced: Collection[str]) -> list[Check]:
        holders = [
            (node_id, other)
            for node_id, other in self._holders[volume.id]
            if other.alloc_id not in replaced and other.alloc_id not in self._ended
        ]
        if other := next((other for _, other in holders if conflicts(claim, other)), None):
            who = f"allocation {other.alloc_id[:8]} ({other.name})"
            reason = f'CSI volume "{volume.id}" is claimed by {who} as {other.access_mode}'
            remedy = f"stop {who}, or give each allocation its own volume with per_alloc"
            return [Check("csi", reason, self._rows(()), remedy)]
        unshared = self._rows(id_ for id_, other in holders if not can_share(other.access_mode, claim))
        reason = f'CSI volume "{volume.id}" is mounted there in another access mode'
        return [Check("csi", reason, ~unshared, "use one access_mode in all jobs")] if unshared.any() else []

    def of_system_job(self, group: TaskGroup, allocs: Iterable[Allocation]) -> list[Check]:
        """The checks for all nodes at once. A node that runs the group already passes them."""
        running = {
            each.id: each.node_id for each in allocs if each.task_group == group.name and not each.terminal
        }
        kept = self._rows(running.values())
        return [
            Check("csi", each.reason, each.mask | kept, each.subject) for each in self.checks(group, 0, ())
        ]

    def took(self, group: TaskGroup, alloc: Allocation) -> None:
        """Note that the plan has placed the allocation."""
        for volume, claim in self._used(group, alloc.index):
            others = [
                each for each in self._holders[volume.id] if each[1].alloc_id != alloc.previous_allocation
            ]
            own = CSIClaim(
                alloc_id=alloc.id, name=alloc.name, access_mode=claim.access_mode, read_only=claim.read_only
            )
            self._holders[volume.id] = [*others, (alloc.node_id, own)]
            self._added[volume.plugin_id, alloc.node_id] += alloc.node_id not in self._nodes[volume.id]
            self._nodes[volume.id].add(alloc.node_id)

    def _rows(self, node_ids: Iterable[str]) -> Mask:
        mask, row_of = np.zeros(self._fleet.length, dtype=np.bool_), self._fleet.row_of
        mask[[row_of[each] for each in node_ids if each in row_of]] = True
        return mask


def _claim(request: VolumeRequest, volume: CSIVolume) -> CSIClaim:
    return CSIClaim(alloc_id="", access_mode=mode_for(request, volume), read_only=request.read_only)
