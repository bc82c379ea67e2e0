"""Identifies the image on which a build has put its own layers. Pure.

Theory: a name such as `app:latest` may move, so the layers count too. The classic builder leaves the base image in the
engine, where they can be looked up. BuildKit does not, but it makes one layer for each instruction that can write.
"""

import hashlib
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from daemon.cli.images.dockerfile import joined_lines, layer_instructions

_FROM = re.compile(r"(?im)^[ \t]*FROM[ \t]+(?:--\S+[ \t]+)*(\S+)(?:[ \t]+AS[ \t]+(\S+))?")
_ARG = re.compile(r"(?im)^[ \t]*ARG[ \t]+(.*)")
_VARIABLE = re.compile(r"\$(?:(\w+)|\{(\w+)(?::-([^}$]*))?\})")


class Base(NamedTuple):
    """What a Dockerfile says of the image that its result starts from."""

    name: str
    own_layers: int

    def identity(self, layers: Sequence[str], in_engine: Sequence[str]) -> str:
        """`layers`: of the result. `in_engine`: of the engine's image of this name, if it has one."""
        is_that_one = in_engine and tuple(layers[: len(in_engine)]) == tuple(in_engine)
        count = len(in_engine) if is_that_one else max(0, len(layers) - self.own_layers)
        return hashlib.sha256(json.dumps([self.name, layers[:count]]).encode()).hexdigest()


def base_of(dockerfile: str, options: Sequence[str]) -> Base | None:
    """`options`: those of `docker build`. None: the text does not tell."""
    head, *parts = _FROM.split(joined_lines(dockerfile))
    values = _defaults(head) | _assignments(_given(options, "--build-arg"))
    contexts = _assignments(_given(options, "--build-context"))
    stages: dict[str, Base] = {}
    last = None
    for source, label, body in zip(parts[::3], parts[1::3], parts[2::3], strict=True):
        name = _expanded(source, values)
        parent = stages.get(name.lower()) or Base(contexts.get(name, name), 0)
        last = Base(parent.name, parent.own_layers + layer_instructions(body))
        if label:
            stages[label.lower()] = last
    targets = _given(options, "--target")
    base = stages.get(targets[-1].lower()) if targets else last
    return base if base is not None and "$" not in base.name else None


def _given(options: Sequence[str], name: str) -> list[str]:
    return [word.removeprefix(f"{name}=") for word in options if word.startswith(f"{name}=")]


def _assignments(words: Iterable[str]) -> dict[str, str]:
    return {name: value.strip("\"'") for name, _, value in (word.partition("=") for word in words)}


def _defaults(head: str) -> dict[str, str]:
    """Only the arguments before the first FROM apply to the names of images."""
    return _assignments(word for line in _ARG.findall(head) for word in line.split())


def _expanded(text: str, values: Mapping[str, str]) -> str:
    """A default may name another argument."""
    for _ in range(len(values) + 1):
        text = _VARIABLE.sub(lambda found: values.get(found[1] or found[2]) or found[3] or "", text)
    return text
