"""The shapes of nodes, and of the statistics of their machines. Pure."""

from typing import Any

from daemon.api.devices import DeviceFigure, DeviceUsage
from daemon.api.node_list import NodeStub, node_stub
from daemon.api.node_meta import NodeMetaResponse
from daemon.api.nodes import HostStatsResponse
from daemon.model.base import NS_PER_S
from daemon.model.node import (
    DrainMetadata,
    DrainStrategy,
    DriverInfo,
    HostVolume,
    Node,
    NodeDevice,
    NodeEvent,
    NodeNetwork,
    NodeQuarantine,
    NodeReserved,
    NodeResources,
)
from daemon.nomad_json.csi import info_json
from daemon.nomad_json.shapes import shape
from daemon.nomad_json.write import ZERO_TIME, time_text, to_nomad

#: Nomad's clients try a node's own address for logs, files and exec, and ask their agent when the connection fails.
#: Every agent answers for every node, and a token must not go to an address that a node has chosen. Nothing can listen
#: on port 0, so the attempt fails at once.
HTTP_ADDR = "127.0.0.1:0"


class DynamicHostVolume(HostVolume, frozen=True, kw_only=True):
    """A dynamic volume among the host volumes of its node."""

    id: str


def _ranges(numbers: tuple[int, ...]) -> str:
    """As in the configuration: "22,80-90"."""
    runs: list[list[int]] = []
    for number in sorted(numbers):
        if runs and runs[-1][1] == number - 1:
            runs[-1][1] = number
        else:
            runs.append([number, number])
    return ",".join(str(low) if low == high else f"{low}-{high}" for low, high in runs)


def _nested(each: NodeResources | NodeReserved, found: dict[str, Any], cpu: dict[str, Any]) -> None:
    found["Cpu"] = {"CpuShares": each.cpu_shares, **cpu}
    found["Memory"] = {"MemoryMB": each.memory_mb}
    found["Disk"] = {"DiskMB": each.disk_mb}


def _resources(each: NodeResources, found: dict[str, Any]) -> None:
    cores = list(each.core_ids or range(each.total_cores))
    _nested(each, found, {"TotalCpuCores": each.total_cores, "ReservableCpuCores": cores})
    found["NodeNetworks"] = [
        {
            "Mode": network.mode,
            "Device": network.device,
            "Speed": network.mbits,
            "MacAddress": "",
            "Addresses": [_address(network.ip)] if network.ip else None,
        }
        for network in each.networks
    ] or None
    found["Processors"] = {"Topology": None}


def _address(ip: str) -> dict[str, str]:
    family = "ipv6" if ":" in ip else "ipv4"
    return {"Alias": "default", "Address": ip, "Family": family, "Gateway": "", "ReservedPorts": ""}


def _reserved(each: NodeReserved, found: dict[str, Any]) -> None:
    _nested(each, found, {"ReservedCpuCores": list(each.cores) or None})
    found["Networks"] = {"ReservedHostPorts": _ranges(each.ports)}


def _flat(each: NodeResources | NodeReserved) -> dict[str, Any]:
    """The older form, which clients still read."""
    return {"CPU": each.cpu_shares, "MemoryMB": each.memory_mb, "DiskMB": each.disk_mb}


def _node(node: Node, found: dict[str, Any]) -> None:
    resources = node.node_resources
    found["Drain"] = node.drain_strategy is not None
    found["StatusUpdatedAt"] = node.status_updated_at_ns // NS_PER_S
    found["Resources"] = _flat(resources) | {"Networks": found["NodeResources"]["Networks"]}
    found["Reserved"] = _flat(node.reserved)
    for key, is_controller in (("CSIControllerPlugins", True), ("CSINodePlugins", False)):
        infos = (each for each in node.csi_plugins if (each.is_controller if is_controller else each.is_node))
        found[key] = {each.plugin_id: info_json(each, controller=is_controller) for each in infos}
    found["HostNetworks"] = {
        name: {"Name": name, "CIDR": "", "Interface": "", "ReservedPorts": _ranges(each.reserved_ports)}
        for name, each in resources.host_networks.items()
    } or None


def _attributes(device: NodeDevice, found: dict[str, Any]) -> None:
    found["Attributes"] = {name: {"String": text, "Unit": ""} for name, text in device.attributes.items()}


def _no_null_times(*keys: str) -> dict[str, Any]:
    def finish(_: Any, found: dict[str, Any]) -> None:
        found.update({key: found[key] or ZERO_TIME for key in keys})

    return {"finish": finish}


_FLAT = ("cpu_shares", "memory_mb", "disk_mb")

