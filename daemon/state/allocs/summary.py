"""SummaryDelta: what one log entry changes in the summaries of jobs. Pure.

Theory: the changes are written once, at the end of the entry: one addition per block or changed row. Counts of finished
work stay when its allocations are collected. `queued` is what the latest evaluation could not place.
"""

from collections.abc import Iterable
from operator import add

from msgspec.structs import astuple, replace

from daemon.model.enums import ClientStatus
from daemon.model.summary import GroupSummary, JobSummary
from daemon.state.tables import Tables

_NOTHING = GroupSummary()
_ZEROS = list(astuple(_NOTHING))
#: status -> the position of its count in a GroupSummary.
_AT = {
    each: GroupSummary.__struct_fields__.index(each.replace("pending", "starting")) for each in ClientStatus
}


class SummaryDelta:
    """Counts to add, per job and group."""

    def __init__(self) -> None:
        self._added: dict[tuple[str, str], dict[str, list[int]]] = {}
        self._queued: dict[tuple[str, str], dict[str, int]] = {}
        #: a summary was removed with its job.
        self.removed = False

    def groups(self, key: tuple[str, str], names: Iterable[str]) -> None:
        """Make sure that these groups exist."""
        self._added.setdefault(key, {})
        for name in names:
            self._counts(key, name)

    def placed(self, key: tuple[str, str], group: str, count: int) -> None:
        """New placements."""
        self._counts(key, group)[_AT[ClientStatus.PENDING]] += count

    def moved(
        self, key: tuple[str, str], group: str, before: ClientStatus | None, after: ClientStatus | None
    ) -> None:
        """One allocation changed its status. None: it did not exist before, or does not exist any more."""
        counts = self._counts(key, group)
        if before is not None:
            counts[_AT[before]] -= 1
        if after is not None:
            counts[_AT[after]] += 1

    def queued(self, key: tuple[str, str], counts: dict[str, int]) -> None:
        """What an evaluation left unplaced."""
        self._queued.setdefault(key, {}).update(counts)

    def forget(self, key: tuple[str, str]) -> None:
        """The job is gone: nothing of it is written."""
        self._added.pop(key, None)
        self._queued.pop(key, None)

    def write(self, tables: Tables, index: int) -> bool:
        """Write the summaries. True when one of them changed."""
        changed = self.removed
        for key in {**self._added, **self._queued}:
            # a summary is removed with its job, which spares each report of a node one lookup
            before = tables.summaries.get(key)
            if before is None:
                if key not in tables.jobs:
                    continue
                before = JobSummary(job_id=key[1], namespace=key[0], create_index=index)
            groups = dict(before.summary)
            for name, added in self._added.get(key, {}).items():
                counts = list(map(add, astuple(groups.get(name, _NOTHING)), added))
                groups[name] = GroupSummary(
                    *(counts if min(counts) >= 0 else [max(0, each) for each in counts])
                )
            for name, queued in self._queued.get(key, {}).items():
                groups[name] = replace(groups.get(name) or _NOTHING, queued=queued)
            if groups != before.summary or before.modify_index == 0:
                after = JobSummary(
                    job_id=key[1],
                    namespace=key[0],
                    summary=groups,
                    create_index=before.create_index,
                    modify_index=index,
                )
                tables.summaries.put(key, after)
                changed = True
        return changed

    def _counts(self, key: tuple[str, str], group: str) -> list[int]:
        return self._added.setdefault(key, {}).setdefault(group, _ZEROS.copy())
