"""Reads the specification of a CSI volume from the body of its file. Pure."""

from typing import NamedTuple

from daemon.jobspec.diagnostics import warning
from daemon.jobspec.rules.csi import BLOCK_DEVICE_LEFT_OUT, NO_BLOCK_DEVICES
from daemon.jobspec.schema.blocks import BlockDef, Child, keys
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.jobspec.support import Support
from daemon.model.storage.csi import CSISecrets, CSIVolume, Topology

_TEXTS = ("id", "name", "namespace", "plugin_id", "external_id")
_TOPOLOGIES = (Child("topology", BlockDef("topology", (), (Child("segments", None),)), many=True),)
VOLUME = BlockDef(
    "volume",
    keys(**dict.fromkeys(("type", *_TEXTS, "capacity_min", "capacity_max"), "string")),
    (
        Child(
            "capability",
            BlockDef("capability", keys(access_mode="string", attachment_mode="string")),
            many=True,
        ),
        Child("mount_options", BlockDef("mount_options", keys(fs_type="string", mount_flags="strings"))),
        Child(
            "topology_request",
            BlockDef(
                "topology_request",
                (),
                tuple(Child(name, BlockDef(name, (), _TOPOLOGIES)) for name in ("required", "preferred")),
            ),
        ),
        *(Child(name, None) for name in ("secrets", "parameters", "context")),
    ),
)
SUPPORT = Support(
    unsupported={("volume", "snapshot_id"): ("",), ("volume", "clone_id"): ("",)},
    refused={("volume", key): "write it in a capability block" for key in ("access_mode", "attachment_mode")},
)


class CSIVolumeFile(NamedTuple):
    """What a file of the type `csi` says. The namespace may be ""."""

    volume: CSIVolume
    secrets: CSISecrets


def csi_volume(fields: Fields, reader: Reader, sizes: tuple[int, int], *, register: bool) -> CSIVolumeFile:
    """`sizes`: capacity_min and capacity_max in bytes."""
    given = {key: str(fields.values.get(key, "")) for key in _TEXTS}
    if register and not given["external_id"]:
        advice = "it is the storage's own id of the volume; `encamp volume create` makes a new volume"
        reader.report("a registered CSI volume needs an external_id", reader.places["type",], advice)
    elif given["external_id"] and not register:
        advice = "use `encamp volume register` for a volume that exists"
        reader.report(
            "the plugin chooses the external_id of a new volume", reader.places["external_id",], advice
        )
    capabilities = _capabilities(fields.blocks.get("capability", []), reader)
    options = fields.one("mount_options")
    request = fields.one("topology_request")
    mounting = options.values if options is not None else {}

    def topologies(name: str) -> tuple[Topology, ...]:
        outer = request.one(name) if request is not None else None
        return tuple(
            reader.text_map(each, "segments") for each in (outer.blocks.get("topology", []) if outer else ())
        )

    volume = CSIVolume(
        id=given["id"],
        name=given["name"],
        namespace=given["namespace"],
        plugin_id=given["plugin_id"],
        external_id=given["external_id"],
        access_modes=tuple(each.values.get("access_mode", "") for each in capabilities),
        fs_type=mounting.get("fs_type", ""),
        parameters=reader.text_map(fields, "parameters"),
        context=reader.text_map(fields, "context"),
        requested_capacity_min_bytes=sizes[0],
        requested_capacity_max_bytes=sizes[1],
        required_topologies=topologies("required"),
        preferred_topologies=topologies("preferred"),
    )
    flags = tuple(mounting.get("mount_flags", ()))
    return CSIVolumeFile(volume, CSISecrets(secrets=reader.text_map(fields, "secrets"), mount_flags=flags))


def _capabilities(blocks: list[Fields], reader: Reader) -> list[Fields]:
    """The file-system capabilities. A block-device capability is an error only if no usable one remains."""
    modes = [each.values.get("attachment_mode", "file-system") for each in blocks]
    usable = [each for each, mode in zip(blocks, modes, strict=True) if mode == "file-system"]
    for at, mode in enumerate(modes):
        if mode != "file-system":
            place = reader.places[f"capability[{at}]", "attachment_mode"]
            if usable and mode == "block-device":
                reader.found.append(warning(BLOCK_DEVICE_LEFT_OUT, place))
            else:
                reader.report(NO_BLOCK_DEVICES, place)
    return usable or blocks
