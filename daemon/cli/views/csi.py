"""Views of CSI volumes and plugins. Pure."""

from collections.abc import Sequence
from typing import Any

from daemon.api.csi import CSIPlugin, CSIVolumeStatus
from daemon.cli.terminal.text import Cell, Report, pairs, section, short, size, status, table
from daemon.model.base import to_plain
from daemon.model.storage.csi import CSIAttachment, Topology

_HEADER = ("ID", "Name", "Namespace", "Plugin ID", "State", "Claims")


def _cells(row: CSIVolumeStatus) -> list[Cell]:
    volume, claims = row.volume, sum(len(each.claims) for each in row.attachments)
    return [volume.id, volume.name, volume.namespace, volume.plugin_id, status(volume.state), str(claims)]


def volumes(rows: Sequence[CSIVolumeStatus]) -> Report:
    """The table of CSI volumes."""
    return table(_HEADER, map(_cells, rows)) if rows else ["No CSI volumes"]


def whole(found: CSIVolumeStatus, *, verbose: bool) -> Report:
    """One volume, with its attachments and claims, and what each waits for."""
    volume = found.volume
    items = list(zip(_HEADER[:-1], _cells(found), strict=False))
    if volume.state_description:
        items.append(("Reason", volume.state_description))
    items += [("External ID", volume.external_id), *_health(found.plugin)]
    items += [("Capacity", size(volume.capacity_bytes))] if volume.capacity_bytes else []
    items += [("Access Mode", each) for each in volume.access_modes]
    items += [("Topology", _topology(each)) for each in volume.topologies]
    lines = pairs(items)
    if not found.attachments:
        return lines
    nodes = [(short(row.node_id, verbose), row.state, reason(row)) for row in found.attachments]
    claims = [
        (
            short(each.alloc_id, verbose),
            each.name,
            short(row.node_id, verbose),
            "read" if each.read_only else "write",
            each.state,
            each.waits_for and f"waits for {each.waits_for}",
        )
        for row in found.attachments
        for each in row.claims
    ]
    lines += section("Attachments", table(("Node ID", "State", "Reason"), nodes))
    header = ("Alloc ID", "Name", "Node ID", "Access", "State", "Reason")
    return lines + section("Claims", table(header, claims) if claims else [])


def reason(row: CSIAttachment) -> str:
    """Why an attachment is not in its next state yet."""
    return "; ".join(filter(None, (row.waits_for and f"waits for {row.waits_for}", row.error)))


def plain(found: CSIVolumeStatus) -> dict[str, Any]:
    """A volume for `-json`."""
    volume: dict[str, Any] = to_plain(found.volume)
    del volume["Secret"]
    return {"Type": "csi", **volume, "Attachments": found.attachments, "Plugin": found.plugin}


def _topology(segments: Topology) -> str:
    return ", ".join(f"{key}={value}" for key, value in sorted(segments.items()))


def _health(found: CSIPlugin) -> list[tuple[str, Cell]]:
    return [
        ("Controllers Healthy", f"{found.controllers_healthy}/{found.controllers_expected}"),
        ("Nodes Healthy", f"{found.nodes_healthy}/{found.nodes_expected}"),
    ]


def plugins(rows: Sequence[CSIPlugin]) -> Report:
    """The table of `plugin status`."""
    cells = ([row.id, row.provider, *(cell for _, cell in _health(row))] for row in rows)
    header = ("ID", "Provider", "Controllers Healthy", "Nodes Healthy")
    return table(header, cells) if rows else ["No CSI plugins"]


def plugin(found: CSIPlugin, *, verbose: bool) -> Report:
    """One plugin with its tasks."""
    items: list[tuple[str, Cell]] = [
        ("ID", found.id),
        ("Provider", found.provider),
        ("Version", found.version),
    ]
    rows: list[list[Cell]] = [
        [
            short(each.info.alloc_id, verbose),
            each.node_name,
            each.info.type,
            status("healthy" if each.info.healthy else "unhealthy"),
            _topology(each.info.topology),
            each.info.health_description,
        ]
        for each in found.instances
    ]
    header = ("Alloc ID", "Node", "Type", "Health", "Topology", "Reason")
    return pairs([*items, *_health(found)]) + section("Tasks", table(header, rows) if rows else [])
