"""What submitting a job has to do with CSI: the rights that it needs, and what serves its volumes."""

from msgspec.structs import replace

from daemon.api.rights import Rights
from daemon.model.job import Job
from daemon.model.storage.csi import sources_of
from daemon.server.submission import Submission
from daemon.state.state import State

#: volumes of one request that a warning names.
_NAMED_MAX = 3


def denied_host_volumes(job: Job, rights: Rights) -> tuple[str, ...]:
    """The sources of type `csi` for which the submitter may not mount a host volume.

    The job keeps them, because a CSI volume can be deregistered later, and a host volume would then take its place.
    """
    requests = (each for group in job.task_groups for each in group.csi_requests)
    return tuple(
        sorted({each.source for each in requests if not rights.has(each.mount_capability, each.source)})
    )


def volume_warnings(state: State, job: Job) -> list[str]:
    """Which volumes of type `csi` are served by host volumes. Pure."""
    warnings = []
    for group in job.task_groups:
        if not group.csi_requests:
            continue
        absent = {id_ for id_ in sources_of(group) if state.volumes.csi.get((job.namespace, id_)) is None}
        if not absent:
            continue
        nodes: dict[str, set[str]] = {}
        static = ((name, node.id) for node in state.nodes() for name in node.host_volumes)
        dynamic = (
            (each.name, each.node_id) for each in state.volumes.all() if each.namespace == job.namespace
        )
        for name, node_id in (*static, *dynamic):
            if name in absent and job.may_use_host_volume(name):
                nodes.setdefault(name, set()).add(node_id)
        for name in sorted(nodes)[:_NAMED_MAX]:
            where = (
                "all its allocations run on that volume's node"
                if len(nodes[name]) == 1
                else f"{len(nodes[name])} nodes have one, and data does not move between them"
            )
            warnings.append(
                f'group "{group.name}": there is no CSI volume "{name}", so the host volume of that name is used; '
                f"{where}"
            )
    return warnings


def record_denied_volumes(submission: Submission) -> Job:
    """A step of admission: note in the job which host volumes may not stand in for its CSI volumes."""
    return replace(
        submission.job, denied_host_volumes=denied_host_volumes(submission.job, submission.call.rights)
    )


def warn_of_host_volumes(submission: Submission) -> list[str]:
    """A step of admission: warn where a host volume stands in for a CSI volume."""
    return volume_warnings(submission.state, submission.job)
