"""Views of dynamic host volumes. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from daemon.api.volumes import VolumeResponse
from daemon.cli.text import Cell, Report, pairs, section, short, size, status, table
from daemon.cli.views.jobs import alloc_table
from daemon.model.base import to_plain
from daemon.model.volume import DynamicVolume

_HEADER = ("ID", "Name", "Namespace", "Plugin ID", "Node ID", "Node Pool", "State")


def _cells(row: DynamicVolume, verbose: bool) -> list[Cell]:
    node = short(row.node_id, verbose)
    return [
        short(row.id, verbose),
        row.name,
        row.namespace,
        row.plugin_id,
        node,
        row.node_pool,
        status(row.state),
    ]


def volumes(rows: Sequence[DynamicVolume], *, verbose: bool) -> Report:
    """The table of `volume list`."""
    return table(_HEADER, (_cells(row, verbose) for row in rows)) if rows else ["No dynamic host volumes"]


def whole(found: VolumeResponse, now_ns: int, *, verbose: bool) -> Report:
    """One volume, with its allocations and claims."""
    volume = found.volume
    items = list(zip(_HEADER, _cells(volume, True), strict=True))
    if volume.state_description:
        items.append(("Reason", volume.state_description))
    items += [("Capacity", size(volume.capacity_bytes)), ("Host Path", volume.host_path)]
    items += [("Capability", ", ".join(each)) for each in volume.capabilities]
    lines = pairs(items)
    lines += section("Allocations", alloc_table(found.allocations, now_ns, verbose=verbose, by_node=True))
    if found.claims:
        rows = [(each.job_id, each.task_group, short(each.alloc_id, verbose)) for each in found.claims]
        lines += section("Claims", table(("Job ID", "Task Group", "Alloc ID"), rows))
    return lines


def plain(volume: DynamicVolume) -> dict[str, Any]:
    """A volume for `-json`, with the capabilities in Nomad's form."""
    found: dict[str, Any] = to_plain(volume)
    modes = [
        {"AccessMode": access, "AttachmentMode": attachment}
        for access, attachment in found.pop("Capabilities")
    ]
    return {**found, "RequestedCapabilities": modes}
