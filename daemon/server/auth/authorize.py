"""Finds the object that a request is about, and authorizes the request in the namespace of that object."""

from __future__ import annotations

from operator import attrgetter
from typing import Any

from daemon.api.access import Capable, Filtered, InNamespace, OnNamed, OnVariable, Role, Target
from daemon.api.rights import variable_name
from daemon.model.job import Job
from daemon.rpc.dispatch import Call
from daemon.server.queries import find, find_job, namespace_of
from daemon.state.state import State

#: drivers that keep a command of `alloc exec` away from the node's files.
_ISOLATING = ("exec", "java", "docker", "podman")


def find_and_authorize(state: State, request: Any, call: Call) -> None:
    """Set the call's target, if its operation names one.

    Raises: PermissionDenied; NotFound, also for an object in a namespace where the caller has no rights; InvalidInput.
    """
    needs = call.operation.needs
    of: Target | None = getattr(needs, "of", None)
    named: Any = getattr(request, of.field) if of is not None else None
    if of is not None and of.kind == "submitted job":
        call.target = named
    elif of is not None and of.kind not in ("job", "node"):
        call.target = find(state, of.kind, named, call.rights.has_any)
    # before the lookup, so that a refused caller does not learn which jobs and nodes exist
    authorize(state, request, call)
    if of is not None and of.kind == "job":
        call.target = find_job(state, namespace_of(request.namespace), named)
    elif of is not None and of.kind == "node":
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
        # a node that asks about itself has passed the check of its role
        if call.bearer is not None or call.caller.role is not Role.NODE:
            call.require(capability)
    elif isinstance(needs, OnVariable):
        namespace = namespace_of(request.namespace)
        path = request.path.strip("/")
        stored = state.variables.get(namespace, path)
        if not rights.has_variable(capability, namespace, path, stored.jobs if stored is not None else ()):
            call.require(capability, variable_name(namespace, path))
    else:
        namespace = _namespace(request, call)
        if isinstance(needs, Filtered) and namespace == "*" and rights.has_somewhere(capability):
            return
        if capability != "list-variables":
            call.require(capability, namespace)
        elif not rights.lists_variables_in(namespace):
            call.require(capability, variable_name(namespace, ""))
        if capability == "alloc-exec" and not _is_isolated(state, request, call):
            call.require("alloc-node-exec", namespace)


def _namespace(request: Any, call: Call) -> str:
    """The target's namespace. For a submitted job, the request overrides the job file."""
    target = call.target
    if target is None or (isinstance(target, Job) and request.namespace):
        return namespace_of(request.namespace)
    return namespace_of(target.namespace)


def _is_isolated(state: State, request: Any, call: Call) -> bool:
    alloc = call.target
    job = state.job_version(alloc.namespace, alloc.job_id, alloc.job_version)
    group = job.group(alloc.task_group) if job is not None else None
    return group is not None and all(
        task.driver in _ISOLATING for task in group.tasks if request.task in ("", task.name)
    )


def require_volumes(job: Job, call: Call) -> None:
    """Raises PermissionDenied, unless the caller may mount the job's volumes as it asks, and run its CSI plugins."""
    for group in job.task_groups:
        for volume in group.volumes.values():
            if volume.type == "csi":
                call.require("csi-mount-volume", job.namespace)
            if volume.type != "csi" or volume.source not in job.denied_host_volumes:
                call.require(volume.mount_capability, volume.source)
        if group.csi_plugin_ids:
            call.require("csi-register-plugin", job.namespace)
