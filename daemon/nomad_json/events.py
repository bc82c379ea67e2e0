"""The JSON of the event stream. Pure."""

from typing import Any

from daemon.api.events import PAYLOADS, Event, EventBatch
from daemon.model.alloc import Allocation
from daemon.model.base import Wire, decode
from daemon.model.security.acl import Policy, TokenStub
from daemon.model.security.login import AuthMethodStub
from daemon.nomad_json.acl import ttl_text
from daemon.nomad_json.allocs import alloc_json
from daemon.nomad_json.write import ZERO_TIME, to_nomad

_NOT_IN_EVENTS: dict[type, dict[str, Any]] = {
    Policy: {"RulesJSON": None},
    AuthMethodStub: {"Config": None, "MaxTokenTTL": "0s", "TokenLocality": "", "TokenNameFormat": ""}
    | {"CreateTime": ZERO_TIME, "ModifyTime": ZERO_TIME},
}


def batch_json(batch: EventBatch) -> dict[str, Any]:
    """One line of the stream. A topic that only a newer server knows is left out."""
    events = [_event(each, batch.index) for each in batch.events if each.topic in PAYLOADS]
    return {"Index": batch.index, "Events": events} if events else {}


def _object(row: Wire) -> dict[str, Any]:
    """An event has the keys of the whole object, also where it carries only a stub."""
    if isinstance(row, Allocation):
        return alloc_json(row, None)
    shown: dict[str, Any] = to_nomad(row)
    if isinstance(row, TokenStub):
        roles = [{"Name": ""} | role for role in shown["Roles"] or ()] or shown["Roles"]
        return shown | {"SecretID": "", "ExpirationTTL": ttl_text(row), "Roles": roles}
    return _NOT_IN_EVENTS.get(type(row), {}) | shown


def _event(event: Event, index: int) -> dict[str, Any]:
    key, kind = PAYLOADS[event.topic]
    payload: dict[str, Any] = {key: _object(decode(event.row, kind))} if event.row else {}
    if event.topic in ("Job", "Variable"):
        payload["Deleted"] = event.is_deleted
    return {
        "Topic": event.topic,
        "Type": event.type,
        "Key": event.key,
        "Namespace": event.namespace,
        "FilterKeys": event.filter_keys or None,
        "Index": index,
        "Payload": payload,
    }
