"""Finds the object that a request is about, and authorizes the request in the namespace of that object."""

from __future__ import annotations

from typing import Any

from daemon.api.access import InNamespace, Target, authorize
from daemon.rpc.dispatch import Call
from daemon.server.queries import find, find_job, namespace_of
from daemon.state.state import State


def find_and_authorize(state: State, request: Any, call: Call) -> Any:
    """The target of the request; None when its operation names none.

    Raises: PermissionDenied; NotFound, also for an object in a namespace where the caller has no rights; InvalidInput.
    """
    needs, name = call.operation.needs, call.operation.name
    of: Target | None = getattr(needs, "of", None)
    named: Any = getattr(request, of.field) if of is not None else None
    if of is not None and of.kind not in ("job", "submitted job"):
        target = find(state, of.kind, named, call.rights.has_any)
        if isinstance(needs, InNamespace):
            authorize(name, needs, call.caller, target.namespace)
        return target
    if not isinstance(needs, InNamespace):
        return None
    is_submitted = of is not None and of.kind == "submitted job"
    namespace = namespace_of(request.namespace or (named.namespace if is_submitted else ""))
    # before the lookup, so that a refused caller does not learn which jobs exist
    authorize(name, needs, call.caller, namespace)
    return named if of is None or is_submitted else find_job(state, namespace, named)
