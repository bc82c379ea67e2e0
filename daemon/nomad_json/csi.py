"""The JSON of CSI volumes and plugins. Pure."""

from collections.abc import Iterable
from typing import Any

from daemon.api.csi import CSIPlugin, CSIVolumeStatus
from daemon.jobspec.rules.csi import BLOCK_DEVICE_LEFT_OUT, NO_BLOCK_DEVICES
from daemon.model.alloc import Allocation
from daemon.model.errors import InvalidInput
from daemon.model.node import CSIPluginInfo
from daemon.model.storage.csi import ClaimState, CSISecrets, CSIVolume, Topology
from daemon.model.storage.volume import READY
from daemon.nomad_json.allocs import alloc_stub
from daemon.nomad_json.read import from_nomad, member
from daemon.nomad_json.write import ZERO_TIME

_FILE_SYSTEM = "file-system"


def _topologies(found: Iterable[Topology]) -> list[dict[str, Any]] | None:
    return [{"Segments": each} for each in found] or None


def _health(plugin: CSIPlugin) -> dict[str, Any]:
    return {
        "Provider": plugin.provider,
        "ControllerRequired": plugin.controller_required,
        "ControllersHealthy": plugin.controllers_healthy,
        "ControllersExpected": plugin.controllers_expected,
        "NodesHealthy": plugin.nodes_healthy,
        "NodesExpected": plugin.nodes_expected,
    }


def volume_stub(found: CSIVolumeStatus) -> dict[str, Any]:
    """A volume in a list."""
    volume = found.volume
    claims = [each for row in found.attachments for each in row.claims if each.state != ClaimState.WAITING]
    return {
        "ID": volume.id,
        "Namespace": volume.namespace,
        "Name": volume.name,
        "ExternalID": volume.external_id,
        "Topologies": _topologies(volume.topologies) or [],
        "AccessMode": claims[0].access_mode if claims else "",
        "AttachmentMode": _FILE_SYSTEM if claims else "",
        "CurrentReaders": sum(each.read_only for each in claims),
        "CurrentWriters": sum(not each.read_only for each in claims),
        "Schedulable": volume.state == READY and found.plugin.nodes_healthy > 0,
        "PluginID": volume.plugin_id,
        **_health(found.plugin),
        "ResourceExhausted": ZERO_TIME,
        "CreateIndex": volume.create_index,
        "ModifyIndex": volume.modify_index,
        "CreateTime": 0,
        "ModifyTime": 0,
        "State": volume.state,
        "StateDescription": volume.state_description,
    }


def volume_json(found: CSIVolumeStatus, allocs: Iterable[Allocation]) -> dict[str, Any]:
    """A whole volume. Its secrets and mount flags are never shown."""
    volume, claims = found.volume, [each for row in found.attachments for each in row.claims]
    requested = {
        "Required": _topologies(volume.required_topologies),
        "Preferred": _topologies(volume.preferred_topologies),
    }
    return volume_stub(found) | {
        "ProviderVersion": found.plugin.version,
        "RequestedTopologies": requested if any(requested.values()) else None,
        "MountOptions": {"FSType": volume.fs_type, "MountFlags": None},
        "Secrets": None,
        "Parameters": volume.parameters,
        "Context": volume.context,
        "Capacity": volume.capacity_bytes,
        "RequestedCapacityMin": volume.requested_capacity_min_bytes,
        "RequestedCapacityMax": volume.requested_capacity_max_bytes,
        "RequestedCapabilities": [
            {"AccessMode": each, "AttachmentMode": _FILE_SYSTEM} for each in volume.access_modes
        ],
        "CloneID": "",
        "SnapshotID": "",
        "ReadAllocs": {each.alloc_id: None for each in claims if each.read_only},
        "WriteAllocs": {each.alloc_id: None for each in claims if not each.read_only},
        "Allocations": [alloc_stub(each) for each in allocs],
        "Attachments": found.attachments,
    }


def plugin_stub(plugin: CSIPlugin) -> dict[str, Any]:
    """A plugin in a list."""
    return {"ID": plugin.id, **_health(plugin), "CreateIndex": 0, "ModifyIndex": 0}


