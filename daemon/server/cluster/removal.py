"""Finds the node and the server of a machine, and what stands in the way of its removal. Pure."""

import shlex
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from daemon.api.removal import RemovalPlan
from daemon.fleet.fleet import Fleet
from daemon.model.enums import JobType, NodeStatus
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.job import Job, TaskGroup
from daemon.model.node import Node
from daemon.model.server import ServerHealth
from daemon.model.storage.local_data import writable_mounts
from daemon.model.storage.path_mounts import is_reached_by_path, subpath_in
from daemon.model.storage.volume import DELETING, DynamicVolume, bindings_in_force
from daemon.server.cluster.health import ALIVE, quorum_obstacle
from daemon.server.cluster.other_places import tied_jobs
from daemon.state.state import State

#: a shorter prefix could be a mistyped name.
_PREFIX_MIN = 8
_NAMES_MAX = 10
_WITHOUT_DATA = ("/dev/", "/proc/", "/sys/", "/run/", "/var/run/", "/etc/localtime", "${NOMAD_")
#: raises Conflict for a volume that no other node can take.
TryMove = Callable[[DynamicVolume], object]


class Machine(NamedTuple):
    name: str
    node: Node | None = None
    server: ServerHealth | None = None

    @property
    def ids(self) -> list[str]:
        return [part.id for part in (self.node, self.server) if part is not None]

    @property
    def is_down(self) -> bool:
        return self.node.lost if self.node else self.server is not None and self.server.status != ALIVE


def find_machine(state: State, servers: Sequence[ServerHealth], text: str) -> Machine:
    """By its name, or by the id of its node or server. Raises: NotFound, InvalidInput."""

    def is_named(name: str, *ids: str) -> bool:
        return text == name or (len(text) >= _PREFIX_MIN and any(id_.startswith(text) for id_ in ids))

    removed = [
        row for row in state.table("removed_nodes").values() if is_named(row.name, row.id, row.server_id)
    ]
    unfinished = {row.server_id for row in removed}
    found = [
        machine
        for machine in all_machines(state, servers)
        if is_named(machine.name, *machine.ids) or unfinished.intersection(machine.ids)
    ]
    if len(found) > 1:
        listed = ", ".join(
            f"{each.ids[0][:8]} (a {'node' if each.node else 'server'}, {'down' if each.is_down else 'up'})"
            for each in found
        )
        raise InvalidInput(f"{text!r} may be {listed}; give the id, or wait if its agent has just stopped")
    if found:
        return found[0]
    if removed:
        return Machine(removed[0].name)
    raise NotFound(
        f"no machine is named {text[:100]!r}; see `encamp node status` and `encamp server members`"
    )


def all_machines(state: State, servers: Sequence[ServerHealth]) -> Iterator[Machine]:
    """The node in a server's process has that server's name, and no key of its own."""
    nodes = {node.id: node for node in (*state.nodes(), *_collected_nodes(state))}
    for server in servers:
        own = [
            node
            for node in nodes.values()
            if node.name == server.name
            and state.keys.of_node(node.id) is None
            and node.lost == (server.status != ALIVE)
        ]
        if len(own) > 1 or any(other is not server and other.name == server.name for other in servers):
            host = server.address.removeprefix("tcp://").rpartition(":")[0].strip("[]")
            own = [node for node in own if node.attributes.get("unique.network.ip-address") == host]
        yield Machine(server.name, nodes.pop(own[0].id) if len(own) == 1 else None, server)
    yield from (Machine(node.name, node) for node in nodes.values())


def _collected_nodes(state: State) -> Iterator[Node]:
    """The servers delete the record of a node that is down for a day. It could still return, and have volumes."""
    unnamed = {volume.node_id for volume in state.table("volumes").values() if volume.node_id}
    unnamed.update(state.routes.settings.approved)
    names = {node_id: node_id for node_id in unnamed}
    names |= {key.node_id: key.name for key in state.keys.all() if key.node_id and not key.revoked}
    names |= {row.id: row.name for row in state.table("lost_nodes").values()}
    for node_id, name in sorted(names.items()):
        if state.node(node_id) is None and not state.scopes.removal_refusal(node_id):
            yield Node(id=node_id, name=name, status=NodeStatus.DOWN)


