"""Changes: what one log entry did to the state; the only signal between server components. Pure.

Theory: each entry gives one ordered batch, which goes synchronously to a fixed list of consumers. It lists new blocks
as they are, and not their single allocations. The other lists contain pairs (before, after): a new object has no
`before`, a removed one no `after`. An object that an entry changes twice appears once. `reset` means that consumers
must forget what they know and read the state again.

Not here: history; a bounded ring in the server keeps it (daemon/server/events/buffer.py).
"""

from collections.abc import Mapping, Sequence
from typing import Any, cast

from daemon.model.alloc import Allocation, AllocBlock
from daemon.model.base import Wire
from daemon.model.errors import EncampError, check
from daemon.model.job import Job
from daemon.model.node import Node
from daemon.model.releases.deployment import Deployment
from daemon.model.scheduling.evaluation import Evaluation


class JobRegistered(Wire, frozen=True, kw_only=True):
    """Result of JobRegister and JobDeregister. `changed`: a new version was made (or the job purged)."""

    job_modify_index: int
    version: int
    changed: bool
    eval_id: str = ""


class PlanApplied(Wire, frozen=True, kw_only=True):
    """Result of PlanApply. When not `full`, the outcome of the evaluation itself was not stored."""

    full: bool
    placed: int
    eval_id: str = ""


class PlansApplied(Wire, frozen=True, kw_only=True):
    """Result of PlansApply, one for each plan."""

    results: tuple[PlanApplied, ...]


class Launched(Wire, frozen=True, kw_only=True):
    """Result of PeriodicLaunch and JobDispatch. `existing`: the child existed already; `skipped`: why there is none."""

    job_id: str = ""
    eval_id: str = ""
    create_index: int = 0
    existing: bool = False
    skipped: str = ""


class DeploymentChanged(Wire, frozen=True, kw_only=True):
    """Result of a change to a deployment. `reverted_version`: the version that its job was reverted to; -1: none."""

    deployment_id: str
    eval_id: str = ""
    reverted_version: int = -1


Result = JobRegistered | PlanApplied | PlansApplied | Launched | DeploymentChanged | EncampError | None

#: thousands of changes are kept, and an empty mapping of its own would be half of a small one.
_NONE: Mapping[str, Sequence[Any]] = {}


class Changes:
    """What one entry changed, in order; `result` is for its proposer, `dropped` says what was left out."""

    __slots__ = (
        "allocs",
        "blocks",
        "csi_room",
        "deployments",
        "dropped",
        "evals",
        "index",
        "jobs",
        "nodes",
        "pairs",
        "quota_room",
        "reset",
        "result",
        "rows",
        "tables",
        "task_states",
        "time_ns",
    )

    def __init__(self, index: int, time_ns: int, *, reset: bool = False) -> None:
        self.index = index
        self.time_ns = time_ns
        self.reset = reset
        #: the topics of the changed tables, sorted.
        self.tables: tuple[str, ...] = ()
        self.nodes: Sequence[tuple[Node | None, Node | None]] = ()
        self.jobs: Sequence[tuple[Job | None, Job | None]] = ()
        self.evals: Sequence[tuple[Evaluation | None, Evaluation | None]] = ()
        #: id -> packed task states of the changed allocations (see task_packing); `allocs` do not contain them.
        self.task_states: dict[str, bytes] = {}
        self.allocs: Sequence[tuple[Allocation | None, Allocation | None]] = ()
        self.deployments: Sequence[tuple[Deployment | None, Deployment | None]] = ()
        #: new placements, as applied (without the rows that were dropped).
        self.blocks: list[AllocBlock] = []
        #: table name -> keys of its changed rows, for the other tables. Services are keyed by (namespace, name).
        self.rows = _NONE
        #: (table name, before, after) for the other tables with events. A service's row is its allocation's instances.
        self.pairs: Sequence[tuple[str, Any, Any]] = ()
        #: quotas that may have more room: their usage fell, they were changed, or a namespace left them.
        self.quota_room: tuple[str, ...] = ()
        #: a CSI volume has become ready, or a claim or an attachment of one has ended.
        self.csi_room = False
        #: the answer for the proposer; an EncampError: nothing was applied.
        self.result: Result = None
        #: node id, allocation id, evaluation id, or `namespace/job` -> why that part was left out.
        self.dropped: dict[str, str] = {}

    def result_as[R](self, kind: type[R]) -> R:
        """The result, which the command's rule has set to this type."""
        check(isinstance(self.result, kind), "a command has the result of its kind", result=self.result)
        return cast(R, self.result)

    def keys_of(self, table: str) -> Sequence[Any]:
        """The keys of the rows that were written or removed."""
        return self.rows.get(table, ())

    def pairs_of(self, table: str) -> list[tuple[Any, Any]]:
        """The rows of one table before and after the entry."""
        return [(before, after) for name, before, after in self.pairs if name == table]

    @property
    def empty(self) -> bool:
        """True when nothing changed."""
        return not self.tables and not self.reset

    def __repr__(self) -> str:
        """For logs and failing tests."""
        return (
            f"Changes(index={self.index}, tables={self.tables}, nodes={len(self.nodes)}, "
            f"jobs={len(self.jobs)}, evals={len(self.evals)}, allocs={len(self.allocs)}, "
            f"deployments={len(self.deployments)}, blocks={len(self.blocks)}, reset={self.reset}, "
            f"result={self.result!r}, dropped={self.dropped})"
        )