def plugin_json(plugin: CSIPlugin, allocs: Iterable[Allocation]) -> dict[str, Any]:
    """A whole plugin, with its tasks by node."""
    tasks = plugin.instances
    return plugin_stub(plugin) | {
        "Version": plugin.version,
        "CreateTime": 0,
        "ModifyTime": 0,
        "ControllerJobs": {},
        "NodeJobs": {},
        "Controllers": {
            one.node_id: info_json(one.info, controller=True) for one in tasks if one.info.is_controller
        },
        "Nodes": {one.node_id: info_json(one.info, controller=False) for one in tasks if one.info.is_node},
        "Allocations": [alloc_stub(each) for each in allocs],
    }


def _unused(features: str) -> dict[str, bool]:
    """encamp uses none of these, whether or not the plugin has them."""
    return {f"Supports{feature}": False for feature in features.split()}


def info_json(info: CSIPluginInfo, *, controller: bool) -> dict[str, Any]:
    """One task of a plugin, as a controller or as a node plugin."""
    of_controller = {
        "SupportsCreateDelete": info.can_create,
        "SupportsAttachDetach": info.can_attach,
        "SupportsReadOnlyAttach": info.can_attach_read_only,
        **_unused("Clone Condition CreateDeleteSnapshot Expand Get GetCapacity ListSnapshots ListVolumes"),
        **_unused("ListVolumesAttachedNodes"),
    }
    of_node = {
        "ID": info.node_id,
        "MaxVolumes": info.max_volumes or 2**63 - 1,
        "AccessibleTopology": {"Segments": info.topology} if info.topology else None,
        "RequiresNodeStageVolume": info.can_stage,
        **_unused("Condition Expand Stats"),
    }
    return {
        "PluginID": info.plugin_id,
        "AllocID": info.alloc_id,
        "Healthy": info.healthy,
        "HealthDescription": info.health_description or "healthy",
        "UpdateTime": ZERO_TIME,
        "Provider": info.provider,
        "ProviderVersion": info.provider_version,
        "RequiresControllerPlugin": info.requires_controller,
        "RequiresTopologies": bool(info.topology),
        "ControllerInfo": of_controller if controller else None,
        "NodeInfo": None if controller else of_node,
    }


def wanted_volume(sent: Any, warnings: list[str], *, register: bool) -> tuple[CSIVolume, CSISecrets]:
    """The volume that a client asks for. The other fields of what it has read are ignored. Raises: InvalidInput."""

    def read(value: Any, key: str, kind: Any, default: Any) -> Any:
        found = member(value, key)
        return default if found is None else from_nomad(found, kind, [], key)

    def texts(value: Any, key: str) -> dict[str, str]:
        return dict(read(value, key, dict[str, str], {}))

    def topologies(key: str) -> tuple[Topology, ...]:
        return tuple(
            texts(each, "Segments") for each in read(member(sent, "RequestedTopologies"), key, list[Any], [])
        )

    capabilities, options = read(sent, "RequestedCapabilities", list[Any], []), member(sent, "MountOptions")
    others = [each for each in capabilities if member(each, "AttachmentMode") != "block-device"]
    if others and others != capabilities:
        warnings.append(f"RequestedCapabilities: {BLOCK_DEVICE_LEFT_OUT}")
        capabilities = others
    if any(member(each, "AttachmentMode") not in (None, "", _FILE_SYSTEM) for each in capabilities):
        raise InvalidInput(NO_BLOCK_DEVICES)
    if member(sent, "SnapshotID") or member(sent, "CloneID"):
        raise InvalidInput("encamp cannot create a volume from a snapshot or from another volume")
    if register and not member(sent, "ExternalID"):
        raise InvalidInput("a registered CSI volume needs an ExternalID")
    volume = CSIVolume(
        id=read(sent, "ID", str, ""),
        name=read(sent, "Name", str, ""),
        namespace=read(sent, "Namespace", str, ""),
        plugin_id=read(sent, "PluginID", str, ""),
        external_id=read(sent, "ExternalID", str, "") if register else "",
        access_modes=tuple(read(each, "AccessMode", str, "") for each in capabilities),
        fs_type=read(options, "FSType", str, ""),
        parameters=texts(sent, "Parameters"),
        context=texts(sent, "Context") if register else {},
        requested_capacity_min_bytes=read(sent, "RequestedCapacityMin", int, 0),
        requested_capacity_max_bytes=read(sent, "RequestedCapacityMax", int, 0),
        required_topologies=topologies("Required"),
        preferred_topologies=topologies("Preferred"),
    )
    flags = read(options, "MountFlags", tuple[str, ...], ())
    return volume, CSISecrets(secrets=texts(sent, "Secrets"), mount_flags=flags)
