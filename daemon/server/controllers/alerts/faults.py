"""Derives the alerts about faults. Each names its object, and a command that ends the failing work. Pure."""

from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from daemon.model.monitoring.alert import Alert
from daemon.model.monitoring.fault import Fault, Subject
from daemon.state.state import State

_REPORT = "This is a bug in encamp; please report it, with the traceback from `journalctl -u encamp`."
_LISTED_MAX = 5


def of_faults(state: State, faults: Iterable[Fault]) -> Iterator[Alert]:
    """One alert for each job, node or volume. An object that has ended needs no more work, and has none."""
    by_id: dict[str, list[tuple[Alert, Fault]]] = {}
    for fault in dict.fromkeys(faults):
        if (alert := _about(state, fault)) is not None:
            by_id.setdefault(alert.id, []).append((alert, fault))
    for found in by_id.values():
        first, _ = found[0]
        listed = found[:_LISTED_MAX]
        errors = (f"The work on {fault.work} raises {fault.error}, and is retried." for _, fault in listed)
        remedies = (line for alert, _ in listed for line in alert.details)
        details = tuple(dict.fromkeys((*errors, *remedies, _REPORT)))
        yield replace(first, summary=f"an internal error holds up {first.summary}", details=details)


def _about(state: State, fault: Fault) -> Alert | None:
    """An alert whose summary is the object's name, and whose details are the remedy."""
    subject = fault.subject
    match subject.kind:
        case "job":
            remedy = f"Submit a changed version, or remove it with `encamp job stop -purge {subject.id}`."
            key = subject.namespace, subject.id
            # a multiregion job waits for its turn in its rollout
            exists = state.job(*key) is not None or key in state.table("rollouts")
            return _about_job(*key, "", remedy) if exists else None
        case "deployment":
            return _about_deployment(state, subject.id)
        case "allocation":
            return _about_allocation(state, subject.id)
        case "node":
            return _about_node(state, subject.id)
        case "volume" | "CSI volume":
            return _about_volume(state, subject)
        case "cluster":
            return Alert(
                id=f"cluster/fault/{fault.work.replace(' ', '-')}",
                summary=f"the work on {fault.work}",
                critical=True,
                details=("`encamp operator raft transfer-leadership` lets another server try.",),
            )


def _about_job(namespace: str, job_id: str, part: str, remedy: str) -> Alert:
    name = job_id if namespace == "default" else f"{job_id}@{namespace}"
    return Alert(
        id=f"job/{namespace}/{job_id}/fault",
        summary=f"{part}job {name}",
        namespace=namespace,
        job_id=job_id,
        details=(remedy,),
    )


def _about_deployment(state: State, deployment_id: str) -> Alert | None:
    row = state.deployment(deployment_id)
    if row is None or not row.active:
        return None
    remedy = f"`encamp deployment fail {row.id[:8]}` ends the deployment."
    return _about_job(row.namespace, row.job_id, f"deployment {row.id[:8]} of ", remedy)


def _about_allocation(state: State, alloc_id: str) -> Alert | None:
    alloc = state.alloc(alloc_id)
    if alloc is None or alloc.client_terminal:
        return None
    remedy = f"`encamp alloc stop {alloc.id[:8]}` replaces the allocation."
    if alloc.server_terminal:
        remedy = f"`systemctl restart encamp` on node {alloc.node_name} tries to stop it anew."
    return _about_job(alloc.namespace, alloc.job_id, f"allocation {alloc.id[:8]} of ", remedy)


def _about_node(state: State, node_id: str) -> Alert | None:
    node = state.node(node_id)
    if node is None:
        return None
    remedy = f"`encamp cluster remove {node.name}` removes the machine for good."
    if node.drain_strategy is not None:
        remedy = f"`encamp node drain -disable {node.id[:8]}` ends its drain."
    return Alert(
        id=f"node/{node.name}/fault", summary=f"node {node.name}", node_id=node.id, details=(remedy,)
    )


def _about_volume(state: State, subject: Subject) -> Alert | None:
    namespace = subject.namespace
    if subject.kind == "CSI volume":
        if state.volumes.csi.records((namespace, subject.id)) is None:
            return None
        name = subject.id
        remedy = f"`encamp volume deregister -force {name}` removes its record, and leaves its data."
    else:
        volume = next((each for each in state.volumes.all() if each.id == subject.id), None)
        if volume is None:
            return None
        name = volume.name
        remedy = f"`encamp volume create -id {volume.id[:8]} FILE` changes it, such as its backup block."
        if volume.step:
            remedy = f"`encamp volume cancel {volume.id[:8]}` ends its operation."
    return Alert(
        id=f"cluster/fault/{namespace}/{name}",
        summary=f"volume {name}",
        namespace=namespace,
        details=(remedy,),
    )
