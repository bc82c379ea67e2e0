"""Plans moves and restores: which volumes go together, and which node can take them with their jobs. Pure."""

from __future__ import annotations

from collections import Counter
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
from daemon.model.backup import RESTIC_ATTRIBUTE
from daemon.model.enums import Trigger
from daemon.model.errors import Conflict
from daemon.model.evaluation import Evaluation
from daemon.model.job import Job, TaskGroup
from daemon.model.job_kinds import is_system
from daemon.model.node import Node
from daemon.model.quota import charge_of
from daemon.model.volume import (
    DELETING,
    MKDIR,
    MOVE,
    PAUSES_SINCE,
    PENDING,
    READY,
    RESTORE,
    Adoption,
    DynamicVolume,
    ReservedRoom,
    Step,
    VolumeOperation,
    bindings_in_force,
)
from daemon.scheduler.ids import Ids
from daemon.server.controllers.volumes.placement import (
    VolumesByNode,
    is_current,
    lacks_identity,
    out_of_reach,
    too_old,
    why_not,
)
from daemon.state.state import State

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
    found = {
        (each.job_id, each.task_group, each.index)
        for each in state.allocs_by_node(node_id)
        if each.namespace == namespace and not each.terminal
    }
    for row in state.table("bindings").values():
        if row.namespace == namespace:
            found |= {
                (row.job_id, each.group, each.index) for each in row.bindings if each.node_id == node_id
            }
    for job_id, name, index in sorted(found):
        job = state.job(namespace, job_id)
        if job is not None and (group := job.group(name)) is not None:
            asked = list(state.volumes.asked_for(job, group, node_id, index))
            written = {volume.name for request, volume in asked if not request.read_only}
            bound = bindings_in_force(job, group, state.volumes.bindings(*job.key))
            has_paths = any((each.index, each.volume, each.node_id) == (index, "", node_id) for each in bound)
            yield Slot(
                job,
                group,
                index,
                {request.name: volume.name for request, volume in asked},
                has_paths,
                written,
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
    state: State, volume: DynamicVolume, waiting: list[Slot], names_of: Callable[[Slot], set[str]]
) -> tuple[list[DynamicVolume], list[Slot]]:
    names = {volume.name}
    slots: list[Slot] = []
    while True:
        colocated = {each.job.id for each in slots if each.job.colocate}
        new = [each for each in waiting if each.job.id in colocated or names & names_of(each)]
        if not new:
            break
        slots, waiting = slots + new, [each for each in waiting if each not in new]
        names.update(*map(names_of, new))
    if not slots:
        names |= _of_purged_jobs(state, volume).difference(*map(names_of, waiting))
    others = (
        state.volumes.get(volume.namespace, name, volume.node_id) for name in sorted(names - {volume.name})
    )
    return [volume, *filter(None, others)], slots


def _wanted(slots: Sequence[Slot]) -> list[Slot]:
    return [each for each in slots if each.index < each.group.count and not each.job.stop]


def _needs(slots: Sequence[Slot]) -> tuple[int, ...]:
    from daemon.scheduler.usage import group_usage

    return tuple(map(sum, zip(*(amounts(group_usage(each.group)) for each in slots), strict=True)))


def require_idle(state: State, volume: DynamicVolume, *, needs_data: bool = True) -> None:
    """Raises Conflict, unless an operation can begin. `needs_data`: it reads the volume."""
    name = f'volume "{volume.name}"'
    if volume.step:
        raise Conflict(f"{name} {state.volumes.in_use(volume)}")
    if volume.copy_of or volume.state == DELETING or (needs_data and volume.status != READY):
        raise Conflict(f"{name} is {volume.status}; `encamp volume status {volume.id[:8]}` shows more")
    away = out_of_reach(state, volume)
    if why := (away if needs_data else "") or ("" if away else too_old(state.node(volume.node_id))):
        raise Conflict(f"{name} is unavailable: {why}")


