"""Devices of a node: which there are, their facts, and what they are doing. Pure."""

from collections.abc import Sequence

from daemon.api.devices import DeviceFigure, DeviceUsage
from daemon.cli.terminal.text import Cell, Report, clean, pairs, status, table
from daemon.model.node import Node


def devices(node: Node) -> Report:
    """All instances, and why one gets no new tasks."""
    rows: list[list[Cell]] = [
        [group.key, one.id, status("healthy" if one.healthy else "unhealthy"), one.health_description]
        for group in node.node_resources.devices
        for one in group.instances
    ]
    return table(("Device Group", "ID", "Health", "Message"), rows) if rows else []


def attributes(node: Node) -> Report:
    """The facts that constraints of jobs can use, by group."""
    items = [
        (f"{group.key} {name}", value)
        for group in node.node_resources.devices
        for name, value in sorted(group.attributes.items())
    ]
    return pairs(items)


def usage(measured: Sequence[DeviceUsage], *, verbose: bool = False) -> Report:
    """One line for each device with its most important figure; with `verbose`, one for each figure."""
    rows: list[list[Cell]] = [
        [f"{one.vendor}/{one.type}/{one.name}", one.id, one.pci_bus_id, name, _amount(figure)]
        for one in measured
        for name, figure in sorted(one.figures.items())
        if verbose or name == one.summary
    ]
    return table(("Device Group", "ID", "PCI Bus ID", "Figure", "Value"), rows) if rows else []


def of_task(measured: Sequence[DeviceUsage]) -> list[str]:
    """All figures of a task's devices, one line for each device."""
    return [
        clean(
            f"Device {one.id}: "
            + ", ".join(f"{name} {_amount(figure)}" for name, figure in sorted(one.figures.items()))
        )
        for one in measured
    ]


def _amount(figure: DeviceFigure) -> str:
    """The value with its limit and unit, without needless zeros."""
    value = f"{figure.value:.10g}" if figure.limit is None else f"{figure.value:.10g}/{figure.limit:.10g}"
    return f"{value} {figure.unit}".rstrip()
