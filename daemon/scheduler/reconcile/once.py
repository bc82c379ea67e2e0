"""Groups of a service job that run once: which of their completed allocations still count. Pure.

Theory: a completed allocation keeps its name, as in a batch job, until a new version changes what it would run.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus


def without_outdated(
    allocs: Iterable[Allocation], is_changed: Callable[[Allocation], bool]
) -> list[Allocation]:
    """The allocations, without the completed ones whose work must be done again."""
    ordered = sorted(allocs, key=lambda alloc: alloc.create_index)
    newest = {alloc.name: alloc.id for alloc in ordered}
    return [
        alloc
        for alloc in ordered
        if alloc.client_status != ClientStatus.COMPLETE
        or (newest[alloc.name] == alloc.id and not is_changed(alloc))
    ]
