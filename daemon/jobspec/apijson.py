"""Translates the HTTP API's JSON form of a job into the body that the schema reads. Pure.

Theory: one schema serves every form. So the field names of the API become those of job files, and every value keeps its
place in the text. Null, an empty string and an empty list count as missing, because Nomad prints missing fields that
way. The default values of unsupported fields are also dropped. Any other unsupported field reaches the schema under its
job-file name and is refused there. Field names are not case-sensitive, as in Go.
"""

import re
from functools import cache
from typing import Any, get_origin

from daemon.jobspec import support
from daemon.jobspec.body import Attribute, Block, Body, Value
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, error, nearest, warning
from daemon.jobspec.schema.blocks import BlockDef, Child, Key
from daemon.jobspec.schema.tables import JOB, NETWORK, TASK_NETWORK
from daemon.jobspec.source import Range
from daemon.model.base import NS_PER_S, wire_name

#: block -> fields that only Nomad's servers set; their values are ignored. So are the fields of a job without a key.
_SET_BY_SERVERS = {
    "job": "NomadTokenID",
    "service": "Id Namespace",
    "check": "Id",
    "scaling": "ID Namespace Target CreateIndex ModifyIndex",
}
#: the JSON names of unsupported keys that do not follow from the key.
_UNSUPPORTED_NAMES = {
    ("resources", "secrets"): "SecretsMB",
    ("resources", "disk"): "DiskMB",
    ("task", "kind"): "Kind UsesConnect",
    ("gateway service", "ca_file"): "CAFile",
    ("gateway service", "sni"): "SNI",
    ("sidecar_service", "disable_default_tcp_check"): "DisableDefaultTCPCheck",
}
#: values that Nomad fills in, and that count as missing.
_NEUTRAL = {
    ("job", "ConsulNamespace"): "default",
    ("update", "Stagger"): 30 * NS_PER_S,
    ("port", "HostNetwork"): "default",
    ("volume", "Sticky"): False,
}
#: blocks that count as missing when all their fields are zero.
_MAY_BE_ZERO = {
    ("job", "Update"),
    ("job", "UI"),
    ("network", "DNS"),
    ("network", "CNI"),
    ("volume", "MountOptions"),
}


@cache
def json_fields(definition: BlockDef) -> dict[str, Key | Child | str]:
    """A block's fields in JSON: each with its member, with the name of an unsupported key, or "" if it is ignored."""
    found: dict[str, Key | Child | str] = {}
    if definition is JOB:
        found |= {wire_name(field): "" for field in JOB.struct.__struct_fields__}
    for block, key in (*support.UNSUPPORTED, *support.IGNORED):
        if block == definition.name:
            found |= dict.fromkeys(_UNSUPPORTED_NAMES.get((block, key), wire_name(key)).split(), key)
    found |= dict.fromkeys(_SET_BY_SERVERS.get(definition.name, "").split(), "")
    if definition.label:
        found[wire_name(definition.label)] = ""
    for member in definition.members:
        found |= dict.fromkeys(reversed(member.json_names), member)
    return found


def is_api_job(value: Value) -> bool:
    """Whether a JSON object has the API's form: `{"Job": {...}}`, or a plain job with Go's field names."""
    return isinstance(value.data, dict) and any(key in value.data for key in ("Job", "ID", "TaskGroups"))


def body_of_api_job(value: Value, unknown: list[Diagnostic] | None = None) -> Body:
    """A top-level body with one block `job`. With `unknown`, an unknown field is added to it, and is no error.

    Raises: DiagnosticError with all fields that have no translation.
    """
    place = value.range.source.range(value.range.start, value.range.start + 1)
    held = value.data.get("Job", value)
    if not isinstance(held.data, dict):
        raise DiagnosticError(error(f'"Job" must be an object, not {held.kind}', held.range))
    translator = _Translator(unknown)
    body = translator.body(JOB, held)
    name = next((each for each in body.attributes if each.name == "id"), None)
    label = (str(name.value.data), name.value.range) if name else ("", place)
    if translator.found:
        raise DiagnosticError(*translator.found)
    return Body(value.range, blocks=[Block("job", place, [label], body)])


def _said(plain: Any) -> Any:
    """The value without empty and zero members: Go writes every field of a struct."""
    if isinstance(plain, dict):
        return {key: said for key, each in plain.items() if (said := _said(each))}
    if isinstance(plain, list):
        return [_said(each) for each in plain]
    return plain


def _is_zero(plain: Any) -> bool:
    """Whether a block is Go's zero value. An `update` block that says only `max_parallel = 0` is not."""
    is_off = isinstance(plain, dict) and plain.get("MaxParallel") == 0 and plain.get("HealthCheck") is None
    return not _said(plain) and not is_off


@cache
def _by_lower_case(definition: BlockDef) -> dict[str, str]:
    return {key.lower(): key for key in json_fields(definition)}


