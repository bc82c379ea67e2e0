"""The ports of one allocation. Pure."""

from __future__ import annotations

from daemon.model.alloc import Allocation


def ports_of(alloc: Allocation) -> tuple[int, ...]:
    """The host ports that the allocation uses."""
    return tuple(port.value for port in alloc.allocated_resources.shared.ports if port.value)