shape(
    Node,
    keys={"reserved": "ReservedResources"},
    hidden=(
        "secret_id",
        "http_addr",
        "epoch",
        "pardoned_at_ns",
        "released_at_ns",
        "absent_since_ns",
        "restart",
        "csi_plugins",
    ),
    never_null=("attributes", "meta", "drivers", "events"),
    constants={
        "SecretID": "",
        "HTTPAddr": HTTP_ADDR,
        "TLSEnabled": False,
        "Links": {},
        "GCVolumesOnNodeGC": False,
        "IdentitySigningKeyID": "",
        "LastAllocUpdateIndex": 0,
        "LastMissedHeartbeatIndex": 0,
        "CgroupParent": "",
        "CSIControllerPlugins": None,
        "CSINodePlugins": None,
    },
    finish=_node,
)
shape(NodeResources, hidden=(*_FLAT, "total_cores", "core_ids", "host_networks"), finish=_resources)
shape(NodeReserved, hidden=(*_FLAT, "cores", "ports"), finish=_reserved)
shape(NodeNetwork, constants={"CIDR": "", "ReservedPorts": None, "DynamicPorts": None})
shape(NodeDevice, finish=_attributes)
shape(HostVolume, constants={"ID": ""})
shape(DriverInfo, never_null=("attributes",), times=("update_time_ns",), **_no_null_times("UpdateTime"))
shape(NodeEvent, hidden=("kind",), times=("timestamp_ns",), constants={"CreateIndex": 0})
shape(NodeQuarantine, times=("since_ns",))
shape(DrainStrategy, times=("started_at_ns", "force_deadline_ns"), **_no_null_times("ForceDeadline"))
shape(DrainMetadata, times=("started_at_ns", "updated_at_ns"), constants={"AccessorID": ""})
shape(
    NodeMetaResponse,
    hidden=("index", "known_leader", "last_contact_ns", "next_token"),
    never_null=("meta", "dynamic", "static"),
)
shape(NodeStub, never_null=("drivers",))


def stub_json(node: Node, *, with_resources: bool, with_os: bool) -> dict[str, Any]:
    """A node in a list, with the optional members."""
    found: dict[str, Any] = to_nomad(node_stub(node))
    if with_resources:
        found |= {
            "NodeResources": to_nomad(node.node_resources),
            "ReservedResources": to_nomad(node.reserved),
        }
    if with_os:
        found["Attributes"] = {"os.name": node.attributes.get("os.name", "")}
    return found


def host_stats_json(stats: HostStatsResponse, disk_device: str, total_mhz: int) -> dict[str, Any]:
    """The usage of a machine. Its only disk is that of the allocations."""
    core_mhz = total_mhz / max(1, len(stats.cores))
    usable = stats.disk_used_bytes + stats.disk_available_bytes
    disk = {
        "Device": disk_device,
        "Mountpoint": stats.disk_path,
        "Size": stats.disk_total_bytes,
        "Used": stats.disk_used_bytes,
        "Available": stats.disk_available_bytes,
        "UsedPercent": 100 * stats.disk_used_bytes / usable if usable else 0.0,
        "InodesUsedPercent": stats.inodes_used_percent,
    }
    return {
        "Memory": {
            "Total": stats.memory_total_bytes,
            "Available": stats.memory_available_bytes,
            "Used": stats.memory_used_bytes,
            "Free": stats.memory_free_bytes,
        },
        "CPU": [
            {
                "CPU": f"cpu{number}",
                **to_nomad(core),
                "Total": 100 - core.idle,
                "TotalPercent": 100 - core.idle,
                "TotalTicks": (100 - core.idle) / 100 * core_mhz,
            }
            for number, core in enumerate(stats.cores)
        ],
        "DiskStats": [disk],
        "AllocDirStats": disk,
        "DeviceStats": device_stats_json(stats.devices, stats.timestamp_ns),
        "Uptime": int(stats.uptime_s),
        "Timestamp": stats.timestamp_ns,
        "CPUTicksConsumed": stats.cpu_mhz,
    }


def device_stats_json(devices: tuple[DeviceUsage, ...], time_ns: int) -> list[dict[str, Any]]:
    """The usage of devices, by their groups."""
    groups: dict[tuple[str, str, str], dict[str, Any]] = {}
    for each in devices:
        figures = {name: _figure(figure) for name, figure in each.figures.items()}
        groups.setdefault((each.vendor, each.type, each.name), {})[each.id] = {
            "Summary": figures.get(each.summary),
            "Stats": {"Attributes": figures},
            "Timestamp": time_text(time_ns),
        }
    return [
        {"Vendor": vendor, "Type": kind, "Name": name, "InstanceStats": instances}
        for (vendor, kind, name), instances in groups.items()
    ]


def _figure(figure: DeviceFigure) -> dict[str, Any]:
    return {"FloatNumeratorVal": figure.value, "FloatDenominatorVal": figure.limit, "Unit": figure.unit}