@dataclass
class Planner:
    """Each plan is the records of a `VolumeOperationBegin`."""

    state: State
    fleet: Fleet
    new_id: Callable[[], str]
    now_ns: int

    def move(self, volume: DynamicVolume, node: Node | None = None) -> tuple[DynamicVolume, ...]:
        """Raises: Conflict."""
        volumes, slots = together(self.state, volume)
        for each in volumes:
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
        """`volumes` are on one node. `repositories`: their keys, by the names of the volumes. Raises: Conflict."""
        for each in volumes:
            require_idle(self.state, each, needs_data=False)
        away = out_of_reach(self.state, volumes[0])
        if away and not request.force:
            raise Conflict(
                f'volume "{volumes[0].name}" was not restored: {away}, and may have newer data. -force restores it on '
                "another node. Power the old machine off first, or the job may go on writing to the old copy there"
            )
        node = self._restoring_node(volumes, node, is_away=bool(away), force=request.force)
        operation = VolumeOperation(
            id="",
            kind=RESTORE,
            steps=(Step.RESTORE,) if away else (Step.RESTORE, Step.WAIT, Step.STOP),
            snapshot=request.snapshot,
            cluster=request.cluster,
            skips_space_check=request.skip_space_check,
        )
        records = self._records(volumes, node, operation)
        if is_current(self.state, node.id):
            steps = (Step.LIST, *operation.steps)
            records = tuple(each.operating(steps=steps, performer=records[1].id) for each in records)
        elif len(volumes) > 1 or request.cluster:
            raise Conflict(
                f"node {node.name} can only restore one volume at a time, by -snapshot; upgrade its agent"
            )
        return tuple(each.operating(repository=repositories[each.copy_of or each.name]) for each in records)

    def _restoring_node(
        self, volumes: Sequence[DynamicVolume], node: Node | None, *, is_away: bool, force: bool
    ) -> Node:
        first = volumes[0]
        linked, slots = together(self.state, first)
        new_home = self._new_home(first, slots) if force else None
        node = node or new_home
        if not is_away and (node is None or node.id == first.node_id):
            node = self.state.node(first.node_id)
            assert node is not None
            if RESTIC_ATTRIBUTE not in node.attributes:
                raise Conflict(f'volume "{first.name}" cannot be restored on node {node.name}: {NO_RESTIC}')
            return node
        if not is_away and node != new_home:
            if left := next((each for each in linked if each not in volumes), None):
                raise Conflict(
                    f'volume "{first.name}" must stay on one node with "{left.name}"; restore it without '
                    "-node, and then use `encamp volume move`"
                )
            _require_no_host_paths(slots)
        return self._destination(volumes, slots, node, needs_restic=True)

    def room(self, records: Sequence[DynamicVolume]) -> ReservedRoom | None:
        """What an operation reserves on its destination."""
        operation = records[0].operation
        assert operation is not None
        if operation.source_node_id == operation.target_node_id or self.state.feature_level < PAUSES_SINCE:
            return None
        if not (slots := _wanted(together(self.state, records[0])[1])):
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
            why = next(self._lacks(slots)(self.fleet.row_of[node.id]), "")
        if why or not node.ready:
            return f"node {node.name} can no longer take it: {why or 'it takes no new work'}"
        return self._over_quota(volumes)

    def _without_reserved(
        self, slots: Sequence[Slot], operation_id: str = ""
    ) -> AbstractContextManager[None]:
        """An earlier restore of another volume may have reserved room for the same single instances."""
        own = {slot.job.key for slot in slots if slot.group.count == 1}
        return self.fleet.without(
            room
            for room in self.state.volumes.room_of_others()
            if room.operation_id != operation_id
            and not {(room.namespace, each) for each in room.job_ids} <= own
        )

    def _over_quota(self, volumes: Sequence[DynamicVolume]) -> str:
        """A quota that was lowered leaves running allocations alone, but admits no replacement."""
        if (quota := self.state.scopes.quota_of(volumes[0].namespace)) is None:
            return ""
        exceeded = {name for name, limit in quota.limits.items() if quota.used.get(name, 0) > limit}
        for user in self.state.volumes.users(volumes, leaving=True):
            if exceeded & charge_of(user.allocated_resources).keys():
                return f'quota "{quota.name}" is exceeded, so job "{user.job_id}" could not start again; raise it'
        return ""

    def _new_home(self, volume: DynamicVolume, slots: Sequence[Slot]) -> Node | None:
        """The node to which other volumes of these allocations were restored, or are being restored."""
        ids = [
            binding.node_id
            for slot in slots
            for binding in self.state.volumes.bindings(*slot.job.key)
            if slot.job.colocate or (binding.group, binding.index) == (slot.group.name, slot.index)
            if any(each.name == binding.volume for each in self.state.volumes.of_job(slot.job))
        ]
        ids += [
            each.operation.target_node_id
            for each in together(self.state, volume)[0]
            if each.operation and each.step
        ]
        return self.state.node(next((each for each in ids if each != volume.node_id), ""))

    def _records(
        self, volumes: Sequence[DynamicVolume], node: Node, operation: VolumeOperation
    ) -> tuple[DynamicVolume, ...]:
        operation = replace(
            operation,
            id=self.new_id(),
            source_node_id=volumes[0].node_id,
            target_node_id=node.id,
            pauses=Step.STOP in operation.steps and is_current(self.state, volumes[0].node_id),
            modify_time_ns=self.now_ns,
        )
        records = []
        for volume in volumes:
            copy_id = self.new_id()
            copy = replace(
                _wanted_on(volume, node),
                id=copy_id,
                directory=copy_id,
                name=f"{volume.name}.incoming-{copy_id[:8]}",
                copy_of=volume.name,
            )
            if lacks_identity(self.state, replace(copy, backup=volume.backup)):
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
        first, others = volumes[0], VolumesByNode(self.state)
        space = self.state.scopes.namespace(first.namespace)
        assert space is not None

        def reasons(node: Node) -> Iterator[str]:
            yield pool_refusal(space, node.node_pool)
            for each in volumes:
                copy = _wanted_on(each, node)
                yield why_not(
                    node,
                    replace(copy, constraints=())
                    if wanted
                    else replace(copy, node_id="", node_pool=each.node_pool),
                    others.of(node.id),
                )
            yield too_old(node)
            yield NO_RESTIC if needs_restic and RESTIC_ATTRIBUTE not in node.attributes else ""
            yield from lacks(self.fleet.row_of[node.id])

        nodes = [wanted] if wanted else [each for each in self.state.nodes() if each.id != first.node_id]
        counts: Counter[str] = Counter()
        with self._without_reserved(slots):
            lacks = self._lacks(slots)
            for node in sorted(nodes, key=lambda node: (_crowding(first, others.of(node.id)), node.id)):
                if not (why := next(filter(None, reasons(node)), "")):
                    return node
                counts[why] += 1
        if wanted:
            raise Conflict(f'node {wanted.name} cannot take volume "{first.name}": {why}')
        hint = ". A node that you name need not meet the volume's constraints" if first.constraints else ""
        whys = "; ".join(f"{why} ({count} of {len(nodes)} nodes)" for why, count in counts.most_common(5))
        raise Conflict(
            f'no other node can take volume "{first.name}": {whys or "the cluster has none"}{hint}'
        )

    def _lacks(self, slots: Sequence[Slot]) -> Callable[[int], Iterator[str]]:
        """For a row of the fleet, why these allocations could not run there even with their volumes."""
        from daemon.scheduler.explain.nearest import Shortfall
        from daemon.scheduler.place import Placer  # only workers need it otherwise

        slots = _wanted(slots)
        shortfalls = []
        for slot in {(each.job.id, each.group.name): each for each in slots}.values():
            job = slot.job
            evaluation = Evaluation(
                id="",
                namespace=job.namespace,
                job_id=job.id,
                type=job.type.value,
                triggered_by=Trigger.NODE_DRAIN,
            )
            input_ = replace(eval_input(self.state, evaluation, self.now_ns, 0, 1), bindings=())
            rest = {label: each for label, each in slot.group.volumes.items() if label not in slot.volumes}
            view = Placer(input_, job, self.fleet, Ids(0, "", 1)).view(replace(slot.group, volumes=rest))
            shortfalls.append((job.id, Shortfall(view)))
        total = np.array(_needs(slots))

        def lacks(row: int) -> Iterator[str]:
            for job_id, shortfall in shortfalls:
                yield from (f'job "{job_id}" could not run there: {why}' for why in shortfall.lacks(row))
            if (
                slots
                and (
                    self.fleet.wanted[:, row] + self.fleet.own[:, row] + total > self.fleet.capacity[:, row]
                ).any()
            ):
                yield "it has no room for all allocations that use the volume"

        return lacks


def _crowding(volume: DynamicVolume, others: Sequence[DynamicVolume]) -> tuple[int, int]:
    """How many volumes of other replicas a node has or is getting, and how many in all."""
    live = [each for each in others if not each.superseded_by and each.state != DELETING]
    prefix = volume.name.partition("[")[0] + "["
    return sum(each.namespace == volume.namespace and each.name.startswith(prefix) for each in live), len(
        live
    )


def _wanted_on(volume: DynamicVolume, node: Node) -> DynamicVolume:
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
        modify_index=0,
    )


def _require_no_host_paths(slots: Sequence[Slot]) -> None:
    if slot := next((each for each in slots if each.has_host_paths), None):
        raise Conflict(
            f'job "{slot.job.id}" also needs host paths or local images, which do not move; copy them to the '
            f"other node, and "
            f"then run `encamp volume release -host-paths {slot.job.id}`"
        )
