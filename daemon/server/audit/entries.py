"""The lines of the audit log, in the shape of Nomad's. Pure.

Theory: a line is made of fields that name things, never of a whole request or answer. Only a refusal, for lack of
rights or by the limits of a namespace, has its message recorded; other errors may quote a job or a variable.
"""

import json
import re
from collections.abc import Iterable
from datetime import UTC, datetime
from fnmatch import fnmatchcase
from typing import Any

import msgspec

from daemon.api.access import InNamespace
from daemon.config.settings import AuditFilter
from daemon.model.base import NS_PER_S, decode
from daemon.model.errors import EncampError, PermissionDenied
from daemon.model.scopes import NAMESPACE_LIMIT
from daemon.model.security.acl import Link
from daemon.model.security.join_token import PREFIX
from daemon.rpc.dispatch import Call
from daemon.server.audit.subjects import details_of, field_of, object_of
from daemon.state.state import State
from daemon.state.token_table import hash_of

RECEIVED, COMPLETE = "OperationReceived", "OperationComplete"
_STATUS = {
    "invalid": 400,
    "denied": 403,
    "not_found": 404,
    "conflict": 409,
    "unavailable": 503,
    "deadline": 504,
}
_CHARS_MAX = 256
_ERROR_CHARS_MAX = 1024
_POLICIES_MAX = 16
#: fields of answers with the id that the servers have given to an object.
_CREATED = (
    "token.accessor_id",
    "role.id",
    "binding_rule.id",
    "volume.id",
    "join_token.id",
    "dispatched_job_id",
)
_FIELD = re.compile(r"\{([\w.]+)\}")


def iso(wall_ns: int) -> str:
    """A time in UTC. All have the same length, so they sort as text."""
    return f"{datetime.fromtimestamp(wall_ns // NS_PER_S, UTC):%Y-%m-%dT%H:%M:%S}.{wall_ns % NS_PER_S:09d}Z"


def line(payload: dict[str, Any], id_: str, wall_ns: int) -> bytes:
    """One entry. It is ASCII without control characters, whatever a caller has sent."""
    now = iso(wall_ns)
    whole = {"id": id_, "type": "audit", "timestamp": now, "version": 1, **payload}
    entry = {"created_at": now, "event_type": "audit", "payload": whole}
    return json.dumps(entry, separators=(",", ":")).encode() + b"\n"


def auth_of(state: State, call: Call, request: Any) -> dict[str, Any]:
    """Who has made a request."""
    caller, bearer = call.caller, call.bearer
    key = state.keys.get(caller.key) if caller.key else None
    found: dict[str, Any] = {
        "kind": "key" if caller.key else caller.role.value,
        "name": key.name if key else "",
    }
    if bearer is None:
        pass
    elif bearer.kind == "workload":
        found = {"kind": "workload", "name": bearer.name, "allocation_id": bearer.id}
    elif bearer.kind == "token":
        found = {"kind": "token", "name": bearer.name, "accessor_id": bearer.id}
        if (token := state.acl.tokens.get(bearer.id)) is not None:
            found |= {"global": token.global_, "create_time": iso(token.create_time_ns)}
    elif getattr(request, "token", ""):
        found = {"kind": "unknown-token", "name": ""}
    else:
        found = {"kind": "anonymous", "name": "Anonymous Token", "accessor_id": "anonymous"}
    policies = [each.name for each in call.rights.policies[:_POLICIES_MAX]]
    more = {"policies": policies, "key": caller.key, "node_id": caller.node_id}
    return found | {name: value for name, value in more.items() if value}


def request_of(state: State, call: Call, request: Any) -> dict[str, Any]:
    """What was asked, and from where. `request`: None if it was refused before it was decoded."""

    def shown(value: object) -> str:
        text = str(value)[:_CHARS_MAX]
        # people confuse the accessor of a token with its secret
        return "(secret)" if PREFIX in text or state.acl.tokens.with_hash(hash_of(text)) is not None else text

    def plain(value: Any) -> Any:
        if isinstance(value, tuple):
            return [plain(each) for each in value[:_POLICIES_MAX]] + ["..."] * (len(value) > _POLICIES_MAX)
        if isinstance(value, Link):
            return shown(value.name or value.id)
        if isinstance(value, msgspec.Struct):
            return {name: plain(each) for name, each in msgspec.structs.asdict(value).items()}
        return value if value is None or isinstance(value, int | float) else shown(value)

    verb, _, route = (call.operation.http or f"RPC {call.operation.name}").partition(" ")
    found: dict[str, Any] = {
        "operation": verb,
        "endpoint": _FIELD.sub(lambda field: shown(field_of(request, field[1])), route),
        "rpc": call.operation.name,
        "object": shown(field_of(call.target, "id") or object_of(call.operation.name, request)),
        "request_meta": {"remote_address": call.caller.address[:_CHARS_MAX]},
    }
    if details := details_of(call.operation.name, request):
        found["details"] = {name: plain(value) for name, value in details.items()}
    if request is not None and isinstance(call.operation.needs, InNamespace):
        # a request overrides the namespace of a submitted job, but not that of an object that was found by its id
        named = (field_of(call.target, "namespace"), request.namespace)
        is_submitted = call.target is getattr(request, "job", None)
        found["namespace"] = {"id": shown(next(filter(None, named[:: -1 if is_submitted else 1]), "default"))}
    return found


def response_of(call: Call, error: BaseException | None, answer: bytes) -> dict[str, Any]:
    if isinstance(error, EncampError):
        said = error.message[:_ERROR_CHARS_MAX] if isinstance(error, PermissionDenied) else error.code
        if limits := error.details.get("limits"):
            said = f"{NAMESPACE_LIMIT}: {'; '.join(limits)}"[:_ERROR_CHARS_MAX]
        return {"status_code": _STATUS.get(error.code, 500), "error": said}
    if error is not None:
        is_bug = isinstance(error, Exception)
        return {"status_code": 500 if is_bug else 499, "error": "internal" if is_bug else "cancelled"}
    kind = call.operation.response
    path = next((each for each in _CREATED if each.partition(".")[0] in kind.__struct_fields__), "")
    return {"status_code": 200, **({"id": field_of(decode(answer, kind), path)} if path and answer else {})}


def is_filtered(filters: Iterable[AuditFilter], stage: str, request: dict[str, Any]) -> bool:
    """Whether the configuration leaves a line out."""

    def matches(patterns: tuple[str, ...], *texts: str) -> bool:
        return any(fnmatchcase(text, pattern) for pattern in patterns for text in texts)

    return any(
        matches(each.stages, stage)
        and matches(each.operations, request["operation"], request["rpc"])
        and matches(each.endpoints, request["endpoint"].partition("?")[0])
        for each in filters
    )
