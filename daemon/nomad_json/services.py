"""The shapes of service registrations. Pure."""

from __future__ import annotations

from daemon.model.service import ServiceInstance
from daemon.nomad_json.shapes import shape

shape(ServiceInstance, never_null=("tags",), hidden=("task", "meta", "status", "nomad_only"))
