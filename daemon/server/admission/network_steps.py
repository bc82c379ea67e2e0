"""The steps of admission for jobs that map ports, use the private network, or leave it."""

from collections.abc import Iterator

from msgspec.structs import replace

from daemon.model.errors import InvalidInput
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.networking.mapped_ports import with_undecided_ports
from daemon.model.node import BEHIND_NAT, BROKEN_PEERS, PRIVATE_NETWORK_BLOCKED
from daemon.model.resources import Network
from daemon.model.storage.shared_volumes import circle_of, common_volumes
from daemon.model.storage.volume import data_nodes
from daemon.server.submission import Submission

_SHARED_SETTINGS = ("hostname", "dns_servers", "dns_search_domains", "dns_options")


def isolate_restricted_containers(submission: Submission) -> Job:
    """In an engine's default network, they would reach the containers of all namespaces at any port."""
    job = submission.job
    return (
        replace(job, task_groups=tuple(map(_off_engine_network, job.task_groups))) if job.restricted else job
    )


def _off_engine_network(group: TaskGroup) -> TaskGroup:
    movers = {task.name for task in group.tasks if group.engine_network(task) == "bridge"}
    if not movers:
        return group
    tasks = tuple(_without_network_mode(task) if task.name in movers else task for task in group.tasks)
    networks = (
        group.networks
        if group.has_own_network
        else (replace(next(iter(group.networks), Network()), mode="bridge"),)
    )
    return replace(group, tasks=tasks, networks=networks)


def _without_network_mode(task: Task) -> Task:
    return replace(task, config={key: value for key, value in task.config.items() if key != "network_mode"})


def check_shared_settings(submission: Submission) -> Iterator[str]:
    """The containers of a group with its own network would fail to start with these."""
    for group in submission.job.task_groups:
        if not group.has_own_network:
            continue
        for task in group.tasks:
            if task.driver == "docker" and not group.engine_network(task):
                for key in filter(task.config.get, _SHARED_SETTINGS):
                    yield f'task "{task.name}" cannot have {key}; set hostname and dns in the network block'


def make_ports_private(submission: Submission) -> Job:
    if not submission.state.guards_ports:
        return submission.job
    return with_undecided_ports(submission.job, lambda port: replace(port, private=True))


def check_network(submission: Submission) -> Iterator[str]:
    job = submission.job
    if submission.state.private_network.settings is None and job.uses_private_network and not job.stop:
        what = "`spread: true`" if job.is_project else 'mode = "private"'
        yield f"{what} needs the private network, which is off; `encamp cluster network enable` turns it on"


def check_gathering(submission: Submission) -> Iterator[str]:
    """A job that was spread may have left its data on several nodes, and would then fit on none."""
    job, current, state = submission.job, submission.current, submission.state
    if not (job.colocate and current is not None and current.uses_private_network):
        return
    by_node = data_nodes(job, state.volumes.bindings(*job.key), state.volumes.of_job(job))
    if len(by_node) > 1:
        places = []
        for node_id, names in by_node.items():
            node = state.node(node_id)
            data = ", ".join(sorted(name or "host paths" for name in names))
            places.append(f"{data} on {node.name if node is not None else 'a node that is gone'}")
        yield (
            f"the job cannot run on one node, because its data is on several ({'; '.join(sorted(places))}); "
            "bring it together with `encamp volume move`"
        )


def require_network_and_data(submission: Submission) -> None:
    """Both checks, for a revert and for scaling. Raises: InvalidInput."""
    if problems := [*check_network(submission), *check_gathering(submission)]:
        raise InvalidInput(f"job {submission.job.id!r} was not changed: {'; '.join(problems)}")


def warn_of_reopened_ports(submission: Submission) -> Iterator[str]:
    """A version from before the private network may publish what that network hides."""
    current = submission.current
    if current is not None and current.uses_private_network:
        for group_name, number in sorted(submission.job.static_ports - current.static_ports):
            yield f'this version publishes the port {number} of "{group_name}" to other machines again'


def warn_of_broken_pairs(submission: Submission) -> Iterator[str]:
    """The scheduler avoids such pairs only while it has a choice."""
    state = submission.state
    if not submission.job.uses_private_network:
        return
    nodes = (state.node(member.peer.node_id) for member in state.private_network.members())
    running = [node for node in nodes if node is not None and not node.lost]
    for node in running:
        if cause := node.attributes.get(PRIVATE_NETWORK_BLOCKED):
            yield f"new instances may be cut off from the others: on node {node.name}, {cause}"
            return
    # two nodes behind NAT have no path for good, and get no work by chance
    names = {node.id: node.name for node in running if BEHIND_NAT not in node.attributes}
    for node in running:
        peer_ids = node.attributes.get(BROKEN_PEERS, "").split(",")
        if node.id in names and (peer_name := next(filter(None, map(names.get, peer_ids)), "")):
            yield (
                f"{node.name} and {peer_name} do not reach each other in the private network, so replicas may "
                "share a node, or be cut off; see `encamp cluster network status`"
            )
            return


def warn_of_split_segments(submission: Submission) -> Iterator[str]:
    """A segment of the private network is not connected to one of the same name on a bridge."""
    job, state = submission.job, submission.state
    own = _segments(job) if state.private_network.settings is not None else set()
    if not own:
        return
    opposite = {(name, not is_private) for name, is_private in own}
    for other in state.jobs(job.namespace):
        if other.id == job.id or other.stop or other.parent_id:
            continue
        for name, _ in sorted(opposite & _segments(other)):
            yield (
                f'the network "{name}" does not connect this job to "{other.id}", because only one of them uses '
                'the private network; give both `spread: true` (in a job file, mode = "private"), or neither'
            )


def _segments(job: Job) -> set[tuple[str, bool]]:
    """Their names, each with whether it is private."""
    return {
        (segment.name, group.uses_private_network)
        for group in job.task_groups
        for network in group.networks
        for segment in network.segments
    }


def warn_of_separate_backups(submission: Submission) -> Iterator[str]:
    """A colocated project is stopped once for its backup, and its user expects no less after adding `spread`."""
    job, current = submission.job, submission.current
    was_spread = current is not None and current.uses_private_network
    if not job.is_project or not job.uses_private_network or was_spread:
        return
    policies = {
        volume.name: volume.backup for volume in submission.state.volumes.of_job(job) if volume.backup
    }
    if all(policy.freezes for policy in policies.values()):
        return
    names = sorted(policies)
    together = circle_of(job, names[0]).volumes
    if others := [name for name in names if name not in together]:
        yield (
            f'with spread, the volumes "{names[0]}" and "{others[0]}" are backed up at different moments. If they '
            "must match, mount both in one service, which keeps them on one node"
        )


def warn_of_replicas_with_one_volume(submission: Submission) -> Iterator[str]:
    job = submission.job
    for group in job.task_groups:
        if group.count > 1 and group.uses_private_network and group.volumes and group.postgres is None:
            names = [volume.name for volume in submission.state.volumes.of_job(job)]
            if shared := [name for name in common_volumes(group) if names.count(name) == 1]:
                yield (
                    f'the {group.count} replicas of "{group.name}" stay on one node, because they share the volume '
                    f'"{shared[0]}"; `encamp help deploy` shows the alternatives'
                )
