"""A job file as Nomad's clients hold it before they submit it: what the file does not say is `null`. Pure."""

from typing import Any

from daemon.jobspec.apijson import json_fields
from daemon.jobspec.schema.blocks import BlockDef, Child
from daemon.jobspec.schema.reader import Fields
from daemon.jobspec.schema.tables import JOB
from daemon.model.job import Job
from daemon.model.policies import UpdateStrategy
from daemon.nomad_json.shapes import nulls
from daemon.nomad_json.write import to_nomad

_SET_BY_SERVERS = (
    "ConsulNamespace VaultNamespace NomadTokenID ParentID Status StatusDescription Stop Stable Version"
)
_INDEXES = "CreateIndex ModifyIndex JobModifyIndex"

#: kind of block -> the value of a key that the file does not set, even with defaults.
_NEVER_FILLED: dict[str, dict[str, Any]] = {
    "job": nulls("Datacenters DispatchIdempotencyToken SubmitTime Migrate Reschedule")
    | {"NodePool": "", "Status": ""},
    "group": nulls("PreventRescheduleOnLost"),
    "task": nulls("Identity"),
    "resources": nulls("DiskMB IOPS MemoryMaxMB SecretsMB"),
    "logs": nulls("Enabled"),
    "network": {"MBits": None, "Mode": ""},
    "port": {"HostNetwork": ""},
    "check": dict.fromkeys(("Name", "AddressMode", "Protocol", "Method"), "")
    | {"SuccessBeforePassing": 0, "FailuresBeforeCritical": 0},
    "template": nulls("Uid Gid"),
}
#: the same without defaults.
_UNSET: dict[str, dict[str, Any]] = {
    "job": nulls(f"AllAtOnce Namespace NodePool Priority Region Type {_SET_BY_SERVERS} {_INDEXES}"),
    "group": nulls("Count"),
    "task": nulls("KillTimeout"),
    "resources": nulls("CPU Cores MemoryMB"),
    "service": dict.fromkeys(("AddressMode", "Cluster", "OnUpdate", "Provider"), ""),
    "check": {"OnUpdate": ""},
    "template": nulls("ChangeSignal EmbeddedTmpl Envvars LeftDelim Once RightDelim SourcePath VaultGrace"),
}
#: blocks whose keys are merged one by one with those of an outer block or with defaults.
_MERGED = {
    "job": ("Update", "Migrate", "Reschedule"),
    "group": ("Update", "Migrate", "ReschedulePolicy", "RestartPolicy", "EphemeralDisk"),
    "task": ("RestartPolicy", "LogConfig"),
}


def parsed_json(job: Job, fields: Fields, *, with_defaults: bool) -> dict[str, Any]:
    """`fields`: what the file of this job says."""
    found: dict[str, Any] = to_nomad(job)
    has_updates = any(group.update for group in job.task_groups)
    found["Update"] = to_nomad(job.update or UpdateStrategy()) if has_updates else None
    _unset(JOB, fields, found, with_defaults)
    return found


def _unset(definition: BlockDef, fields: Fields | None, found: dict[str, Any], with_defaults: bool) -> None:
    kind, members = definition.name, json_fields(definition)
    said = {*fields.values, *fields.blocks} if fields is not None else set()
    for key, value in (_NEVER_FILLED.get(kind, {}) | ({} if with_defaults else _UNSET.get(kind, {}))).items():
        member = members.get(key)
        name = getattr(member, "name", member)
        # a check takes `on_update` from its service
        is_inherited = key == "OnUpdate" and found[key] != "require_healthy"
        if (name not in said or key not in found) and not is_inherited:
            found[key] = value
    for key, child in members.items():
        if not isinstance(child, Child) or (inner := child.block) is None:
            continue
        written = fields.blocks.get(child.name, []) if fields is not None else []
        if not with_defaults and key in _MERGED.get(kind, ()):
            keys = {each.json_names[0]: each.name for each in inner.keys}
            keys |= {"Stagger": "stagger"} if inner.name == "update" else {}
            found[key] = {each: written[0].values.get(keys[each]) for each in keys} if written else None
        elif not with_defaults and key == "Resources" and not written:
            found[key] = None
        elif inner.name in _NEVER_FILLED.keys() | _UNSET.keys() and found.get(key):
            for each, shown in _pairs(inner.name, written, found[key]):
                _unset(inner, each, shown, with_defaults)


def _pairs(kind: str, written: list[Fields], shown: Any) -> list[tuple[Fields | None, dict[str, Any]]]:
    """Each object with its block. An object that the reader has made or moved keeps all its values."""
    if isinstance(shown, dict):
        return [(written[0] if written else None, shown)]
    if kind == "port":
        by_label = {each.label: each for each in written}
        return [(by_label[each["Label"]], each) for each in shown if each["Label"] in by_label]
    return list(zip(written, shown, strict=True)) if len(written) == len(shown) else []
