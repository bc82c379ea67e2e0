"""Reads the file of a dynamic host volume or a CSI volume, in HCL or JSON. Pure."""

import re

from msgspec.structs import replace

from daemon.jobspec import csi_volume_file as csi
from daemon.jobspec.csi_volume_file import CSIVolumeFile
from daemon.jobspec.diagnostics import Diagnostic, ordered
from daemon.jobspec.parse import place_problem
from daemon.jobspec.read import read_file
from daemon.jobspec.rules.csi import check_csi_volume
from daemon.jobspec.rules.volumes import check_volume
from daemon.jobspec.schema.blocks import BlockDef, Child, keys
from daemon.jobspec.schema.job_builder import comparison
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.jobspec.schema.tables import CONSTRAINT
from daemon.jobspec.support import Support
from daemon.model.storage.backup_policy import NO_BACKUP, BackupPolicy, backup_after, stored_cron
from daemon.model.storage.volume import (
    ACCESS_MODES,
    ATTACHMENT_MODES,
    MKDIR,
    USUAL_CAPABILITIES,
    DynamicVolume,
)
from plugins.sizes import bytes_of

_TEXTS = ("type", "id", "name", "namespace", "plugin_id", "node_id", "node_pool", "host_path")
_CAPABILITY = BlockDef("capability", keys(access_mode="string", attachment_mode="string"))
_BACKUP = BlockDef(
    "backup",
    keys(
        enabled="bool",
        target="string",
        cron="string",
        time_zone="string",
        before="string",
        stop_tasks="bool",
        max_freeze="duration",
        rehearse="string",
    ),
    (Child("keep", None),),
)
_VOLUME = BlockDef(
    "volume",
    keys(**dict.fromkeys((*_TEXTS, "capacity", "capacity_min", "capacity_max"), "string")),
    (
        Child("capability", _CAPABILITY, many=True),
        Child("constraint", CONSTRAINT, many=True),
        Child("parameters", None),
        Child("backup", _BACKUP),
    ),
)
_SUPPORT = Support(refused={("volume", "mount_options"): "write it in the volume block of the job"})


def read_volume(
    data: bytes, name: str, *, new_id: str, register: bool
) -> tuple[DynamicVolume | CSIVolumeFile | None, tuple[Diagnostic, ...]]:
    """The volume, or None and at least one error. It has `new_id` unless the file has one, and perhaps no namespace."""
    document = read_file(data, name, runtime=True)
    if document.body is None:
        return None, ordered(document.found)
    reader = Reader(support=_SUPPORT)
    fields = reader.whole(_VOLUME, document.body)
    volume: DynamicVolume | CSIVolumeFile
    if fields.values.get("type") == "csi":
        reader = Reader(support=csi.SUPPORT)
        fields = reader.whole(csi.VOLUME, document.body)
        sizes = _bytes(fields, "capacity_min", reader), _bytes(fields, "capacity_max", reader)
        volume = csi.csi_volume(fields, reader, sizes, register=register)
        broken = check_csi_volume(*volume)
    else:
        volume = _volume(fields, reader, new_id, register)
        broken = check_volume(replace(volume, backup=backup_after(None, volume.backup)))
    problems = filter(None, (place_problem(each, reader) for each in broken))
    found = [*document.found, *reader.found, *problems]
    if any(each.is_error for each in found):
        return None, ordered(found)
    return volume, ordered(found)


def _volume(fields: Fields, reader: Reader, new_id: str, register: bool) -> DynamicVolume:
    given = {key: str(fields.values.get(key, "")) for key in _TEXTS}
    if given["type"] not in ("", "host"):
        reader.report('the type of a volume must be "host" or "csi"', reader.places["type",])
    if register and given["plugin_id"]:
        reader.report(
            "a registered volume has no plugin", reader.places["plugin_id",], "use `encamp volume create`"
        )
    capabilities = tuple(
        (
            each.values.get("access_mode", ACCESS_MODES[1]),
            each.values.get("attachment_mode", ATTACHMENT_MODES[0]),
        )
        for each in fields.blocks.get("capability", [])
    )
    return DynamicVolume(
        id=given["id"] or new_id,
        name=given["name"],
        namespace=given["namespace"],
        plugin_id="" if register else given["plugin_id"] or MKDIR,
        node_id=given["node_id"],
        node_pool=given["node_pool"],
        host_path=given["host_path"].rstrip("/"),
        capabilities=capabilities or USUAL_CAPABILITIES,
        constraints=tuple(
            comparison(CONSTRAINT, each, reader) for each in fields.blocks.get("constraint", [])
        ),
        requested_capacity_min_bytes=_bytes(fields, "capacity_min", reader),
        requested_capacity_max_bytes=_bytes(fields, "capacity_max", reader),
        capacity_bytes=_bytes(fields, "capacity", reader),
        parameters=reader.text_map(fields, "parameters"),
        revision=1,
        backup=_backup(block, reader) if (block := fields.one("backup")) else None,
    )


def _backup(fields: Fields, reader: Reader) -> BackupPolicy:
    given = dict(fields.values)
    if not given.pop("enabled", True):
        return NO_BACKUP
    given["max_freeze_ns"] = given.pop("max_freeze", None)
    given["cron"] = stored_cron(given.get("cron"))
    # a text that is not a number becomes 0, which `check_volume` then reports
    keep = {
        key: int(text) if re.fullmatch("[0-9]{1,9}", text) else 0
        for key, text in reader.text_map(fields, "keep").items()
    }
    return BackupPolicy(**given, keep=keep)


def _bytes(fields: Fields, key: str, reader: Reader) -> int:
    """The size under `key` in bytes; 0 if it is absent or invalid. 1 GB is 1000 MB, and 1 GiB is 1024 MiB."""
    count = bytes_of(fields.values.get(key, "0"), is_decimal=True)
    if count is None:
        reader.report(f"{key} is not a size", reader.places[key,], 'write for example "500MB" or "1.5GiB"')
    return count or 0
