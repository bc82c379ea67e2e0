"""The blocks and keys of job files that are about volumes."""

from __future__ import annotations

from daemon.jobspec.schema.blocks import Child, Key, block

# fmt: off
MOUNT_OPTIONS = block("mount_options", "How tasks mount the volume.",
    Key("mount_flags", "strings", "none", "Flags of mount(8), such as `noexec`. They replace those of a CSI volume."),
    Key("fs_type", "string", "the volume's", "The file system of a CSI volume."),
)
VOLUME = block("volume", "A volume that the group needs. Only nodes that can mount it are used.",
    Key("type", "string", '`"host"`',
        "`host` or `csi`. If no CSI volume has the name, `csi` uses the host volume of that name."),
    Key("source", "string", "required", "The name of the host volume, or the id of the CSI volume."),
    Key("read_only", "bool", "`false`", "Allow tasks to read it only."),
    Key("per_alloc", "bool", "`false`",
        "Give each allocation its own volume, named `SOURCE[INDEX]`. Not in system jobs."),
    Key("sticky", "bool", "`false`", "Give a replacement the same dynamic volume as the allocation that it replaces."),
    Key("access_mode", "string", "by `read_only`",
        "What a dynamic volume must allow: `single-node-reader-only`, `single-node-writer`, "
        "`single-node-single-writer` or `single-node-multi-writer`. For a CSI volume: one of the first two, "
        "`multi-node-reader-only`, `multi-node-single-writer` or `multi-node-multi-writer`."),
    Key("attachment_mode", "string", "file-system", "What a dynamic volume must be: `file-system` or `block-device`."),
    Child("mount_options", MOUNT_OPTIONS),
)
VOLUME_MOUNT = block("volume_mount", "Mounts a volume of the group in the task.",
    Key("volume", "string", "required", "The label of the group's `volume` block."),
    Key("destination", "string", "required", "The path inside the task."),
    Key("read_only", "bool", "`false`", "Mount it read-only."),
    Key("populate", "bool", "`false`", "Fill an empty volume with what the container's image has at `destination`."),
    Key("propagation_mode", "string", '`"private"`',
        "How later mounts propagate: `private`, `host-to-task` or `bidirectional`."),
)
CSI_PLUGIN = block("csi_plugin", "Makes the task a storage plugin. A container needs the agent's `allow_privileged`.",
    Key("id", "string", "required", "The name by which volumes refer to the plugin."),
    Key("type", "string", "required",
        "`node` mounts volumes, `controller` creates and attaches them, and `monolith` does both."),
    Key("mount_dir", "string", '`"/csi"`', "The directory in which the plugin creates its socket `csi.sock`."),
    Key("stage_publish_base_dir", "string", '`"/local/csi"`', "The directory below which the plugin mounts volumes."),
    Key("health_timeout", "duration", '`"30s"`', "Restart the task if the plugin is not ready after this time."),
)
