"""Plans moves and restores: which volumes go together, and which node can take them with their jobs. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

import numpy as np
from msgspec.structs import replace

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
from daemon.model.volume import (
    DELETING,
    MKDIR,
    MOVE,
    PENDING,
    READY,
    RESTORE,
    DynamicVolume,
    Step,
    VolumeOperation,
    bindings_in_force,
)
from daemon.scheduler.ids import Ids
from daemon.server.volumes.placement import VolumesByNode, out_of_reach, too_old, why_not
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
        if job is not None and (group := job.group(name)) is not None and not is_system(job):
            asked = state.volumes.asked_for(job, group, node_id, index)
            bound = bindings_in_force(job, group, state.volumes.bindings(*job.key))
            has_paths = any((each.index, each.volume, each.node_id) == (index, "", node_id) for each in bound)
            yield Slot(job, group, index, {request.name: volume.name for request, volume in asked}, has_paths)


def together(state: State, volume: DynamicVolume) -> tuple[list[DynamicVolume], list[Slot]]:
    """The volumes and allocations that must be on one node with this volume, which comes first."""
    names, waiting = {volume.name}, list(_slots(state, volume.namespace, volume.node_id))
    slots: list[Slot] = []
    while True:
        colocated = {each.job.id for each in slots if each.job.colocate}
        new = [each for each in waiting if each.job.id in colocated or names & {*each.volumes.values()}]
        if not new:
            break
        slots, waiting = slots + new, [each for each in waiting if each not in new]
        names.update(name for each in new for name in each.volumes.values())
    here = (each for each in VolumesByNode(state).of(volume.node_id) if each.namespace == volume.namespace)
    return [volume, *(each for each in here if each.name in names - {volume.name})], slots


def require_idle(state: State, volume: DynamicVolume, *, needs_data: bool = True) -> None:
    """Raises Conflict, unless an operation can begin. `needs_data`: it reads the volume."""
    name = f'volume "{volume.name}"'
    if volume.step:
        raise Conflict(f"{name} {state.volumes.in_use(volume)}")
    if volume.copy_of or volume.state == DELETING or (needs_data and volume.state != READY):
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
        target = self._destination(volumes, slots, node, needs_restic=False)
        return self._records(
            volumes,
            target,
            VolumeOperation(id="", kind=MOVE, steps=(Step.COPY, Step.WAIT, Step.STOP, Step.SYNC)),
        )

    def restore(
        self, volume: DynamicVolume, node: Node | None, repository: str, snapshot: str, *, force: bool
    ) -> tuple[DynamicVolume, ...]:
        """Raises: Conflict."""
        require_idle(self.state, volume, needs_data=False)
        away = out_of_reach(self.state, volume)
        if away and not force:
            raise Conflict(
                f'volume "{volume.name}" was not restored: {away}, and may have newer data. -force restores it on '
                "another node. Power the old machine off first, or the job may go on writing to the old copy there"
            )
        volumes, slots = together(self.state, volume)
        node = node or (None if away else self.state.node(volume.node_id))
        if node is None or node.id != volume.node_id or away:
            if not away and len(volumes) > 1:
                raise Conflict(
                    f'volume "{volume.name}" must stay on one node with "{volumes[1].name}"; restore it without '
                    "-node, and then use `encamp volume move`"
                )
            _require_no_host_paths([] if away else slots)
            node = self._destination(
                [volume], slots, node or self._new_home(volume, slots), needs_restic=True
            )
        elif RESTIC_ATTRIBUTE not in node.attributes:
            raise Conflict(f'volume "{volume.name}" cannot be restored on node {node.name}: {NO_RESTIC}')
        steps = (Step.RESTORE,) if away else (Step.RESTORE, Step.WAIT, Step.STOP)
        operation = VolumeOperation(
            id="", kind=RESTORE, steps=steps, repository=repository, snapshot=snapshot
        )
        return self._records([volume], node, operation)

    def _new_home(self, volume: DynamicVolume, slots: Sequence[Slot]) -> Node | None:
        """The node to which other volumes of these allocations were restored, or are being restored."""
        ids = [
            binding.node_id
            for slot in slots
            for binding in self.state.volumes.bindings(*slot.job.key)
            if slot.job.colocate or (binding.group, binding.index) == (slot.group.name, slot.index)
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
        space, lacks = self.state.scopes.namespace(first.namespace), self._lacks(slots)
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
        for node in sorted(nodes, key=lambda node: (len(others.of(node.id)), node.id)):
            if not (why := next(filter(None, reasons(node)), "")):
                return node
            counts[why] += 1
        if wanted:
            raise Conflict(f'node {wanted.name} cannot take volume "{first.name}": {why}')
        whys = "; ".join(f"{why} ({count} of {len(nodes)} nodes)" for why, count in counts.most_common(5))
        raise Conflict(f'no other node can take volume "{first.name}": {whys or "the cluster has none"}')

    def _lacks(self, slots: Sequence[Slot]) -> Callable[[int], Iterator[str]]:
        """For a row of the fleet, why these allocations could not run there even with their volumes."""
        from daemon.scheduler.explain.nearest import Shortfall
        from daemon.scheduler.place import Placer  # only workers need it otherwise
        from daemon.scheduler.usage import group_usage

        slots = [each for each in slots if each.index < each.group.count and not each.job.stop]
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
        total = np.sum([amounts(group_usage(each.group)) for each in slots], axis=0)

        def lacks(row: int) -> Iterator[str]:
            for job_id, shortfall in shortfalls:
                yield from (f'job "{job_id}" could not run there: {why}' for why in shortfall.lacks(row))
            if slots and (self.fleet.wanted[:, row] + total > self.fleet.capacity[:, row]).any():
                yield "it has no room for all allocations that use the volume"

        return lacks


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
        modify_index=0,
    )


def _require_no_host_paths(slots: Sequence[Slot]) -> None:
    if slot := next((each for each in slots if each.has_host_paths), None):
        raise Conflict(
            f'job "{slot.job.id}" also needs host paths or local images, which do not move; copy them to the '
            f"other node, and "
            f"then run `encamp volume release -host-paths {slot.job.id}`"
        )
