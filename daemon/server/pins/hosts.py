"""Finds the nodes that a submission asks about its images, and what the job's current version says of them. Pure."""

import numpy as np
from msgspec.structs import replace

from daemon.api.pins import ImageHost, TaskImage
from daemon.fleet.fleet import Fleet
from daemon.model.alloc import AllocOutline
from daemon.model.enums import ClientStatus, NodeStatus
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.node import Node
from daemon.model.releases.pins import ImagePin
from daemon.scheduler.fit.feasible import suited
from daemon.state.state import State
from plugins.docker_driver.facts import ENGINE_ATTRIBUTE

#: further nodes of a large job get the image when their task starts.
_RUNNING_MAX = 32
_OTHERS_MAX = 8


class Hosts:
    """For one submitted job."""

    def __init__(self, state: State, fleet: Fleet, job: Job) -> None:
        self._state = state
        self._fleet = fleet
        self._job = job
        self._current = state.job(*job.key)
        outlines = state.alloc_outlines(*job.key)
        self._allocs = sorted(outlines, key=lambda alloc: alloc.create_index, reverse=True)

    def describe(self, group: TaskGroup, task: Task, engine: str) -> TaskImage:
        running, others = self.nodes(group)
        # a colocated job stays where it is
        likely = running if running and self._job.colocate else [*running, *others]
        shown = (*running[:_RUNNING_MAX], *others[:_OTHERS_MAX])
        stored = self._stored_task(self._current, group, task)
        is_unpinned = stored is not None and stored.image_pin is None
        return TaskImage(
            group=group.name,
            task=task.name,
            hosts=tuple(ImageHost(id=node.id, name=node.name, arch=_arch(node)) for node in shown),
            running_hosts=min(len(running), _RUNNING_MAX),
            architectures=tuple(dict.fromkeys(map(_arch, likely))),
            shares_engine=self._all_have(engine, self._home(likely)),
            has_other_engines=not self._all_have(engine, [*running, *others]),
            pin=stored.image_pin if stored is not None else self._pin_of_namesake(task),
            is_unpinned=is_unpinned,
            containers=self._containers(group, task) if is_unpinned else (),
        )

    def nodes(self, group: TaskGroup) -> tuple[list[Node], list[Node]]:
        """The nodes that run the group or its colocated job, and others that could: first those with its data."""
        running = self._ready([alloc.node_id for alloc in self._running(group)])
        feasible = self._feasible(group)
        preferred = [node_id for node_id in self._earlier_nodes() if node_id in feasible]
        running_ids = {node.id for node in running}
        others = [node_id for node_id in (*preferred, *sorted(feasible)) if node_id not in running_ids]
        return running, self._ready(others)

    def running_alloc(self, node_id: str) -> str:
        """One of the job's allocations on that node, or ""."""
        allocs = (alloc for alloc in self._allocs if alloc.node_id == node_id and not alloc.terminal)
        return next((alloc.id for alloc in allocs), "")

    def _earlier_nodes(self) -> list[str]:
        has_data = [volume.node_id for volume in self._state.volumes.of_job(self._job)]
        return [*has_data, *(alloc.node_id for alloc in self._allocs)]

    def _all_have(self, engine: str, nodes: list[Node]) -> bool:
        """A restricted namespace may not use what it finds in an engine."""
        if self._job.restricted or not nodes:
            return False
        return all(node.attributes.get(ENGINE_ATTRIBUTE) == engine for node in nodes)

    def _home(self, nodes: list[Node]) -> list[Node]:
        """The node on which a colocated job has run last, if it is among `nodes`; else all of them."""
        last = [alloc.node_id for alloc in self._allocs[:1] if self._job.colocate]
        return [node for node in nodes if node.id in last] or nodes

    def _running(self, group: TaskGroup) -> list[AllocOutline]:
        return [
            alloc
            for alloc in self._allocs
            if _runs(alloc) and (self._job.colocate or alloc.task_group == group.name)
        ]

    def _feasible(self, group: TaskGroup) -> set[str]:
        together = [other for other in self._job.task_groups if other.count] if self._job.colocate else []
        masks = [suited(self._job, member, self._fleet).mask for member in (group, *together)]
        ids = self._fleet.node_id
        return {ids.vocabulary[code] for code in ids.codes[np.logical_and.reduce(masks)]}

    def _ready(self, node_ids: list[str]) -> list[Node]:
        nodes = filter(None, map(self._state.node, dict.fromkeys(node_ids)))
        return [node for node in nodes if node.status is NodeStatus.READY]

    def _containers(self, group: TaskGroup, task: Task) -> tuple[tuple[str, str], ...]:
        containers = []
        for alloc in self._allocs:
            if alloc.task_group == group.name and _runs(alloc):
                version = self._state.job_version(*self._job.key, alloc.job_version)
                if self._stored_task(version, group, task) is not None:
                    containers.append((alloc.node_id, alloc.id))
        return tuple(containers[:_RUNNING_MAX])

    def _stored_task(self, version: Job | None, group: TaskGroup, task: Task) -> Task | None:
        """The task in that version, if its image has the same name there."""
        stored = version.task(group.name, task.name) if version is not None else None
        return stored if stored is not None and stored.pinnable_image == task.pinnable_image else None

    def _pin_of_namesake(self, task: Task) -> ImagePin | None:
        """A new service gets the image that the others have under that name."""
        pins = (other.image_pin for other in self._current.tasks) if self._current is not None else ()
        same = next((pin for pin in pins if pin is not None and pin.image == task.pinnable_image), None)
        return same and replace(same, was_running=False)


def _runs(alloc: AllocOutline) -> bool:
    return alloc.client_status is ClientStatus.RUNNING and not alloc.terminal


def _arch(node: Node) -> str:
    return node.attributes.get("cpu.arch", "")
