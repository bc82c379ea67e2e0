"""Replaces `${...}` in the strings of a task: NOMAD_* and other variables, facts about the node. Pure.

Theory: known targets are `${NOMAD_X}` and any other variable of the task's environment by its name, `${env["X"]}`,
`${env.X}`, `${node.unique.id|unique.name|datacenter|class|pool|region}`, `${attr.KEY}`, `${meta.KEY}` (the node's),
and `${secret.NAME.KEY}`. `${char.dollar}` is a dollar sign that begins no target.
An unknown variable in `env` becomes an empty string. Any other unknown target stays unchanged, because it may belong to
a shell or to the program itself.
"""

import re
from collections.abc import Mapping
from types import MappingProxyType
from typing import Any

import msgspec

from daemon.model.node import Node

_TARGET = re.compile(r"\$\{([^{}]*)\}")
_ENV_INDEX = re.compile(r"env\[\s*(?:\"([^\"]*)\"|'([^']*)')\s*\]\Z")


class NodeFacts(msgspec.Struct, frozen=True, kw_only=True):
    """The facts about a node that can be interpolated."""

    id: str
    name: str
    datacenter: str = "dc1"
    node_class: str = ""
    node_pool: str = "default"
    region: str = "global"
    attributes: dict[str, str] = {}
    meta: dict[str, str] = {}

    @classmethod
    def of(cls, node: Node, region: str) -> NodeFacts:
        """The facts from a node's record."""
        return cls(
            id=node.id,
            name=node.name,
            datacenter=node.datacenter,
            node_class=node.node_class,
            node_pool=node.node_pool,
            region=region,
            attributes=node.attributes,
            meta=node.meta,
        )


class Interpolator:
    """Replaces targets, from one environment and one node."""

    def __init__(
        self, env: Mapping[str, str], facts: NodeFacts, secrets: Mapping[str, str] = MappingProxyType({})
    ) -> None:
        self._secrets = secrets
        self._env = env
        self._facts = facts
        self._node = {
            "node.unique.id": facts.id,
            "node.unique.name": facts.name,
            "node.datacenter": facts.datacenter,
            "node.class": facts.node_class,
            "node.pool": facts.node_pool,
            "node.region": facts.region,
        }

    def names(self) -> dict[str, str]:
        """All targets with their values, but for `env.X`."""
        facts = self._facts
        return {
            **{f"attr.{key}": value for key, value in facts.attributes.items()},
            **{f"meta.{key}": value for key, value in facts.meta.items()},
            **self._node,
            **self._env,
        }

    def with_env(self, more: Mapping[str, str]) -> Interpolator:
        """One that also knows these variables, which win over the others."""
        return Interpolator({**self._env, **more}, self._facts, self._secrets) if more else self

    def text(self, text: str) -> str:
        """The string with its targets replaced. Targets inside a replacement are not replaced again."""
        return _TARGET.sub(self._replace, text) if "${" in text else text

    def value(self, value: Any) -> Any:
        """A tree of maps and lists in which all strings are replaced. Keys do not change."""
        if isinstance(value, str):
            return self.text(value)
        if isinstance(value, dict):
            return {key: self.value(inner) for key, inner in value.items()}
        if isinstance(value, list | tuple):
            return [self.value(inner) for inner in value]
        return value

    def _replace(self, match: re.Match[str]) -> str:
        target = match.group(1).strip()
        found = self._lookup(target)
        return match.group(0) if found is None else found

    def _lookup(self, target: str) -> str | None:
        if target == "char.dollar":
            return "$"
        if target in self._node:
            return self._node[target]
        if target.startswith("attr."):
            return self._facts.attributes.get(target.removeprefix("attr."))
        if target.startswith("meta."):
            return self._facts.meta.get(target.removeprefix("meta."))
        if target.startswith("secret."):
            return self._secrets.get(target.removeprefix("secret."))
        if target.startswith("env."):
            return self._env.get(target.removeprefix("env."), "")
        index = _ENV_INDEX.match(target)
        if index is not None:
            return self._env.get(index.group(1) or index.group(2) or "", "")
        return self._env.get(target)