def plan(
    state: State, servers: Sequence[ServerHealth], machine: Machine, fleet: Fleet, try_move: TryMove
) -> RemovalPlan:
    node, server = machine.node, machine.server
    node_id = node.id if node else ""
    volumes = [volume for volume in volumes_on(state, node_id) if not is_leftover(state, volume)]
    live = (
        alloc for alloc in state.allocs_by_node(node_id) if not (alloc.client_terminal or machine.is_down)
    )
    users = (alloc for volume in volumes for alloc, _ in state.volumes.uses(volume))
    jobs_with_data = sorted({(alloc.namespace, alloc.job_id) for alloc in users})
    tied = list(tied_jobs(state, fleet, node_id)) if node else []
    obstacles = [quorum_obstacle(servers, server)] if server else []
    if node is not None:
        obstacles += (_volume_obstacle(node, volume, try_move) for volume in volumes)
        obstacles += _skipped_by_drains(state, node, volumes)
        obstacles += _last_reachable_copies(state, node)
        obstacles += _fixed_data(state, node)
        obstacles.append(_ingress_obstacle(state, node))
    return RemovalPlan(
        index=state.index,
        name=machine.name,
        node_id=node_id,
        server_id=server.id if server else "",
        is_down=machine.is_down,
        is_leader=server is not None and server.leader,
        is_ingress=node_id in state.routes.settings.approved,
        servers=tuple(sorted(other.name for other in servers if other is not server)),
        absent_nodes=_absent_nodes(state, servers, node_id) if server else (),
        jobs=tuple(sorted({(alloc.namespace, alloc.job_id) for alloc in live})),
        jobs_with_data=tuple(jobs_with_data),
        paused_replicas=tuple(_colocated_replicas(state, jobs_with_data)),
        tied_jobs=tuple(sorted(job.key for job in tied if job.type is not JobType.SERVICE)),
        volumes=tuple(sorted(volume.name for volume in volumes)),
        replaced_copies=tuple(
            sorted(volume.name for volume in volumes_on(state, node_id) if volume.superseded_by)
        ),
        data_left=tuple(sorted(set(_unmanaged_data(state, node, tied)))) if node else (),
        obstacles=tuple(dict.fromkeys(filter(None, obstacles))),
    )


def _colocated_replicas(state: State, jobs: Sequence[tuple[str, str]]) -> Iterator[str]:
    for key in jobs:
        job = state.job(*key)
        if job is not None and job.colocate and not job.stop:
            yield from (f"{job.id}.{group.name}" for group in job.task_groups if group.count > 1)


def _absent_nodes(state: State, servers: Sequence[ServerHealth], removed_id: str) -> tuple[str, ...]:
    machines = (machine for machine in all_machines(state, servers) if removed_id not in machine.ids)
    names = sorted(machine.name for machine in machines if machine.is_down and machine.server is None)
    return tuple(names[:_NAMES_MAX])


def volumes_on(state: State, node_id: str) -> list[DynamicVolume]:
    return [volume for volume in state.table("volumes").values() if volume.node_id == node_id]


def is_leftover(state: State, volume: DynamicVolume) -> bool:
    """Its data is on another node by now, or was to be deleted."""
    row = state.databases.in_volume(volume)
    node = state.node(volume.node_id)
    if row is not None and volume.is_standby and (node is None or node.lost):
        return row.store.is_writable
    return bool(volume.superseded_by) or volume.state == DELETING


def _volume_obstacle(node: Node, volume: DynamicVolume, try_move: TryMove) -> str:
    if node.lost:
        return (
            f'it has the only copy of the volume "{volume.name}"; start the machine, restore a backup with '
            "`encamp volume restore -lost -force`, or give it up: stop its job, and run "
            f"`encamp volume delete -namespace {volume.namespace} -force {volume.id[:8]}`"
        )
    try:
        # the drain waits for an operation in progress, which may be the move of an interrupted removal
        if not volume.step:
            try_move(volume)
    except Conflict as error:
        return error.message
    return ""


def _skipped_by_drains(state: State, node: Node, volumes: Sequence[DynamicVolume]) -> Iterator[str]:
    drained = {volume.id for volume in state.volumes.to_drain(node.id)}
    for volume in volumes:
        is_drained = volume.id in drained or state.volumes.is_replicated(volume)
        if volume.plugin_id and not (node.lost or volume.step or is_drained):
            yield (
                f'no job is bound to its volume "{volume.name}", and other nodes have one of that name; run '
                f"`encamp volume move -namespace {volume.namespace} {volume.id[:8]}`, or delete it"
            )


