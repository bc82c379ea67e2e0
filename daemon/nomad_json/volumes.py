"""The shapes of dynamic host volumes. Pure."""

from typing import Any

from msgspec.structs import replace

from daemon.api.volumes import ClaimStub
from daemon.model.base import Wire
from daemon.model.storage.backup_policy import stored_cron
from daemon.model.storage.volume import (
    ACCESS_MODES,
    ATTACHMENT_MODES,
    MKDIR,
    USUAL_CAPABILITIES,
    DynamicVolume,
)
from daemon.nomad_json.read import from_nomad, member
from daemon.nomad_json.shapes import shape

_CAPABILITIES = "RequestedCapabilities"


class _Capability(Wire, frozen=True, kw_only=True):
    access_mode: str = ""
    attachment_mode: str = ""


def _capabilities(volume: DynamicVolume, found: dict[str, Any]) -> None:
    found[_CAPABILITIES] = [
        {"AccessMode": access, "AttachmentMode": attachment} for access, attachment in volume.capabilities
    ]


shape(
    DynamicVolume,
    hidden=(
        "capabilities",
        "revision",
        "directory",
        "backup_tried_ns",
        "awaits_first_backup",
        "identity",
        "adoption",
        "is_unfilled",
    ),
    constants={"CreateTime": 0, "ModifyTime": 0},
    ignored=(_CAPABILITIES, "Allocations", "CreateTime", "ModifyTime"),
    finish=_capabilities,
)


shape(ClaimStub, constants={"CreateIndex": 0, "ModifyIndex": 0})


def wanted_volume(value: dict[str, Any], warnings: list[str], *, register: bool) -> DynamicVolume:
    """The volume that a client asks for, with the defaults of a volume's file. Raises: InvalidInput."""
    said = {key: each for key, each in value.items() if each is not None}
    volume = from_nomad({"ID": "", "NodeID": "", "Namespace": ""} | said, DynamicVolume, warnings, "Volume")
    listed = from_nomad(member(value, _CAPABILITIES) or [], tuple[_Capability, ...], warnings, _CAPABILITIES)
    capabilities = tuple(
        (each.access_mode or ACCESS_MODES[1], each.attachment_mode or ATTACHMENT_MODES[0]) for each in listed
    )
    # in an update, a client sends back the path and capacity that the plugin has reported; ignore them
    is_plugin_update = bool(volume.id) and not register
    # a client that has read a volume sends "" for a backup on request
    if volume.backup is not None and member(member(value, "Backup"), "Cron") != "":
        volume = replace(volume, backup=replace(volume.backup, cron=stored_cron(volume.backup.cron)))
    return replace(
        volume,
        plugin_id="" if register else volume.plugin_id or MKDIR,
        host_path="" if is_plugin_update else volume.host_path.rstrip("/"),
        capacity_bytes=0 if is_plugin_update else volume.capacity_bytes,
        capabilities=capabilities or USUAL_CAPABILITIES,
        revision=1,
        create_index=0,
    )
