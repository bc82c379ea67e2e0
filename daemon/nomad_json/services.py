"""The shapes of service registrations. Pure."""

from typing import Any

from daemon.model.networking.service import ServiceInstance
from daemon.nomad_json.shapes import shape


def _with_status(instance: ServiceInstance, found: dict[str, Any]) -> None:
    """Nomad has no such key. An instance without checks looks exactly as it does there."""
    if instance.status:
        found["Status"] = instance.status.value


shape(
    ServiceInstance,
    finish=_with_status,
    never_null=("tags",),
    hidden=("task", "meta", "status", "nomad_only", "pass_time_ns", "is_suspected"),
)
