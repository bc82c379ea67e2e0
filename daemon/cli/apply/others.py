"""The other sets, and what they declare.

Theory: a set's record lists all that it declared when it was last applied. A file may have moved to it since, so its
folder is read too if that is at hand. Only the sets whose records the caller may read are known.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from daemon.api import variables as api
from daemon.cli.apply.folder import Folder
from daemon.cli.apply.record import Entry, Record, parse
from daemon.cli.apply.resources import Key
from daemon.cli.connection.session import Session
from daemon.model.errors import DeadlineExceeded, NotFound, PermissionDenied, Unavailable
from daemon.model.security.variable import APPLY_RECORDS


class Other(NamedTuple):
    """The record of another set. `place`: where it is stored."""

    place: Key
    entries: dict[Key, Entry]
    source: str

    def __str__(self) -> str:
        return str(self.place._replace(kind="set", name=self.place.name.removeprefix(APPLY_RECORDS)))


@dataclass
class Others:
    """One reading of their records, in all namespaces and regions."""

    session: Session
    own: Record
    sets: list[Other] = field(default_factory=list)
    #: the regions that have not answered.
    silent: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        for region in self.own.regions:
            try:
                if region.name == self.own.home or region.alive:
                    # a token need not be valid in other regions
                    with suppress(PermissionDenied):
                        self.sets += self._in(region.name)
                elif region.servers:
                    self.silent.append(region.name)
            except Unavailable, DeadlineExceeded:
                self.silent.append(region.name)

    def _in(self, region: str) -> Iterator[Other]:
        session, own = self.session, self.own
        at: dict[str, Any] = {"region": region, "allow_stale": False}
        for page in session.pages(api.VARIABLE_LIST, prefix=APPLY_RECORDS, namespace="*", **at):
            for stub in page.variables:
                place = Key("variable", region, stub.namespace, stub.path).seen_from(own.home)
                if place == Key("variable", "", session.namespace or "default", own.path):
                    continue
                own.keep_lock()
                with suppress(PermissionDenied, NotFound):
                    found = session.call(api.VARIABLE_GET, path=stub.path, namespace=stub.namespace, **at)
                    entries, notes = parse(found.variable.items if found.variable else {}, region, own.home)
                    yield Other(place, entries, notes.get("source", ""))

    def declaring(self, folder: Folder) -> Callable[[Key], str]:
        """A function that says why another set may still need an object; "" if none does."""
        surveys = []
        for other in self.sets:
            self.own.keep_lock()
            if other.source != self.own.notes.get("source") and (
                theirs := folder.of_set(other.source, other.place.region, other.place.namespace)
            ):
                surveys.append((other, *theirs.survey(self.own.keep_lock)))

        def why(key: Key) -> str:
            reasons = [f"the {other} declares it" for other in self.sets if key in other.entries]
            for other, keys, unread in surveys:
                reasons += [f"the folder of the {other} declares it"] * (key in keys)
                reasons += [f"in the {other}, {each.reason}" for each in unread if each.may_declare(key)]
            reasons += [f'the sets of region "{name}" cannot be read now' for name in self.silent]
            return next(iter(reasons), "")

        return why
