"""Finds the object that a request is about, and authorizes the request in the namespace of that object."""

from operator import attrgetter
from typing import Any

from daemon.api.access import Capable, Filtered, InNamespace, OnNamed, OnVariable, Role, Target
from daemon.api.rights import Rights, variable_name
from daemon.api.runs import ALLOC_ATTACH
from daemon.model.job import Job, Task
from daemon.model.security.capabilities import ISOLATING_DRIVERS
from daemon.rpc.dispatch import Call
from daemon.server.queries import find, find_job, namespace_of
from daemon.state.state import State


def find_and_authorize(state: State, request: Any, call: Call) -> None:
    """Set the call's target, if its operation names one.

    Raises: PermissionDenied; NotFound, also for an object in a namespace where the caller has no rights; InvalidInput.
    """
    needs = call.operation.needs
    target: Target | None = getattr(needs, "of", None)
    if target is None:
        authorize(state, request, call)
        return
    named: Any = getattr(request, target.field)
    if target.kind == "submitted job":
        call.target = named
    elif target.kind not in ("job", "node"):
        call.target = find(state, target.kind, named, call.rights.has_any)
    authorize(state, request, call)
    # jobs and nodes are looked up only now, so that a refused caller does not learn which ones exist
    if target.kind == "job":
        call.target = find_job(state, namespace_of(request.namespace), named)
    elif target.kind == "node":
        call.target = find(state, "node", named)


def authorize(state: State, request: Any, call: Call) -> None:
    """Raises PermissionDenied, unless the caller has what the operation needs."""
    needs = call.operation.needs
    rights = call.rights
    if not isinstance(needs, Capable) or needs.capability in rights.everywhere:
        return
    capability = needs.capability
    if isinstance(needs, OnNamed):
        call.require(capability, attrgetter(needs.field)(request))
    elif not isinstance(needs, InNamespace):
        # a node needs no capability to ask about itself: the check of its role was enough
        is_node = call.bearer is None and call.caller.role is Role.NODE
        if not is_node:
            call.require(capability)
    elif isinstance(needs, OnVariable):
        namespace = namespace_of(request.namespace)
        path = request.path.strip("/")
        stored = state.variables.get(namespace, path)
        if not rights.has_variable(capability, namespace, path, stored.jobs if stored is not None else ()):
            call.require(capability, variable_name(namespace, path))
    else:
        _authorize_in_namespace(state, request, call, needs)


def _authorize_in_namespace(state: State, request: Any, call: Call, needs: InNamespace) -> None:
    capability: str = needs.capability
    namespace = _namespace(request, call)
    if isinstance(needs, Filtered) and namespace == "*" and call.rights.has_somewhere(capability):
        return  # the handler leaves out the namespaces that the caller may not see
    if capability == "list-variables":
        if not call.rights.lists_variables_in(namespace):
            call.require(capability, variable_name(namespace, ""))
        return
    capability = deciding_capability(call.rights, capability, namespace)
    call.require(capability, namespace)
    if capability == "alloc-exec" and call.target is not None and not _is_isolated(state, request, call):
        call.require("alloc-node-exec", namespace)
    if call.operation is ALLOC_ATTACH:
        call.require("dispatch-job", namespace)


def require_exec(task: Task, namespace: str, call: Call) -> None:
    """Raises PermissionDenied, unless the caller may run commands in such a task."""
    call.require("alloc-exec", namespace)
    if task.driver not in ISOLATING_DRIVERS:
        call.require("alloc-node-exec", namespace)


def deciding_capability(rights: Rights, capability: str, namespace: str) -> str:
    """Without `alloc-forward`, a caller reaches the ports of those tasks in which it may run commands."""
    lacks_forward = capability == "alloc-forward" and not rights.has(capability, namespace)
    return "alloc-exec" if lacks_forward and rights.has("alloc-exec", namespace) else capability


def _namespace(request: Any, call: Call) -> str:
    """The target's namespace. For a submitted job, the request overrides the job file."""
    target = call.target
    if target is None or (isinstance(target, Job) and request.namespace):
        return namespace_of(request.namespace)
    return namespace_of(target.namespace)


def _is_isolated(state: State, request: Any, call: Call) -> bool:
    """Whether the task that `alloc exec` names has an isolating driver; if it names none, whether all tasks do."""
    alloc = call.target
    group = state.volumes.group_of(alloc)
    return group is not None and all(
        task.driver in ISOLATING_DRIVERS for task in group.tasks if request.task in ("", task.name)
    )


def require_volumes(job: Job, call: Call) -> None:
    """Raises PermissionDenied, unless the caller may mount the job's volumes as it asks, and run its CSI plugins."""
    for capability, name in volume_capabilities(job):
        call.require(capability, name)


def volume_capabilities(job: Job) -> list[tuple[str, str]]:
    """What the submitter of a job needs for its volumes, each with the namespace or the volume that it is about."""
    capabilities = []
    for group in job.task_groups:
        for volume in group.volumes.values():
            if volume.type == "csi":
                capabilities.append(("csi-mount-volume", job.namespace))
            may_get_host_volume = volume.type != "csi" or volume.source not in job.denied_host_volumes
            if may_get_host_volume:
                capabilities.append((volume.mount_capability, volume.source))
        if group.csi_plugin_ids:
            capabilities.append(("csi-register-plugin", job.namespace))
    return list(dict.fromkeys(capabilities))