def _last_reachable_copies(state: State, node: Node) -> Iterator[str]:
    """The node to which a volume has moved may have failed since."""
    if node.lost:
        return
    for copy in volumes_on(state, node.id):
        if not copy.superseded_by or copy.state == DELETING:
            continue
        successors = (
            each
            for each in state.volumes.all()
            if (each.namespace, each.name) == (copy.namespace, copy.copy_of)
        )
        hosts = [state.node(successor.node_id) for successor in successors]
        if hosts and all(host is None or host.lost for host in hosts):
            command = f"encamp volume delete -namespace {copy.namespace} {copy.name}"
            yield (
                f'the node with the volume "{copy.copy_of}" is down, so "{copy.name}" is its only copy within reach; '
                f"start that node, or save the copy and run `{command}`"
            )


def _fixed_data(state: State, node: Node) -> Iterator[str]:
    """Host paths and the volumes of an agent's configuration cannot move."""
    static = set(node.host_volumes)
    managed = {volume.name for volume in volumes_on(state, node.id)}
    is_collected = state.node(node.id) is None
    for row in state.table("bindings").values():
        job = state.job(row.namespace, row.job_id)
        here = [binding for binding in row.bindings if binding.node_id == node.id]
        if job is not None:
            here = [each for group in job.task_groups for each in bindings_in_force(job, group, here)]
        for binding in here:
            may_be_static = is_collected and binding.volume not in managed
            if not binding.volume or binding.volume in static or may_be_static:
                what = f'the volume "{binding.volume}"' if binding.volume else "host paths"
                words = [row.job_id, binding.volume] if binding.volume else ["-host-paths", row.job_id]
                yield (
                    f'the job "{row.job_id}" has data in {what} there; stop the job, copy the data, and run '
                    f"`encamp volume release -namespace {row.namespace} {shlex.join(words)}`"
                )


def _groups_with_history(state: State, node: Node, tied: Sequence[Job]) -> Iterator[tuple[Job, TaskGroup]]:
    """The groups that may have run on the node. The servers forget the allocations of a periodic job within hours."""
    for alloc in state.allocs_by_node(node.id):
        job = state.job(alloc.namespace, alloc.job_id)
        if job is not None and (group := job.group(alloc.task_group)) is not None:
            yield job, group
    remembered = (state.job(*row.key) for row in state.table("job_logs").values() if node.id in row.nodes)
    for job in (*tied, *filter(None, remembered)):
        for group in job.task_groups:
            yield job, group


def _restored_elsewhere(state: State, node: Node) -> list[DynamicVolume]:
    """The registered directories of other nodes that have left a superseded copy on this one."""
    copies = [volume for volume in volumes_on(state, node.id) if volume.superseded_by]
    return [
        volume
        for volume in state.table("volumes").values()
        if volume.node_id != node.id
        and is_reached_by_path(volume)
        and any(copy.is_copy_of(volume) for copy in copies)
    ]


def _unmanaged_data(state: State, node: Node, tied: Sequence[Job]) -> Iterator[str]:
    managed = {volume.name for volume in volumes_on(state, node.id)}
    for name, volume in node.host_volumes.items():
        if not volume.read_only and name not in managed:
            yield f'the volume "{name}" of its agent\'s configuration'
    restored = _restored_elsewhere(state, node)
    for job, group in _groups_with_history(state, node, tied):
        # a system job that runs on other nodes too keeps its own data on each
        if job.type is JobType.SYSTEM and job not in tied:
            continue
        directories = [volume.host_path for volume in restored if volume.namespace == job.namespace]
        for source in writable_mounts(group):
            is_restored = any(subpath_in(directory, source) is not None for directory in directories)
            if not (is_restored or source.startswith(_WITHOUT_DATA)):
                yield f'the mount "{source}" of the job "{job.parent_id or job.id}"'


def _ingress_obstacle(state: State, node: Node) -> str:
    approved = state.routes.settings.approved
    if node.lost or node.id not in approved or not state.routes.claims:
        return ""
    others = filter(None, map(state.node, approved.keys() - {node.id}))
    if any(not other.lost for other in others):
        return ""
    return "it is the only ingress node; add another, or end all routes with `encamp ingress approve -revoke`"
