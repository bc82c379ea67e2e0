"""Rules for CSI: the `csi_plugin` block, a group's request for a volume, and a volume's specification. Pure."""

import posixpath
import re

from daemon.jobspec.rules.policies import one_of
from daemon.jobspec.rules.problem import Problem, Report
from daemon.model.base import NS_PER_S, encode
from daemon.model.job import CSIPluginConfig, TaskGroup, VolumeRequest
from daemon.model.storage.csi import CSI_MODES, PLUGIN_TYPES, CSISecrets, CSIVolume, is_single_node

#: nodes make paths of both.
_PLUGIN_ID = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,127}")
_VOLUME_ID = re.compile(_PLUGIN_ID.pattern + r"(\[[0-9]{1,9}\])?")
_CHARACTERS = "up to 128 letters, digits, - _ and ."
SPECIFICATION_BYTES_MAX = 64 * 1024
NO_BLOCK_DEVICES = 'a CSI volume must have attachment_mode = "file-system"; block devices are not supported'
BLOCK_DEVICE_LEFT_OUT = "block devices are not supported, so this capability is left out"


def check_plugin(config: CSIPluginConfig, driver: str, report: Report) -> None:
    """Check the csi_plugin block of a task."""
    report.need(bool(_PLUGIN_ID.fullmatch(config.id)), "id", "a CSI plugin needs a valid id", _CHARACTERS)
    one_of(report, "type", config.type, PLUGIN_TYPES)
    paths = {"mount_dir": config.mount_dir, "stage_publish_base_dir": config.stage_publish_base_dir}
    for key, path in paths.items():
        is_good = path.isprintable() and ".." not in path.split("/") and path.strip("/.") != ""
        report.need(
            is_good and "${" not in path, key, f"{key} must be a directory inside the task, such as /csi"
        )
    is_same = len({posixpath.normpath(f"/{each.lstrip('/')}") for each in paths.values()}) == 1
    report.need(not is_same, "mount_dir", "mount_dir and stage_publish_base_dir must differ")
    report.need(config.health_timeout_ns >= NS_PER_S, "health_timeout", "health_timeout must be at least 1s")
    message = f"the mounts of a task of the driver {driver} cannot reach the node"
    report.need(driver not in ("exec", "java"), "", message, "run the plugin with docker, podman or raw_exec")


def check_request(volume: VolumeRequest, group: TaskGroup, report: Report) -> None:
    """Check a volume block of the type `csi`."""
    mode = volume.access_mode
    if mode:
        one_of(report, "access_mode", mode, CSI_MODES)
    report.need(volume.attachment_mode in ("", "file-system"), "attachment_mode", NO_BLOCK_DEVICES)
    report.need(not volume.sticky, "sticky", "a CSI volume follows its allocation, and needs no sticky")
    message = f'access_mode "{mode}" needs read_only = true'
    report.need(volume.read_only or not mode.endswith("reader-only"), "access_mode", message)
    is_exclusive = is_single_node(mode) or (mode == "multi-node-single-writer" and not volume.read_only)
    if is_exclusive and not volume.per_alloc:
        message = f'only one allocation at a time can use a CSI volume as "{mode}"'
        if group.count > 1:
            report.warn("access_mode", message, "per_alloc = true gives each its own volume")
        elif group.update is not None and group.update.canary:
            report.warn("access_mode", message, "update without canaries")


def check_csi_volume(volume: CSIVolume, secrets: CSISecrets) -> list[Problem]:
    """All errors and warnings of a volume's specification."""
    report = Report()
    advice = f"{_CHARACTERS}, optionally followed by [NUMBER]"
    report.need(bool(_VOLUME_ID.fullmatch(volume.id)), "id", "a CSI volume needs a valid id", advice)
    message = "a CSI volume needs the id of its plugin"
    report.need(
        bool(_PLUGIN_ID.fullmatch(volume.plugin_id)), "plugin_id", message, "see `encamp plugin status`"
    )
    for key, text in (("name", volume.name), ("external_id", volume.external_id)):
        report.need(
            text.isprintable() and len(text) <= 512, key, f"{key} must be up to 512 printable characters"
        )
    advice = 'capability { access_mode = "single-node-writer" }'
    report.need(bool(volume.access_modes), "", "a CSI volume needs a capability block", advice)
    for at, mode in enumerate(volume.access_modes):
        one_of(report.below(f"capability[{at}]"), "access_mode", mode, CSI_MODES)
    least, most = volume.requested_capacity_min_bytes, volume.requested_capacity_max_bytes
    for key, size in (("capacity_min", least), ("capacity_max", most)):
        report.need(0 <= size < 2**62, key, f"{key} is out of range")
    report.need(most <= 0 or least <= most, "capacity_max", "capacity_max is less than capacity_min")
    message = "the plugin sets the context of a new volume; pass settings in `parameters`"
    report.need(bool(volume.external_id) or not volume.context, "context", message)
    is_small = bool(report.problems) or len(encode((volume, secrets))) <= SPECIFICATION_BYTES_MAX
    report.need(is_small, "", f"the specification is larger than {SPECIFICATION_BYTES_MAX} bytes")
    return report.problems
