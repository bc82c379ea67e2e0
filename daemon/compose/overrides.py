"""Finds the files that Compose merges into a project when it is run without `-f`."""

import os
import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

_MAIN = re.compile(r"(?P<name>.+\.)?(?:docker-)?compose(?P<suffix>\.ya?ml)")
#: in the order in which Compose looks for them.
_USUAL = tuple(f"{stem}compose.override.{suffix}" for stem in ("", "docker-") for suffix in ("yml", "yaml"))


class Beside(NamedTuple):
    paths: tuple[str, ...]
    #: COMPOSE_FILE names them.
    is_listed: bool

    def before(self, named: Sequence[str]) -> list[str]:
        """These files, and then the named ones. One that is among both keeps the place at which it is named."""
        absolute = set(map(os.path.abspath, named))
        return [*(path for path in self.paths if os.path.abspath(path) not in absolute), *named]


def files_beside(main: str, environment: Mapping[str, str]) -> Beside:
    """Those of COMPOSE_FILE if that lists the main file, or else its override file."""
    folder, file = os.path.split(main)
    words = environment.get("COMPOSE_FILE", "").split(environment.get("COMPOSE_PATH_SEPARATOR") or ":")
    listed = [os.path.join(folder, word) for word in words if word]
    others = tuple(path for path in listed if os.path.abspath(path) != os.path.abspath(main))
    if len(others) < len(listed):
        return Beside(others, is_listed=True)
    named = _MAIN.fullmatch(file)
    if named is None:
        return Beside((), is_listed=False)
    own = f"{file.removesuffix(named['suffix'])}.override{named['suffix']}"
    paths = (os.path.join(folder, name) for name in ([own] if named["name"] else _USUAL))
    return Beside(tuple(filter(os.path.lexists, paths))[:1], is_listed=False)