class _Translator:
    def __init__(self, unknown: list[Diagnostic] | None) -> None:
        self.found: list[Diagnostic] = []
        self._unknown = unknown

    def body(self, definition: BlockDef, value: Value) -> Body:
        """A JSON object as the body of a block."""
        fields, lower = json_fields(definition), _by_lower_case(definition)
        body = Body(value.range)
        for written, inner in value.data.items():
            key, place = lower.get(written.lower(), written), value.keys[written]
            if written != key and key in value.data:
                # a link has both `URL` and `Url`, as Nomad's clients and servers spell it
                continue
            member, where = fields.get(key), (definition.name, key)
            if (
                member == ""
                or inner.data in (None, "", [], _NEUTRAL.get(where))
                or (where in _MAY_BE_ZERO and _is_zero(inner.plain()))
            ):
                continue
            if member is None:
                self.unknown(definition, written, place, inner)
            elif isinstance(member, str):
                if _said(inner.plain()):
                    self.unsupported(member, place, inner, body)
            elif isinstance(member, Key) or member.block is None:
                body.attributes.append(Attribute(member.name, place, inner))
            elif get_origin(member.type) is dict:
                self.named(member.name, member.block, place, inner, body)
            else:
                # in JSON, the network of a task has the fields of a group's
                block = NETWORK if member.block is TASK_NETWORK else member.block
                self.inner(member.name, block, key, place, inner, body)
        return body

    def unknown(self, definition: BlockDef, written: str, place: Range, value: Value) -> None:
        """Report a field that neither encamp nor a known version of Nomad has."""
        summary = f'a {definition.name.replace("_", " ")} has no field "{written}"'
        if self._unknown is None:
            self.found.append(
                error(summary, place, suggestion=nearest(written, _by_lower_case(definition).values()))
            )
        elif _said(value.plain()):
            self._unknown.append(warning(f"{summary}; it was ignored", place))

    @staticmethod
    def unsupported(name: str, place: Range, value: Value, body: Body) -> None:
        """Pass an unsupported field to the schema, under its job-file name."""
        if isinstance(value.data, dict | list):
            body.blocks.append(Block(name, place, [], Body(value.range)))
        else:
            body.attributes.append(Attribute(name, place, value))

    def inner(
        self, name: str, definition: BlockDef, key: str, place: Range, value: Value, body: Body
    ) -> None:
        """Create blocks from an object, or from a list of objects."""
        label = wire_name(definition.label)
        for item in value.data if isinstance(value.data, list) else [value]:
            if not isinstance(item.data, dict):
                self.found.append(error(f'"{key}" must contain objects, not {item.kind}', item.range))
                continue
            if (name == "constraint" and is_implied(item.plain())) or (
                name == "task" and is_proxy(item.data)
            ):
                continue
            labels: list[tuple[str, Range]] = []
            if label:
                given = next((v for k, v in item.data.items() if k.lower() == label.lower()), None)
                if given is None or not isinstance(given.data, str):
                    self.found.append(error(f'"{label}" is missing in this {name}', item.range))
                    continue
                labels.append((given.data, given.range))
            body.blocks.append(Block(name, place, labels, self.body(definition, item)))

    def named(self, name: str, definition: BlockDef, place: Range, value: Value, body: Body) -> None:
        """Create blocks from an object whose keys are the labels."""
        if not isinstance(value.data, dict):
            self.found.append(
                error(f'"{name}" must be an object keyed by name, not {value.kind}', value.range)
            )
            return
        for label, item in value.data.items():
            if isinstance(item.data, dict):
                body.blocks.append(
                    Block(name, place, [(label, value.keys[label])], self.body(definition, item))
                )


# Recognises the constraints and tasks that Nomad's servers add to a job by themselves.
#
# Theory: they ask for a version of Nomad, Consul, Vault or a CNI plugin that has a feature which the job uses, and they
# are part of the JSON that Nomad prints. No encamp node meets them. encamp has its own checks for these features, so
# they are dropped. Any other constraint on these attributes was written by a person, and is kept.

_OF_NAMED_VAULT = re.compile(r"\$\{attr\.vault\.[\w-]+\.version\}")
_AT_LEAST = {
    "nomad.version": ("1.4.0", "1.6.3-dev", "1.8.0-dev"),
    "consul.version": ("1.7.0", "1.8.0"),
    "vault.version": ("0.6.1", "1.11.0"),
    **{
        f"plugins.cni.version.{name}": ("0.4.0",)
        for name in ("bridge", "firewall", "host-local", "loopback", "portmap")
    },
}
_IMPLIED = [
    ("${attr.nomad.service_discovery}", "=", "true"),
    *(
        (f"${{attr.{name}}}", "semver", f">= {version}")
        for name, known in _AT_LEAST.items()
        for version in known
    ),
]


def is_proxy(task: dict[str, Value]) -> bool:
    """Whether this task of Nomad's JSON is the Envoy of a `connect` block, whose work the node's proxy does."""
    kind = task["Kind"].data if "Kind" in task else ""
    return isinstance(kind, str) and kind.startswith(
        ("connect-proxy:", "connect-ingress:", "connect-terminating:")
    )


def is_implied(constraint: dict[str, Any]) -> bool:
    """Whether Nomad has added this constraint, given as an object of its JSON."""
    target, *rest = (constraint.get(key) for key in ("LTarget", "Operand", "RTarget"))
    return (_OF_NAMED_VAULT.sub("${attr.vault.version}", str(target)), *rest) in _IMPLIED
