"""The messages of the Container Storage Interface, with the fields that encamp uses. Pure.

Source: https://github.com/container-storage-interface/spec
"""

from typing import Annotated

from daemon.node.grpc.codec import Message

#: numbers of capabilities: of a plugin, of a controller, and of a node plugin.
CONTROLLER_SERVICE = 1
CREATE_DELETE_VOLUME, PUBLISH_UNPUBLISH_VOLUME, PUBLISH_READONLY = 1, 2, 8
STAGE_UNSTAGE_VOLUME = 1


class Number(Message, frozen=True, kw_only=True):
    """Any message that wraps one number: a boolean, an access mode, the type of a capability."""

    value: Annotated[int, 1] = 0


class ProbeResponse(Message, frozen=True, kw_only=True):
    """Without `ready`, the plugin is ready."""

    ready: Annotated[Number | None, 1] = None


class PluginInfo(Message, frozen=True, kw_only=True):
    """The answer to GetPluginInfo."""

    name: Annotated[str, 1] = ""
    vendor_version: Annotated[str, 2] = ""


class Capability(Message, frozen=True, kw_only=True):
    """One capability of a plugin, a controller or a node plugin."""

    kind: Annotated[Number | None, 1] = None


class Capabilities(Message, frozen=True, kw_only=True):
    """The answer to all three calls that ask for capabilities."""

    capabilities: Annotated[tuple[Capability, ...], 1] = ()

    def has(self, number: int) -> bool:
        """Whether this capability is listed."""
        return any(each.kind == Number(value=number) for each in self.capabilities)


class Topology(Message, frozen=True, kw_only=True):
    """A place, such as a zone."""

    segments: Annotated[dict[str, str], 1] = {}


class NodeInfo(Message, frozen=True, kw_only=True):
    """The answer to NodeGetInfo."""

    node_id: Annotated[str, 1] = ""
    max_volumes_per_node: Annotated[int, 2] = 0
    accessible_topology: Annotated[Topology | None, 3] = None


class MountVolume(Message, frozen=True, kw_only=True):
    """The volume is used as a file system."""

    fs_type: Annotated[str, 1] = ""
    mount_flags: Annotated[tuple[str, ...], 2] = ()


class VolumeCapability(Message, frozen=True, kw_only=True):
    """One way to use a volume."""

    mount: Annotated[MountVolume | None, 2] = None
    access_mode: Annotated[Number | None, 3] = None


class CapacityRange(Message, frozen=True, kw_only=True):
    """0: no bound."""

    required_bytes: Annotated[int, 1] = 0
    limit_bytes: Annotated[int, 2] = 0


class TopologyRequirement(Message, frozen=True, kw_only=True):
    """Where a new volume must be, and should be."""

    requisite: Annotated[tuple[Topology, ...], 1] = ()
    preferred: Annotated[tuple[Topology, ...], 2] = ()


class CreateVolume(Message, frozen=True, kw_only=True):
    """A second request with the same name returns the same volume."""

    name: Annotated[str, 1]
    capacity_range: Annotated[CapacityRange | None, 2]
    volume_capabilities: Annotated[tuple[VolumeCapability, ...], 3]
    parameters: Annotated[dict[str, str], 4]
    secrets: Annotated[dict[str, str], 5]
    accessibility_requirements: Annotated[TopologyRequirement | None, 7]


class Volume(Message, frozen=True, kw_only=True):
    """What a controller has created."""

    capacity_bytes: Annotated[int, 1] = 0
    volume_id: Annotated[str, 2] = ""
    volume_context: Annotated[dict[str, str], 3] = {}
    accessible_topology: Annotated[tuple[Topology, ...], 5] = ()


class Created(Message, frozen=True, kw_only=True):
    """The answer to CreateVolume."""

    volume: Annotated[Volume | None, 1] = None


class DeleteVolume(Message, frozen=True, kw_only=True):
    """Remove a volume with its data."""

    volume_id: Annotated[str, 1]
    secrets: Annotated[dict[str, str], 2]


class ValidateVolumeCapabilities(Message, frozen=True, kw_only=True):
    """Ask whether an existing volume can be used in these ways."""

    volume_id: Annotated[str, 1]
    volume_context: Annotated[dict[str, str], 2]
    volume_capabilities: Annotated[tuple[VolumeCapability, ...], 3]
    parameters: Annotated[dict[str, str], 4]
    secrets: Annotated[dict[str, str], 5]


class Validated(Message, frozen=True, kw_only=True):
    """The answer to ValidateVolumeCapabilities."""

    confirmed: Annotated[Message | None, 1] = None
    message: Annotated[str, 2] = ""


class ControllerPublishVolume(Message, frozen=True, kw_only=True):
    """Attach a volume to a node."""

    volume_id: Annotated[str, 1]
    node_id: Annotated[str, 2]
    volume_capability: Annotated[VolumeCapability | None, 3]
    readonly: Annotated[bool, 4]
    secrets: Annotated[dict[str, str], 5]
    volume_context: Annotated[dict[str, str], 6]


class Published(Message, frozen=True, kw_only=True):
    """The answer to ControllerPublishVolume."""

    publish_context: Annotated[dict[str, str], 1] = {}


class ControllerUnpublishVolume(Message, frozen=True, kw_only=True):
    """Detach a volume from a node."""

    volume_id: Annotated[str, 1]
    node_id: Annotated[str, 2]
    secrets: Annotated[dict[str, str], 3]


class NodeStageVolume(Message, frozen=True, kw_only=True):
    """Mount a volume once for the node."""

    volume_id: Annotated[str, 1]
    publish_context: Annotated[dict[str, str], 2]
    staging_target_path: Annotated[str, 3]
    volume_capability: Annotated[VolumeCapability | None, 4]
    secrets: Annotated[dict[str, str], 5]
    volume_context: Annotated[dict[str, str], 6]


class NodeUnstageVolume(Message, frozen=True, kw_only=True):
    """Undo NodeStageVolume."""

    volume_id: Annotated[str, 1]
    staging_target_path: Annotated[str, 2]


class NodePublishVolume(Message, frozen=True, kw_only=True):
    """Mount a volume for one allocation."""

    volume_id: Annotated[str, 1]
    publish_context: Annotated[dict[str, str], 2]
    staging_target_path: Annotated[str, 3]
    target_path: Annotated[str, 4]
    volume_capability: Annotated[VolumeCapability | None, 5]
    readonly: Annotated[bool, 6]
    secrets: Annotated[dict[str, str], 7]
    volume_context: Annotated[dict[str, str], 8]


class NodeUnpublishVolume(Message, frozen=True, kw_only=True):
    """Undo NodePublishVolume."""

    volume_id: Annotated[str, 1]
    target_path: Annotated[str, 2]
