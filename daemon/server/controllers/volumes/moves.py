"""Plans moves and restores: which volumes go together, and which node can take them with their jobs. Pure."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass

import numpy as np
from msgspec.structs import replace

from daemon.api.volume_data import VolumeRestoreRequest
from daemon.fleet.deltas import amounts
from daemon.fleet.fleet import Fleet
from daemon.fleet.view import eval_input
from daemon.jobspec.rules.limits import pool_refusal
from daemon.model.enums import Trigger
from daemon.model.errors import Conflict
from daemon.model.job import Job, TaskGroup
from daemon.model.node import Node
from daemon.model.runs.job_kinds import is_system
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.quota import charge_of
from daemon.model.storage.backup import RESTIC_ATTRIBUTE
from daemon.model.storage.volume import (
    DELETING,
    MKDIR,
    MOVE,
    PENDING,
    READY,
    RESTORE,
    Adoption,
    DynamicVolume,
    ReservedRoom,
    Step,
    VolumeKind,
    VolumeOperation,
    bindings_in_force,
)
from daemon.scheduler.ids import Ids
from daemon.server.controllers.volumes.databases import require_movable, require_restorable, with_whole_log
from daemon.server.controllers.volumes.placement import (
    VolumesByNode,
    is_remote,
    lacks_identity,
    out_of_reach,
    why_not,
)
from daemon.state.state import State
lazy from daemon.scheduler.explain.nearest import Shortfall
lazy from daemon.scheduler.place import Placer
lazy from daemon.scheduler.usage import group_usage

NO_RESTIC = "restic is not installed there; install it, and restart the agent"


@dataclass
class Slot:
    """An allocation index that runs on a node or has data there, and the names of its dynamic volumes by label."""

    job: Job
    group: TaskGroup
    index: int
    volumes: dict[str, str]
    has_host_paths: bool
    written: set[str]


def _slots(state: State, namespace: str, node_id: str) -> Iterator[Slot]:
    """The slots of a namespace on a node: those of its live allocations, and those of its bindings."""
    slot_keys = {
        (alloc.job_id, alloc.task_group, alloc.index)
        for alloc in state.allocs_by_node(node_id)
        if alloc.namespace == namespace and not alloc.terminal
    }
    for row in state.table("bindings").values():
        if row.namespace == namespace:
            on_node = (binding for binding in row.bindings if binding.node_id == node_id)
            slot_keys.update((row.job_id, binding.group, binding.index) for binding in on_node)
    for job_id, group_name, index in sorted(slot_keys):
        job = state.job(namespace, job_id)
        # a run never moves
        if job is not None and job.run is None and (group := job.group(group_name)) is not None:
            yield _slot(state, job, group, index, node_id)


def _slot(state: State, job: Job, group: TaskGroup, index: int, node_id: str) -> Slot:
    requested = list(state.volumes.asked_for(job, group, node_id, index))
    bindings = bindings_in_force(job, group, state.volumes.bindings(*job.key))
    # a binding without a volume name stands for data in host paths
    to_host_paths = (binding for binding in bindings if not binding.volume)
    # no label of a volume block begins with a slash
    by_path = {volume.host_path: volume.name for volume in state.volumes.written_by_path(job, group, node_id)}
    return Slot(
        job=job,
        group=group,
        index=index,
        volumes={request.name: volume.name for request, volume in requested} | by_path,
        has_host_paths=any(
            binding.index == index and binding.node_id == node_id for binding in to_host_paths
        ),
        written={volume.name for request, volume in requested if not request.read_only}.union(
            by_path.values()
        ),
    )


def together(state: State, volume: DynamicVolume) -> tuple[list[DynamicVolume], list[Slot]]:
    """The volumes and allocations that must be on one node with this volume, which comes first."""
    slots = [each for each in _slots(state, volume.namespace, volume.node_id) if not is_system(each.job)]
    return _linked(state, volume, slots, lambda slot: set(slot.volumes.values()))


def backed_up_together(state: State, volume: DynamicVolume) -> list[DynamicVolume]:
    """This volume first, and those with a `backup` block that the same allocations or colocated jobs write."""

    def with_backups(slot: Slot) -> set[str]:
        records = (state.volumes.get(volume.namespace, name, volume.node_id) for name in slot.written)
        return {each.name for each in records if each is not None and each.backup is not None}

    linked, _ = _linked(state, volume, list(_slots(state, volume.namespace, volume.node_id)), with_backups)
    return [each for each in linked if each is volume or each.backup is not None]


def _of_purged_jobs(state: State, volume: DynamicVolume) -> set[str]:
    """The names of the volumes that purged jobs have written together with this one. Bindings outlive their job."""
    names: set[str] = set()
    for row in state.table("bindings").values():
        if row.namespace == volume.namespace and state.job(row.namespace, row.job_id) is None:
            places = {(each.index, each.node_id) for each in row.bindings if each.is_to(volume)}
            names.update(each.volume for each in row.bindings if (each.index, each.node_id) in places)
    return names


def _linked(
    state: State, volume: DynamicVolume, candidates: list[Slot], names_of: Callable[[Slot], set[str]]
) -> tuple[list[DynamicVolume], list[Slot]]:
    """The volumes and slots that are connected with a volume, which comes first, by sharing or by `colocate`.

    `candidates`: the slots to consider. `names_of`: the volumes of a slot that count.
    """
    names = {volume.name}
    slots: list[Slot] = []
    while True:
        colocated = {slot.job.id for slot in slots if slot.job.colocate}
        reached = [slot for slot in candidates if slot.job.id in colocated or names & names_of(slot)]
        if not reached:
            break
        slots += reached
        candidates = [slot for slot in candidates if slot not in reached]
        for slot in reached:
            names |= names_of(slot)
    if not slots:
        used_by_others = {name for slot in candidates for name in names_of(slot)}
        names |= _of_purged_jobs(state, volume) - used_by_others
    volumes = [volume]
    for name in sorted(names - {volume.name}):
        other = state.volumes.get(volume.namespace, name, volume.node_id)
        if other is not None:
            volumes.append(other)
    return volumes, slots


def _wanted(slots: Sequence[Slot]) -> list[Slot]:
    """The slots that should have a running allocation."""
    return [slot for slot in slots if slot.index < slot.group.count and not slot.job.stop]


def _needs(slots: Sequence[Slot]) -> tuple[int, ...]:
    """The sum of each resource over the slots."""
    per_slot = [amounts(group_usage(slot.group)) for slot in slots]
    return tuple(sum(resource) for resource in zip(*per_slot, strict=True))


def require_idle(state: State, volume: DynamicVolume, *, needs_data: bool = True) -> None:
    """Raises Conflict, unless an operation can begin. `needs_data`: it reads the volume."""
    name = f'volume "{volume.name}"'
    if volume.step:
        raise Conflict(f"{name} {state.volumes.in_use(volume)}")
    if volume.copy_of or volume.state == DELETING or (needs_data and volume.status != READY):
        raise Conflict(f"{name} is {volume.status}; `encamp volume status {volume.id[:8]}` shows more")
    if needs_data and (why := out_of_reach(state, volume)):
        raise Conflict(f"{name} is unavailable: {why}")


@dataclass
class Planner:
    """Plans moves and restores. A plan is the records of a `VolumeOperationBegin`."""

    state: State
    fleet: Fleet
    new_id: Callable[[], str]
    now_ns: int

    def move(self, volume: DynamicVolume, node: Node | None = None) -> tuple[DynamicVolume, ...]:
        """Plan the move of a volume, and of those that go with it, to this node or the best one. Raises: Conflict."""
        volumes, slots = together(self.state, volume)
        for each in volumes:
            require_movable(self.state, each)
            require_idle(self.state, each)
            if not each.plugin_id:
                raise Conflict(
                    f'volume "{each.name}" is a registered directory, which cannot move; copy its data into a new '
                    "volume with `encamp volume export` and `import`"
                )
        if node is not None and node.id == volume.node_id:
            raise Conflict(f'volume "{volume.name}" is on node {node.name} already')
        _require_no_host_paths(slots)
        if why := self._over_quota(volumes):
            raise Conflict(f'volume "{volume.name}" cannot move: {why}')
        target = self._destination(volumes, slots, node, needs_restic=False)
        return self._records(
            volumes,
            target,
            VolumeOperation(id="", kind=MOVE, steps=(Step.COPY, Step.WAIT, Step.STOP, Step.SYNC)),
        )

    def restore(
        self,
        volumes: Sequence[DynamicVolume],
        node: Node | None,
        repositories: Mapping[str, str],
        request: VolumeRestoreRequest,
    ) -> tuple[DynamicVolume, ...]:
        """Plan the restore of volumes, with one pause and one switch. Raises: Conflict.

        Those of several nodes each stay on their own. `repositories`: their keys, by volume name.
        """
        by_node: defaultdict[str, list[DynamicVolume]] = defaultdict(list)
        for volume in volumes:
            by_node[volume.node_id].append(volume)
        records = [
            record
            for own in by_node.values()
            for record in self._restore_node(own, node, repositories, request)
        ]
        longest = max(
            (record.operation for record in records if record.operation), key=lambda each: len(each.steps)
        )
        return tuple(record.operating(id=longest.id, steps=longest.steps) for record in records)

    def _restore_node(
        self,
        volumes: Sequence[DynamicVolume],
        node: Node | None,
        repositories: Mapping[str, str],
        request: VolumeRestoreRequest,
    ) -> tuple[DynamicVolume, ...]:
        for each in volumes:
            require_idle(self.state, each, needs_data=False)
            require_restorable(self.state, each)
            _require_visible_restore(self.state, each, in_place=request.in_place, is_alone=len(volumes) == 1)
        away = out_of_reach(self.state, volumes[0])
        if away and not request.force:
            advice = "Power the old machine off first, or the job may go on writing to the old copy there"
            if self.state.volumes.writer.is_rehearsal:
                advice = "In this rehearsal, that does not affect the real cluster"
            raise Conflict(
                f'volume "{volumes[0].name}" was not restored: {away}, and may have newer data. -force restores it on '
                f"another node. {advice}"
            )
        node = self._restoring_node(volumes, node, is_away=bool(away), force=request.force)
        operation = VolumeOperation(
            id="",
            kind=RESTORE,
            steps=(Step.LIST, Step.RESTORE) if away else (Step.LIST, Step.RESTORE, Step.WAIT, Step.STOP),
            snapshot=request.snapshot,
            cluster=request.cluster,
            skips_space_check=request.skip_space_check,
            is_forced=bool(away),
        )
        in_place = {volume.name for volume in volumes if request.in_place and not volume.plugin_id}
        stays = node.id == volumes[0].node_id
        if in_place and stays:
            operation = replace(operation, steps=(*operation.steps, Step.SWAP))
        records = _near_their_paths(self._records(volumes, node, operation), in_place)
        if away and not request.snapshot:
            records = tuple(with_whole_log(self.state, record) for record in records)
        first_copy = records[1]  # each volume is followed by its copy
        return tuple(
            record.operating(performer=first_copy.id, repository=repositories[record.copy_of or record.name])
            for record in records
        )

    def can_run_on(self, volume: DynamicVolume, node: Node) -> bool:
        """Whether the jobs of a volume could start on another node, if that had their volumes."""
        _, slots = together(self.state, volume)
        with self._without_reserved(slots):
            return node.ready and not any(self._obstacle_finder(slots)(self.fleet.row_of[node.id]))

    def _restoring_node(
        self, volumes: Sequence[DynamicVolume], node: Node | None, *, is_away: bool, force: bool
    ) -> Node:
        """The node to restore on: that of the volumes, unless it is unreachable or another is chosen.

        `node`: the user's choice, if any. `is_away`: the node of the volumes is unreachable. Raises: Conflict.
        """
        first = volumes[0]
        linked, slots = together(self.state, first)
        new_home = self._new_home(first, slots) if force else None
        node = node or new_home
        stays_on_its_node = not is_away and (node is None or node.id == first.node_id)
        if stays_on_its_node:
            node = self.state.node(first.node_id)
            assert node is not None
            if RESTIC_ATTRIBUTE not in node.attributes:
                raise Conflict(f'volume "{first.name}" cannot be restored on node {node.name}: {NO_RESTIC}')
            return node
        is_moved_by_choice = not is_away and node != new_home
        if is_moved_by_choice:
            if left_behind := next((each for each in linked if each not in volumes), None):
                raise Conflict(
                    f'volume "{first.name}" must stay on one node with "{left_behind.name}"; restore it without '
                    "-node, and then use `encamp volume move`"
                )
            _require_no_host_paths(slots)
        return self._destination(volumes, slots, node, needs_restic=True)

    def room(self, records: Sequence[DynamicVolume]) -> ReservedRoom | None:
        """What an operation reserves on its destination."""
        operation = records[0].operation
        assert operation is not None
        if operation.source_node_id == operation.target_node_id:
            return None
        _, linked_slots = together(self.state, records[0])
        slots = _wanted(linked_slots)
        if not slots:
            return None
        ports = {
            port.value for slot in slots for network in slot.group.networks for port in network.reserved_ports
        }
        return ReservedRoom(
            operation_id=operation.id,
            node_id=operation.target_node_id,
            namespace=records[0].namespace,
            job_ids=tuple(sorted({slot.job.id for slot in slots})),
            amounts=_needs(slots),
            ports=tuple(sorted(ports)),
        )

    def why_not_now(self, records: Sequence[DynamicVolume]) -> str:
        """Why the jobs of an operation could no longer start on its destination; "" while they can."""
        volumes = [each for each in records if not each.copy_of]
        operation = volumes[0].operation
        assert operation is not None
        node = self.state.node(operation.target_node_id)
        if node is None or node.id == operation.source_node_id or not operation.pauses:
            return ""
        if not self.state.volumes.users(volumes, leaving=True):
            return ""
        linked, slots = together(self.state, volumes[0])
        if new := {each.name for each in linked} - {each.name for each in volumes}:
            return f'its job has begun to use the volume "{min(new)}" too; try again'
        with self._without_reserved(slots, operation.id):
            find_obstacles = self._obstacle_finder(slots)
            why = next(find_obstacles(self.fleet.row_of[node.id]), "")
        if why or not node.ready:
            return f"node {node.name} can no longer take it: {why or 'it takes no new work'}"
        return self._over_quota(volumes)

    def _without_reserved(
        self, slots: Sequence[Slot], operation_id: str = ""
    ) -> AbstractContextManager[None]:
        """A context in which the fleet lacks the room that other operations have reserved for other jobs."""
        single_instances = {slot.job.key for slot in slots if slot.group.count == 1}
        reserved = []
        for room in self.state.volumes.room_of_others():
            # an earlier restore of another volume may have reserved room for the same instances
            is_for_same = all((room.namespace, job_id) in single_instances for job_id in room.job_ids)
            if room.operation_id != operation_id and not is_for_same:
                reserved.append(room)
        return self.fleet.without(reserved)

    def _over_quota(self, volumes: Sequence[DynamicVolume]) -> str:
        """Why the quota would refuse the users' replacements, or "". It may have been lowered while they ran."""
        if (quota := self.state.scopes.quota_of(volumes[0].namespace)) is None:
            return ""
        exceeded = {name for name, limit in quota.limits.items() if quota.used.get(name, 0) > limit}
        for user in self.state.volumes.users(volumes, leaving=True):
            if exceeded & charge_of(user.allocated_resources).keys():
                return f'quota "{quota.name}" is exceeded, so job "{user.job_id}" could not start again; raise it'
        return ""

    def _new_home(self, volume: DynamicVolume, slots: Sequence[Slot]) -> Node | None:
        """The node to which other volumes of these allocations were restored, or are being restored."""
        node_ids = []
        for slot in slots:
            names = {used.name for used in self.state.volumes.of_job(slot.job)}
            for binding in self.state.volumes.bindings(*slot.job.key):
                is_of_slot = (binding.group, binding.index) == (slot.group.name, slot.index)
                if (is_of_slot or slot.job.colocate) and binding.volume in names:
                    node_ids.append(binding.node_id)
        linked, _ = together(self.state, volume)
        node_ids += [other.operation.target_node_id for other in linked if other.operation and other.step]
        elsewhere = [node_id for node_id in node_ids if node_id != volume.node_id]
        return self.state.node(elsewhere[0]) if elsewhere else None

    def _records(
        self, volumes: Sequence[DynamicVolume], node: Node, operation: VolumeOperation
    ) -> tuple[DynamicVolume, ...]:
        """The records of a new operation: each volume, followed by its empty copy on the node."""
        operation = replace(
            operation,
            id=self.new_id(),
            source_node_id=volumes[0].node_id,
            target_node_id=node.id,
            pauses=Step.STOP in operation.steps,
            modify_time_ns=self.now_ns,
        )
        records = []
        for volume in volumes:
            copy_id = self.new_id()
            copy = replace(
                _empty_copy_on(volume, node),
                id=copy_id,
                directory=copy_id,
                name=f"{volume.name}.incoming-{copy_id[:8]}",
                copy_of=volume.name,
            )
            if lacks_identity(replace(copy, backup=volume.backup)):
                copy = replace(copy, adoption=Adoption.ANY)
            records += [replace(each, operation=operation) for each in (volume, copy)]
        return tuple(records)

    def _destination(
        self,
        volumes: Sequence[DynamicVolume],
        slots: Sequence[Slot],
        wanted: Node | None,
        *,
        needs_restic: bool,
    ) -> Node:
        """The wanted node, or else the least crowded one that can take the volumes and their jobs. Raises: Conflict."""
        first = volumes[0]
        others = VolumesByNode(self.state)
        space = self.state.scopes.namespace(first.namespace)
        assert space is not None

        def refusal(node: Node, find_obstacles: Callable[[int], Iterator[str]]) -> str:
            """The first reason against a node, or ""."""
            if why := pool_refusal(space, node.node_pool):
                return why
            for volume in volumes:
                if wanted:
                    # a node that the user has named need not meet the volume's constraints, nor be in its pool
                    copy = replace(_empty_copy_on(volume, node), constraints=())
                else:
                    copy = replace(_empty_copy_on(volume, node), node_id="", node_pool=volume.node_pool)
                if why := why_not(node, copy, others.of(node.id)):
                    return why
            if needs_restic and RESTIC_ATTRIBUTE not in node.attributes:
                return NO_RESTIC
            return next(find_obstacles(self.fleet.row_of[node.id]), "")

        nodes = [wanted] if wanted else [each for each in self.state.nodes() if each.id != first.node_id]
        counts: Counter[str] = Counter()
        with self._without_reserved(slots):
            find_obstacles = self._obstacle_finder(slots)
            ranked = sorted(
                nodes, key=lambda node: (is_remote(node), _crowding(first, others.of(node.id)), node.id)
            )
            for node in _after_failed_target(ranked, first):
                why = refusal(node, find_obstacles)
                if not why:
                    return node
                counts[why] += 1
        if wanted:
            raise Conflict(f'node {wanted.name} cannot take volume "{first.name}": {why}')
        hint = ". A node that you name need not meet the volume's constraints" if first.constraints else ""
        whys = "; ".join(f"{why} ({count} of {len(nodes)} nodes)" for why, count in counts.most_common(5))
        raise Conflict(
            f'no other node can take volume "{first.name}": {whys or "the cluster has none"}{hint}'
        )

    def _shortfall(self, slot: Slot) -> Shortfall:
        """Ask the scheduler what nodes lack for a slot's group, ignoring its bindings and its dynamic volumes."""
        job = slot.job
        # nothing is placed, so the evaluation, the seed and the ids are placeholders
        evaluation = Evaluation(
            id="",
            namespace=job.namespace,
            job_id=job.id,
            type=job.type.value,
            triggered_by=Trigger.NODE_DRAIN,
        )
        input_ = replace(eval_input(self.state, evaluation, self.now_ns, seed=0, attempt=1), bindings=())
        other_volumes = {
            label: each for label, each in slot.group.volumes.items() if label not in slot.volumes
        }
        placer = Placer(input_, job, self.fleet, Ids(seed=0, eval_id="", attempt=1))
        return Shortfall(placer.view(replace(slot.group, volumes=other_volumes)))

    def _obstacle_finder(self, slots: Sequence[Slot]) -> Callable[[int], Iterator[str]]:
        """A function that says for a row of the fleet why these slots could not run there, even with their volumes."""
        slots = _wanted(slots)
        one_per_group = {(slot.job.id, slot.group.name): slot for slot in slots}
        shortfalls = [(slot.job.id, self._shortfall(slot)) for slot in one_per_group.values()]
        total = np.array(_needs(slots))

        def find_obstacles(row: int) -> Iterator[str]:
            for job_id, shortfall in shortfalls:
                yield from (f'job "{job_id}" could not run there: {why}' for why in shortfall.lacks(row))
            used = self.fleet.wanted[:, row] + self.fleet.own[:, row]
            if slots and (used + total > self.fleet.capacity[:, row]).any():
                yield "it has no room for all allocations that use the volume"

        return find_obstacles


