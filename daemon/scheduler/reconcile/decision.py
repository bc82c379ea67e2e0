"""What the reconciler decides for one group, before any node is chosen. Pure."""

import msgspec

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.job import Job
from daemon.model.scheduling.disruption import Disruption
from daemon.model.scheduling.stops import StopReason


class Stop(msgspec.Struct, frozen=True):
    """An allocation that ends in any case."""

    alloc: Allocation
    reason: StopReason
    client_status: ClientStatus | None = None
    next_allocation: str = ""


class Replace(msgspec.Struct, frozen=True):
    """A placement with a predecessor. `tied`: the predecessor ends only if the placement succeeds."""

    index: int
    previous: Allocation
    tied: bool
    reschedule: bool = False
    #: why the predecessor stops, if it is tied.
    reason: StopReason | None = None
    canary: bool = False
    #: see `Allocation.overlaps`.
    overlaps: str = ""
    #: the only node that may take it. If that has no room, nothing has failed.
    to_node: str = ""
    #: the version of the job that it runs. None: the newest.
    version: Job | None = None


class GroupDecision(msgspec.Struct):
    """What must change in one group."""

    name: str
    stops: list[Stop] = []
    #: destructive updates in index order.
    destructive: list[Replace] = []
    #: the next ones, which wait only because the fresh placements count against max_parallel.
    spare: list[Replace] = []
    #: lost, migrated and rescheduled work.
    replacements: list[Replace] = []
    #: numbers of fresh placements.
    fresh: list[int] = []
    #: numbers of fresh canaries.
    canaries: list[int] = []
    in_place: list[Allocation] = []
    #: failed, to be replaced later: (due, allocation).
    later: list[tuple[int, Allocation]] = []
    #: run on silent nodes, to be marked unknown: (when they are lost, allocation).
    unknown: list[tuple[int, Allocation]] = []
    #: their nodes are back, and they stay.
    reconnected: list[Allocation] = []
    #: lost, and replaced only after they have stopped themselves: (when, allocation).
    delayed: list[tuple[int, Allocation]] = []
    #: failed, but the deployment watcher decides on their replacement: (due by their policy, allocation).
    unasked: list[tuple[int, Allocation]] = []
    ignored: int = 0
    migrated: int = 0
    #: updates that wait for the health of others.
    waiting: int = 0
    #: placements that the deployment holds back.
    held: int = 0
    #: some allocations of the current deployment have no health status yet.
    judging: bool = False
    #: `depends_on` has held placements back.
    is_gated: bool = False
    #: the operation whose stops the disruption budget has held back.
    budget_wait: Disruption | None = None
    #: the version for the fresh placements. None: the newest.
    fresh_version: Job | None = None

    def gate(self) -> None:
        """Place nothing, and so stop nothing for the sake of a placement."""
        self.is_gated = bool(self.placements)
        self.held += self.placements
        self.destructive, self.replacements, self.fresh, self.canaries = [], [], [], []

    def postpone_in_place(self, alloc_ids: set[str]) -> None:
        """Leave these allocations to a later pass."""
        now = [alloc for alloc in self.in_place if alloc.id not in alloc_ids]
        postponed = len(self.in_place) - len(now)
        self.waiting += postponed
        self.ignored += postponed
        self.in_place = now

    @property
    def settled(self) -> bool:
        """True when nothing is left to do in the group."""
        busy = self.placements or self.in_place or self.later or self.migrated or self.delayed
        return not (busy or self.waiting or self.held or self.judging or self.budget_wait)

    def split_by_version(self) -> list[tuple[Job, GroupDecision]]:
        """Move the placements that run older versions into one new decision for each version."""
        older: dict[int, tuple[Job, GroupDecision]] = {}
        for request in self.replacements:
            if (job := request.version) is not None:
                older.setdefault(job.version, (job, GroupDecision(self.name)))[1].replacements.append(request)
        self.replacements = [request for request in self.replacements if request.version is None]
        if (job := self.fresh_version) is not None:
            older.setdefault(job.version, (job, GroupDecision(self.name)))[1].fresh = self.fresh
            self.fresh = []
        return list(older.values())

    @property
    def placements(self) -> int:
        """How many allocations must be placed."""
        return len(self.destructive) + len(self.replacements) + len(self.fresh) + len(self.canaries)
