"""The name of a set, which ties the runs of `apply` together."""

import re
from typing import NamedTuple

from daemon.cli.apply.record import Record
from daemon.model.errors import Conflict, InvalidInput


class ApplySet(NamedTuple):
    """`source`: the folder or the branch, without credentials."""

    name: str
    source: str
    #: the user has chosen the name.
    is_named: bool

    @classmethod
    def of(cls, source: str, name: str, usual: str) -> ApplySet:
        """`usual`: the path whose last part is the default name. Raises: InvalidInput."""
        if name and not re.fullmatch(r"[\w.-]{1,100}", name, re.ASCII):
            raise InvalidInput("-set takes 1 to 100 letters, digits, and _ . -")
        return cls(name or last_part(usual), source, bool(name))

    def claim(self, record: Record, *, prune: bool) -> None:
        """Note the source. Two folders with the same name must not prune each other. Raises: Conflict."""
        other = record.notes.get("source", self.source)
        if other != self.source and not self.is_named and (prune or record.entries):
            raise Conflict(
                f'the set "{self.name}" comes from {other}; add `-set {self.name}` if this is the same set, or '
                "choose another name with -set"
            )
        record.notes["source"] = self.source


def last_part(path: str) -> str:
    """The name of a folder or a repository."""
    part = re.split(r"[/:]", path.rstrip("/").removesuffix(".git").rstrip("/"))[-1]
    return re.sub(r"[^\w.-]", "-", part, flags=re.ASCII).strip(".")[:100] or "default"