def _after_failed_target(nodes: list[Node], volume: DynamicVolume) -> list[Node]:
    """The nodes in turn: only an attempt shows what one lacks, such as an image, so the next attempt goes further."""
    last = volume.operation
    node_ids = [node.id for node in nodes]
    if last is None or not last.error or last.target_node_id not in node_ids:
        return nodes
    start = node_ids.index(last.target_node_id) + 1
    return nodes[start:] + nodes[:start]


def _crowding(volume: DynamicVolume, others: Sequence[DynamicVolume]) -> tuple[int, int]:
    """How many volumes of other replicas a node has or is getting, and how many in all."""
    live = [each for each in others if not each.superseded_by and each.state != DELETING]
    prefix = volume.name.partition("[")[0] + "["
    replicas = [
        other for other in live if other.namespace == volume.namespace and other.name.startswith(prefix)
    ]
    return len(replicas), len(live)


def _empty_copy_on(volume: DynamicVolume, node: Node) -> DynamicVolume:
    """A new, empty volume like this one. A registered directory is replaced by one of the built-in plugin."""
    return replace(
        volume,
        node_id=node.id,
        node_pool=node.node_pool,
        plugin_id=volume.plugin_id or MKDIR,
        parameters=volume.parameters if volume.plugin_id else {},
        host_path="",
        state=PENDING,
        state_description="",
        backup=None,
        identity="",
        adoption=Adoption.NONE,
        is_unfilled=False,
        beside="",
        restored_in_place="",
        reinstated_from="",
        modify_index=0,
    )


