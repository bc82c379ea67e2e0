"""The latest write of each client, so that no write takes effect twice, or after a later one. Pure.

The table has a limited size. It forgets the writers that have been silent for the longest time, and refuses a write
that may be a copy of one of theirs.
"""

from msgspec.structs import asdict

from daemon.model.errors import Conflict, EncampError
from daemon.model.write import WriteId, Written
from daemon.state.changes import Result
from daemon.state.commands.base import Command
from daemon.state.table import ID_SHARDS, Table, id_shard

#: 10,000 nodes with two writers each, and all that people and their programs write within some minutes.
WRITERS_MAX = 50_000


class Repeated(Conflict):
    """A copy of a write that has been applied."""

    def __init__(self, first: Written) -> None:
        super().__init__(f"this was written already, with entry {first.index}", index=first.index)
        self.first = first


class WriteTable:
    """Rows by writer."""

    def __init__(self, limit: int = WRITERS_MAX) -> None:
        self.rows: Table[str, Written] = Table(ID_SHARDS, id_shard)
        #: index of the latest write that was forgotten.
        self.forgotten = 0
        self._limit = limit
        #: writers, the one that has been silent longest first.
        self._by_age: dict[str, None] = {}

    def fault(self, write: WriteId) -> Conflict | None:
        """Why this must not take effect; Repeated for a copy of the writer's latest write; None when it is new."""
        latest = self.rows.get(write.writer)
        if latest is None:
            if not write.since or write.since >= self.forgotten:
                return None
            return Conflict(
                f"this was sent when the servers were at entry {write.since}, and they remember the writes since "
                f"{self.forgotten}: it is unknown whether it took effect then; check the state, then try again"
            )
        if write.number == latest.number:
            return Repeated(latest)
        if write.number < latest.number:
            return Conflict("this write is older than its sender's latest write, and is ignored")
        return None

    def put(self, row: Written) -> None:
        """Store a writer's latest write. If there are too many writers, forget the one that was silent longest."""
        self.rows.put(row.writer, row)
        self._by_age.pop(row.writer, None)
        self._by_age[row.writer] = None
        if len(self._by_age) > self._limit:
            oldest = next(iter(self._by_age))
            del self._by_age[oldest]
            gone = self.rows.pop(oldest)
            self.forgotten = max(self.forgotten, gone.index if gone is not None else 0)

    def load(self, rows: list[Written]) -> None:
        """Fill it from a snapshot."""
        for row in sorted(rows, key=lambda row: row.index):
            self.put(row)


def outcome(write: WriteId, index: int, command: Command, result: Result) -> Written:
    """The record of a write that was applied."""
    if isinstance(result, EncampError):
        refused = (result.code, result.message)
        return Written(writer=write.writer, number=write.number, index=index, refused=refused)
    answer = asdict(result) if result is not None else {}
    answer = {name: value for name, value in answer.items() if value}
    evaluations = [getattr(command, "evaluation", None), *getattr(command, "evaluations", ())]
    first = next((each for each in evaluations if each is not None), None)
    if result is None and first is not None:
        answer["eval_id"] = first.id
    return Written(writer=write.writer, number=write.number, index=index, answer=answer)
