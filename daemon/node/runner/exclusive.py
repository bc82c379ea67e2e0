"""Decides which allocations on a node must end before another one may start. Pure.

Theory: the servers reuse a name, a port, a core or a device as soon as they consider its owner stopped or lost. The
node may still be running that owner. So an allocation that needs something of an older allocation here waits until
nothing is left of the older one. A name becomes free only if its owner shall end: a canary runs at the same time as the
allocation that it may replace. An allocation only waits for older ones, so that no two wait for each other.
"""

from collections.abc import Iterable

from daemon.model.alloc import Allocation

Claim = tuple[str, ...]


def exclusive(alloc: Allocation) -> frozenset[Claim]:
    """What only one allocation of a node may have: host ports, whole cores, device instances."""
    resources = alloc.allocated_resources
    claims: list[Claim] = [
        ("port", str(port.value))
        for port in resources.shared.ports
        if port.value and not port.ignore_collision
    ]
    for task in resources.tasks.values():
        claims += [("core", str(core)) for core in task.reserved_cores]
        claims += [
            ("device", device.vendor, device.type, device.name, id_)
            for device in task.devices
            for id_ in device.device_ids
        ]
    return frozenset(claims)


def allocs_to_await(alloc: Allocation, others: Iterable[tuple[Allocation, bool]]) -> list[str]:
    """Ids of the allocations that must end before `alloc` may start. `others` says for each whether it shall end."""
    needs = exclusive(alloc)

    def must_await(other: Allocation, is_leaving: bool) -> bool:
        # with start-first, the predecessor (`overlaps`) keeps running until this allocation is healthy
        if other.id == alloc.previous_allocation and other.id != alloc.overlaps:
            return True
        is_older = (other.create_index, other.id) < (alloc.create_index, alloc.id)  # the id breaks ties
        if not is_older:
            return False
        same_name = other.name == alloc.name and other.namespace == alloc.namespace
        if is_leaving and same_name:
            return True
        return bool(needs) and not needs.isdisjoint(exclusive(other))

    return [other.id for other, is_leaving in others if must_await(other, is_leaving)]
