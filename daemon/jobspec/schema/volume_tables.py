"""The blocks and keys of job files that are about volumes."""

from __future__ import annotations

from daemon.jobspec.schema.blocks import Child, Key, block

# fmt: off
MOUNT_OPTIONS = block("mount_options", "How tasks mount the volume.",
    Key("mount_flags", "strings", "none", "Flags of mount(8), such as `noexec`."),
)
VOLUME = block("volume", "A host volume that the group needs. Only nodes that have it are used.",
    Key("type", "string", '`"host"`', "The kind of volume; only `host` is supported."),
    Key("source", "string", "required", "The name of the volume on the node."),
    Key("read_only", "bool", "`false`", "Allow tasks to read it only."),
    Key("per_alloc", "bool", "`false`",
        "Give each allocation its own volume, named `SOURCE[INDEX]`. Not in system jobs."),
    Key("sticky", "bool", "`false`", "Give a replacement the same dynamic volume as the allocation that it replaces."),
    Key("access_mode", "string", "by `read_only`",
        "What a dynamic volume must allow: `single-node-reader-only`, `single-node-writer`, "
        "`single-node-single-writer` or `single-node-multi-writer`."),
    Key("attachment_mode", "string", "file-system", "What a dynamic volume must be: `file-system` or `block-device`."),
    Child("mount_options", MOUNT_OPTIONS),
)
VOLUME_MOUNT = block("volume_mount", "Mounts a volume of the group in the task.",
    Key("volume", "string", "required", "The label of the group's `volume` block."),
    Key("destination", "string", "required", "The path inside the task."),
    Key("read_only", "bool", "`false`", "Mount it read-only."),
    Key("propagation_mode", "string", '`"private"`',
        "How later mounts propagate: `private`, `host-to-task` or `bidirectional`."),
)
