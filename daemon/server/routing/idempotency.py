"""Rebuilds the first answer to a write, for a copy of the write that comes later."""

from collections.abc import Callable
from typing import Any

from daemon.api import catalog as api
from daemon.api.operation import Operation
from daemon.model.errors import NotFound, rebuild
from daemon.model.job import VersionTag
from daemon.model.releases.env_overrides import changed_groups
from daemon.model.write import Written
from daemon.server.queries import namespace_of, written_stub
from daemon.state.state import State

#: answers that contain something stored, which is read again.
_SHOWN: dict[str, Callable[[State, Any, int], dict[str, Any]]] = {
    api.SCHEDULER_SET_CONFIG.name: lambda state, request, version: {
        "scheduler_config": state.scheduler_config,
        "updated": True,
    },
    api.AUTOPILOT_SET_CONFIG.name: lambda state, request, version: {"config": state.autopilot},
    api.JOB_EVALUATE.name: lambda state, request, version: {"job_modify_index": _job_index(state, request)},
    api.ENV_CHANGE.name: lambda state, request, version: _env_change(state, request, version),
    api.JOB_TAG.name: lambda state, request, version: {"tag": _tag(state, request, version)},
}


def first_answer(operation: Operation[Any, Any], request: Any, first: Written, state: State) -> Any:
    """The answer that the caller got, or would have got.

    Raises: the error with which the write was refused.
    """
    if first.refused is not None:
        raise rebuild(*first.refused)
    told, index = first.answer, first.index
    version = told.get("reverted_version", -1)
    said = {
        **told,
        "index": index,
        "eval_create_index": index if told.get("eval_id") else 0,
        "node_modify_index": index,
        "deployment_modify_index": index,
        "dispatched_job_id": told.get("job_id", ""),
        "job_create_index": told.get("create_index", 0),
        "reverted_job_version": version if version >= 0 else None,
    }
    if operation.response is api.NodeEvalsResponse:
        said["eval_ids"] = tuple(sorted(each.id for each in state.evals() if each.create_index == index))
    if operation.response is api.VariableWriteResponse:
        said["variable"] = written_stub(state, request, index)
    if operation is api.RUN_ONCE:
        said |= _run(state, request, told["job_id"])
    if operation.name in _SHOWN:
        said |= _SHOWN[operation.name](state, request, told.get("version", 0))
    return operation.response(
        **{name: said[name] for name in operation.response.__struct_fields__ if name in said}
    )


def _run(state: State, request: Any, run_id: str) -> dict[str, Any]:
    """Raises: NotFound."""
    job = state.job(namespace_of(request.namespace), run_id)
    if job is None or job.run is None:
        raise NotFound(f'the run "{run_id}" has been removed')
    return {"task": job.run.task, "exclusive_data": job.run.exclusive_data}


def _env_change(state: State, request: Any, version: int) -> dict[str, Any]:
    namespace = namespace_of(request.namespace)
    before = state.job_version(namespace, request.job_id, version - 1)
    after = state.job_version(namespace, request.job_id, version)
    groups = changed_groups(before, after) if before is not None and after is not None else ()
    # a change of a job makes a version after the first
    return {"is_changed": True, "job_exists": version > 0, "groups": groups}


def _job_index(state: State, request: Any) -> int:
    job = state.job(namespace_of(request.namespace), request.id)
    return job.job_modify_index if job is not None else 0


def _tag(state: State, request: Any, version: int) -> VersionTag | None:
    job = state.job_version(namespace_of(request.namespace), request.job_id, version)
    return job.version_tag if job is not None else None
