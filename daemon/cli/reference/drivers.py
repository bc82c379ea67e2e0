"""The reference of the built-in drivers, from the structs of their blocks and the `#:` comments on their fields."""

import inspect
import json
import re
from collections.abc import Iterator
from functools import cache
from typing import Any

import msgspec
from msgspec import inspect as types

from daemon.cli.reference.entries import Entry, Section
from plugins.docker_driver.config import AuthBlock, DockerConfig
from plugins.docker_driver.settings import DockerSettings
from plugins.exec_driver.config import ExecConfig, ExecPluginConfig
from plugins.java_driver.config import JavaConfig
from plugins.mock_driver.config import ExecCommand, MockConfig
from plugins.nvidia.config import NvidiaSettings
from plugins.podman_driver.config import PodmanAuth, PodmanConfig
from plugins.podman_driver.settings import PodmanSettings
from plugins.raw_exec.config import RawExecConfig, RawExecPluginConfig

#: plugin -> the structs of a task's `config` block and of the agent's plugin block.
PLUGINS: dict[str, tuple[type | None, type | None]] = {
    "docker": (DockerConfig, DockerSettings),
    "podman": (PodmanConfig, PodmanSettings),
    "exec": (ExecConfig, ExecPluginConfig),
    "raw_exec": (RawExecConfig, RawExecPluginConfig),
    "java": (JavaConfig, ExecPluginConfig),
    "mock_driver": (MockConfig, None),
    "nvidia-gpu": (None, NvidiaSettings),
}
#: a field without a comment has the meaning of the field with its name in this other struct.
_SAME_AS: dict[type, type] = {
    PodmanConfig: DockerConfig,
    PodmanSettings: DockerSettings,
    PodmanAuth: AuthBlock,
    ExecCommand: MockConfig,
}
_COMMENTED = re.compile(r"((?:^    #: .*\n)+)    (\w+):", re.MULTILINE)
_SCALARS: dict[type, str] = {
    types.StrType: "string",
    types.IntType: "integer",
    types.BoolType: "bool",
    types.FloatType: "number",
}


def sections() -> Iterator[Section]:
    """For each plugin, the keys of a task and then those of the agent."""
    for name, (task, agent) in PLUGINS.items():
        if task is not None:
            paths = (f"task.config.{name}", f"{name}.config")
            yield Section(
                f"{name}: task", f'In `config` of a task with `driver = "{name}"`.', _entries(task), paths
            )
        if agent is not None:
            doc = f'In `plugin "{name}" {{ config {{ }} }}` of the agent\'s configuration.'
            yield Section(f"{name}: agent", doc, _entries(agent), (f"agent.plugin.{name}",))


@cache
def _comments(struct: type) -> dict[str, str]:
    """The comment of each field. Cached, because `getsource` parses the whole module."""
    return {
        field: " ".join(line.removeprefix("    #: ") for line in comment.splitlines())
        for comment, field in _COMMENTED.findall(inspect.getsource(struct))
    }


def _entries(struct: type, prefix: str = "") -> list[Entry]:
    docs: dict[str, str] = {}
    for owner in (_SAME_AS.get(struct, struct), *reversed(struct.__mro__[:-3])):
        docs |= _comments(owner)
    info = types.type_info(struct)
    assert isinstance(info, types.StructType)
    entries, seen = [], set()
    for field in info.fields:
        name, (kind, inner) = prefix + field.encode_name, _type(field.type)
        entries.append(Entry(name, docs.get(field.name, ""), kind, "" if inner else _default(field)))
        if inner is not None and inner not in seen:
            seen.add(inner)
            entries += _entries(inner, f"{name}.")
    return entries


def _type(kind: Any) -> tuple[str, type | None]:
    """The name of a type, and the struct of a block."""
    if isinstance(kind, types.UnionType):
        found = [_type(each) for each in kind.types if not isinstance(each, types.NoneType)]
        return " or ".join(name for name, _ in found), found[0][1]
    if isinstance(kind, types.StructType):
        return "block", kind.cls
    if isinstance(kind, types.DictType):
        return f"map of {_type(kind.value_type)[0]}s", None
    if isinstance(kind, types.ListType | types.VarTupleType):
        name, inner = _type(kind.item_type)
        return "blocks" if inner else f"list of {name}s", inner
    return _SCALARS[type(kind)], None


def _default(field: types.Field) -> str:
    if field.required:
        return "required"
    value = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
    return "none" if value in (None, "", (), [], {}) else f"`{json.dumps(value)}`"
