"""Dispatch: checks a request against its parameterized job, and creates the child job. Pure."""

import re

import msgspec

from daemon.api import catalog as api
from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput
from daemon.model.job import Job
from daemon.model.runs.payload import PAYLOAD_BYTES_MAX, pack_payload
from daemon.server.controllers.launches.periodic import launch_of

PRIORITY_MAX = 100
_PREFIX = re.compile(r"[A-Za-z0-9._-]{1,64}")
TOKEN_CHARS_MAX = 256


def check_dispatch(parent: Job, request: api.JobDispatchRequest) -> None:
    """Raises InvalidInput with everything that is wrong with the request."""
    config = parent.parameterized_job
    if config is None:
        raise InvalidInput(f"job {parent.id!r} is not parameterized: it cannot be dispatched")
    problems: list[str] = []
    if parent.stop:
        problems.append("the job is stopped; run it again first")
    if config.payload == "forbidden" and request.payload:
        problems.append("the job takes no payload")
    if config.payload == "required" and not request.payload:
        problems.append("the job needs a payload")
    if len(request.payload) > PAYLOAD_BYTES_MAX:
        problems.append(f"the payload has {len(request.payload)} bytes, more than {PAYLOAD_BYTES_MAX}")
    missing = [key for key in config.meta_required if key not in request.meta]
    if missing:
        problems.append(f"missing meta: {', '.join(missing)}")
    known = {*config.meta_required, *config.meta_optional}
    unknown = sorted(key for key in request.meta if key not in known)
    if unknown:
        listed = ", ".join(sorted(known)) or "none"
        problems.append(f"meta that the job does not take: {', '.join(unknown)} (it takes: {listed})")
    if request.priority and not 1 <= request.priority <= PRIORITY_MAX:
        problems.append(f"priority must be from 1 to {PRIORITY_MAX}, not {request.priority}")
    if request.id_prefix_template and not _PREFIX.fullmatch(request.id_prefix_template):
        problems.append(
            "the id prefix may contain only letters, digits, dots, - and _, and at most 64 characters"
        )
    if len(request.idempotency_token) > TOKEN_CHARS_MAX:
        problems.append(f"the idempotency token is longer than {TOKEN_CHARS_MAX} characters")
    if problems:
        reason = ""
        if unknown:
            reason = "meta_unknown"
        elif missing:
            reason = "meta_missing"
        raise InvalidInput(
            f"job {parent.id!r} cannot be dispatched: {'; '.join(problems)}",
            problems=problems,
            reason=reason,
            keys=" ".join(unknown or missing),
        )


def dispatched_child(
    parent: Job, request: api.JobDispatchRequest, now_ns: int, day_ns: int, suffix: str
) -> Job:
    """The child: the parent's spec with payload, meta and priority of the request.

    Its id is PARENT/dispatch-[prefix-]UNIX-8hex.
    """
    prefix = f"{request.id_prefix_template}-" if request.id_prefix_template else ""
    id_ = f"{parent.id}/dispatch-{prefix}{day_ns // NS_PER_S}-{suffix}"
    child = launch_of(parent, id_, now_ns)
    # optional meta that is not given is empty; otherwise a program that reads it would get the text of the variable
    optional = dict.fromkeys(parent.parameterized_job.meta_optional, "") if parent.parameterized_job else {}
    return msgspec.structs.replace(
        child,
        parameterized_job=None,
        dispatched=True,
        payload=pack_payload(request.payload),
        meta={**optional, **parent.meta, **request.meta},
        priority=request.priority or parent.priority,
        dispatch_idempotency_token=request.idempotency_token,
        max_running=parent.max_running if parent.periodic is not None else 0,
    )
