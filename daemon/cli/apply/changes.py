"""Plans and applies the changes of one set.

Theory: an object is recorded before it is created, so a run that is interrupted anywhere can simply be repeated. The
create index tells a recorded object from one that somebody else has made later under the same name.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from daemon.cli.apply import resources
from daemon.cli.apply.record import ADOPTED, Entry, Record
from daemon.cli.apply.resources import CREATE, KINDS, REMOVE, UPDATE, DeclaredJob, Difference, Key, Resource
from daemon.cli.session import Session
from daemon.cli.text import clean, many
from daemon.model.enums import JobType
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied

_MARKS = {CREATE: "+", UPDATE: "~", REMOVE: "-"}


class Change(NamedTuple):
    """One step of a plan."""

    key: Key
    difference: Difference


@dataclass
class Run:
    """One `apply` of a set."""

    session: Session
    record: Record
    declared: Sequence[Resource]
    prune: bool = False
    #: kinds that are neither written nor removed.
    skipped: tuple[str, ...] = ()
    #: recorded objects that the folder no longer declares, as the cluster has them.
    _left_over: dict[Key, Any] = field(default_factory=dict)

    def plan(self) -> list[Change]:
        """Compare everything. Raises: InvalidInput, with all that the servers would refuse."""
        if self.prune and not self.declared:
            raise InvalidInput(
                "the folder declares nothing, and -prune would remove the whole set; nothing was applied"
            )
        changes: dict[Key, Difference] = {}
        refused = []
        for each in self.declared:
            self.record.keep_lock()
            try:
                if (difference := self._compare(each, changes)).action:
                    changes[each.key] = difference
            except (InvalidInput, PermissionDenied, NotFound, Conflict) as error:
                refused.append(f"{each.key}: {error.message}")
        if refused:
            raise InvalidInput(
                f"the servers refuse {many(len(refused), 'object')}; nothing was applied:\n\n"
                + "\n".join(refused)
            )
        self._find_left_over()
        changes |= dict.fromkeys(self._left_over if self.prune else (), Difference(REMOVE))
        return [Change(*each) for each in changes.items()]

    def _compare(self, each: Resource, planned: dict[Key, Difference]) -> Difference:
        namespace = planned.get(Key("namespace", "", "", each.key.namespace))
        if namespace is not None and namespace.action == CREATE:
            return Difference(CREATE)
        if not isinstance(each, DeclaredJob):
            return each.compare(self.session)
        try:
            difference = each.compare(self.session)
        except (InvalidInput, NotFound):
            # the servers cannot judge the job before its namespace or pool is as the folder says
            if namespace is None and Key("pool", "", "", each.job.node_pool) not in planned:
                raise
            found = resources.stored(self.session, each.key)
            each.modify_index = found.job_modify_index if found else 0
            return Difference(UPDATE if found else CREATE)
        has_run = _digest(each) and self.record.entries.get(each.key, Entry()).digest == _digest(each)
        return Difference() if has_run and difference.action == CREATE else difference

    def _find_left_over(self) -> None:
        declared = {each.key for each in self.declared}
        self._left_over = {}
        for key in sorted(
            self.record.entries.keys() - declared, key=lambda key: (-KINDS.index(key.kind), key)
        ):
            if key.kind in self.skipped:
                continue
            self.record.keep_lock()
            index = self.record.entries[key].create_index
            found = resources.stored(self.session, key) if index != ADOPTED else None
            if found is not None and index in (0, found.create_index):
                self._left_over[key] = found
            else:
                del self.record.entries[key]

    def lines(self, changes: Sequence[Change]) -> list[str]:
        """A plan for people."""
        lines = [
            line
            for key, (action, details) in changes
            for line in (f"{_MARKS[action]} {key}", *(f"    {each}" for each in details))
        ]
        counts = Counter(each.difference.action for each in changes)
        unchanged = len(self.declared) - counts[CREATE] - counts[UPDATE]
        summary = ", ".join([*(f"{counts[each]} to {each}" for each in _MARKS), f"{unchanged} unchanged."])
        if not self.prune:
            lines += [f"  {key} is no longer declared; -prune removes it" for key in self._left_over]
        return [*map(clean, lines), *([""] if lines else []), summary]

    def apply(self, changes: Sequence[Change]) -> None:
        """Carry out the plan that was just made under the record's lock. Raises: EncampError."""
        record, actions = self.record, {key: difference.action for key, difference in changes}
        # volumes are never removed, so they need no entry
        created = [key for key, action in actions.items() if action == CREATE and key.kind != "volume"]
        record.entries |= dict.fromkeys(created, Entry(0))
        record.save()
        try:
            for each in self.declared:
                entry = record.entries.get(each.key, Entry())
                if each.key in actions:
                    record.keep_lock()
                    index = each.write(self.session)
                    entry = (
                        entry._replace(create_index=index)
                        if entry.create_index == 0 and each.key in created
                        else entry
                    )
                    self.session.console.progress(
                        [clean(f"{actions[each.key].capitalize()}d the {each.key}.")]
                    )
                if (entry := entry._replace(digest=_digest(each))) != Entry():
                    record.entries[each.key] = entry
            for key, found in self._left_over.items() if self.prune else ():
                record.keep_lock()
                self._remove(key, found)
        finally:
            record.save()

    def _remove(self, key: Key, found: Any) -> None:
        try:
            resources.remove(self.session, key, found)
        except Conflict as error:
            self.session.console.warn(clean(f"the {key} stays until a later run: {error.message}"))
        else:
            del self.record.entries[key]
            self.session.console.progress([clean(f"Removed the {key}.")])


def _digest(each: Resource) -> str:
    """Only for a job that runs to its end, and is then garbage-collected."""
    if not isinstance(each, DeclaredJob) or each.job.periodic or each.job.parameterized_job:
        return ""
    return each.digest if each.job.type in (JobType.BATCH, JobType.SYSBATCH) else ""
