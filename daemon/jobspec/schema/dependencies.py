"""The `depends_on` block: its keys, and the structs that are built from it. Pure."""

from __future__ import annotations

from daemon.jobspec.schema.blocks import Key, block
from daemon.jobspec.schema.reader import Fields
from daemon.model.dependency import Dependency

# fmt: off
DEPENDS_ON = block("depends_on",
    "Holds back new allocations until another group or job is ready; see `encamp help dependencies`.",
    Key("group", "string", "all groups of `job`", "The group to wait for."),
    Key("job", "string", "this job", "The job to wait for, in the same namespace."),
    Key("condition", "string", "complete for a group that ends, else healthy", "`started`, `healthy` or `complete`."),
    Key("timeout", "duration", "no limit", "After this long, the deployment or the batch job fails."),
)
# fmt: on


def dependencies(fields: Fields) -> tuple[Dependency, ...]:
    """All `depends_on` blocks of a job or group."""
    blocks = fields.blocks.get("depends_on", [])
    return tuple(
        Dependency(**each.pick("job", "group", "condition", timeout_ns="timeout")) for each in blocks
    )
