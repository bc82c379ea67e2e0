"""The JSON of the event stream. Pure."""

from __future__ import annotations

from typing import Any

from daemon.api.events import PAYLOADS, Event, EventBatch
from daemon.model.base import decode
from daemon.nomad_json.write import to_nomad


def batch_json(batch: EventBatch) -> dict[str, Any]:
    """One line of the stream. A topic that only a newer server knows is left out."""
    events = [_event(each, batch.index) for each in batch.events if each.topic in PAYLOADS]
    return {"Index": batch.index, "Events": events} if events else {}


def _event(event: Event, index: int) -> dict[str, Any]:
    key, kind = PAYLOADS[event.topic]
    payload = {key: to_nomad(decode(event.row, kind))} if event.row else {}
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
