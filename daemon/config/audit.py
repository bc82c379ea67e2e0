"""The `audit` block of the agent's configuration: its keys, and the settings that they make. Pure."""

import re

from msgspec.structs import astuple

from daemon.config.merge import Layers
from daemon.config.settings import AuditFilter, AuditSettings
from daemon.jobspec.diagnostics import Diagnostic, error
from daemon.jobspec.schema.blocks import Child, Key, block

# fmt: off
SINK = block("sink", "The file of the audit log. There is one sink, and its label is only a name.",
    Key("type", "Only `file`.", field="", default='`"file"`'),
    Key("format", "Only `json`.", field="", default='`"json"`'),
    Key("path", "The absolute path of the file.", default="`audit/audit.log` in `data_dir`"),
    Key("delivery_guarantee",
        "With `enforced`, changes are refused while the file cannot be written; with `best-effort`, they are not."),
    Key("mode", "The permissions of the file."),
    Key("rotate_bytes", "Rotate the file at this size; with 0, size does not matter."),
    Key("rotate_duration", "Rotate the file at this age."),
    Key("rotate_max_files", "How many rotated files are kept; 0 keeps all."),
    struct=AuditSettings,
)
FILTER = block("filter", "Leaves out the lines that match all three lists. In their patterns, `*` matches any text.",
    Key("type", "Only `HTTPEvent`.", field="", default='`"HTTPEvent"`'),
    Key("endpoints", 'HTTP routes, such as `"/v1/var/*"`.', default="required"),
    Key("stages", "`OperationComplete`, or `OperationReceived` for the start of a stream.", default="required"),
    Key("operations", "HTTP methods such as `PUT`, or operations such as `Job.Dispatch`.", default="required"),
    struct=AuditFilter,
)
AUDIT = block("audit", "The audit log, which records changes and refusals. Only servers use it.",
    Key("enabled", "Write the audit log. Set it on all servers."),
    Child("sink", SINK, field="", many=True, labels=1), Child("filter", FILTER, field="", many=True, labels=1),
    struct=AuditSettings,
)
# fmt: on

#: (block, key) -> the values that it may have, as a pattern and in words.
_ALLOWED = {
    ("sink", "type"): ("file", '"file"'),
    ("sink", "format"): ("json", '"json"'),
    ("sink", "path"): (r"/[^\0]*[^/\0]", "the absolute path of a file"),
    ("sink", "delivery_guarantee"): ("enforced|best-effort", '"enforced" or "best-effort"'),
    ("sink", "mode"): (
        "0?[67][0-7][0-7]",
        'an octal mode that lets the agent read and write, such as "0640"',
    ),
    **{("sink", f"rotate_{name}"): (r"\d+", "0 or more") for name in ("bytes", "duration", "max_files")},
    ("filter", "type"): ("HTTPEvent", '"HTTPEvent"'),
}


def audit_settings(layers: Layers, found: list[Diagnostic]) -> AuditSettings:
    """The settings; their mistakes are added to `found`."""

    def need(holds: bool, message: str, *path: str) -> None:
        if not holds:
            found.append(error(message, layers.place("audit", *path)))

    for (kind, key), (pattern, expected) in _ALLOWED.items():
        for name in layers.names("audit", kind):
            value = layers.get("audit", kind, name, key)
            need(
                value is None or bool(re.fullmatch(pattern, str(value))),
                f"{key} must be {expected}",
                kind,
                name,
                key,
            )
    sinks = layers.names("audit", "sink")
    for name in sinks[1:]:
        need(False, "the audit log can have only one sink", "sink", name)
    filters = []
    for name in layers.names("audit", "filter"):
        filters.append(layers.settings(FILTER, ("audit", "filter", name), found))
        message = 'a filter needs endpoints, stages and operations; ["*"] matches all'
        need(all(astuple(filters[-1])), message, "filter", name)
    enabled = bool(layers.get("audit", "enabled"))
    path = ("audit", "sink", sinks[-1] if sinks else "")
    audit: AuditSettings = layers.settings(SINK, path, found, enabled=enabled, filters=tuple(filters))
    return audit