def _near_their_paths(records: Sequence[DynamicVolume], in_place: set[str]) -> tuple[DynamicVolume, ...]:
    """The records of a restore, with copies that stay on their file system, or get the same path on another node.

    `in_place`: the names of the volumes that return to their paths.
    """
    placed: list[DynamicVolume] = []
    for volume, copy in zip(records[::2], records[1::2], strict=True):
        is_in_place = volume.name in in_place
        if copy.node_id == volume.node_id and copy.plugin_id == MKDIR:
            copy = replace(copy, beside=volume.host_path)
        elif is_in_place:
            copy = replace(copy, plugin_id="", host_path=volume.host_path)
        placed += [record.operating(in_place=is_in_place) for record in (volume, copy)]
    return tuple(placed)


def _require_visible_restore(state: State, volume: DynamicVolume, *, in_place: bool, is_alone: bool) -> None:
    """Raises Conflict, if a job would not get the restored data, or if it is unknown which files are data."""
    if not in_place and (job_ids := state.volumes.path_writers(volume)):
        raise Conflict(
            f'job "{job_ids[0]}" mounts the volume "{volume.name}" by its path {volume.host_path}, so it would not '
            "see a restore into a new directory; add -in-place"
        )
    if not in_place or volume.plugin_id or out_of_reach(state, volume):
        return
    if volume.kind is VolumeKind.FOLDER and not state.volumes.jobs_with_data_in(volume):
        raise Conflict(
            f"no job uses {volume.host_path}, so it is unknown which files are data; run the project first, or leave "
            f"the folder out with -exclude {volume.name}"
        )
    if is_alone and not state.volumes.written_subpaths(volume):
        raise Conflict(
            f"no service writes to {volume.host_path}, so a restore in place would replace nothing; -path fetches "
            "single files"
        )


def _require_no_host_paths(slots: Sequence[Slot]) -> None:
    if slot := next((each for each in slots if each.has_host_paths), None):
        raise Conflict(
            f'job "{slot.job.id}" also needs host paths or local images, which do not move; copy them to the '
            f"other node, and "
            f"then run `encamp volume release -host-paths {slot.job.id}`"
        )
