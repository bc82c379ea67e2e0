"""Rebalancing: a plan of moves, and the progress of carrying it out. Pure."""

from collections.abc import Collection

from daemon.model.base import Wire
from daemon.model.errors import InvalidInput

REPAIR, EVEN, PACK = GOALS = ("repair", "even", "pack")
RUNNING, COMPLETE, FAILED, CANCELED = "running", "complete", "failed", "canceled"
#: the moves of one rebalance are one log entry.
MOVES_MAX = 10_000
REPAIR_ADVICE = "`encamp operator rebalance -repair` moves instances to meet it."


def check_goals(goals: Collection[str]) -> None:
    """Raises: InvalidInput."""
    if not goals or not {*goals} <= {*GOALS} or {EVEN, PACK} <= {*goals}:
        raise InvalidInput("choose the goals of the rebalance: repair, and at most one of even and pack")


class Move(Wire, frozen=True, kw_only=True):
    """An allocation, and the node for its replacement."""

    alloc_id: str
    node_id: str


class PlannedMove(Move, frozen=True, kw_only=True):
    """A move with what people want to know about it."""

    namespace: str
    name: str
    from_name: str
    to_name: str
    reason: str
    #: the group has no other instance, and stops first.
    interrupts: bool = False


class Load(Wire, frozen=True, kw_only=True):
    """What is reserved on a node."""

    cpu_percent: int
    memory_percent: int
    allocations: int


class NodeLoad(Wire, frozen=True, kw_only=True):
    """A node before and after the moves."""

    id: str
    name: str
    before: Load
    after: Load


class RebalancePlan(Wire, frozen=True, kw_only=True):
    """Moves in their order, and their effect on the nodes that accept work."""

    moves: tuple[PlannedMove, ...] = ()
    nodes: tuple[NodeLoad, ...] = ()
    #: reason -> the number of allocations that cannot move.
    staying: dict[str, int] = {}
    #: the planner has reached a limit, so another run may find more moves.
    is_partial: bool = False


class Rebalance(Wire, frozen=True, kw_only=True):
    """The current or last rebalance."""

    status: str = RUNNING
    description: str = ""
    is_automatic: bool = False
    total: int = 0
    #: the moves that have not ended.
    moves: tuple[Move, ...] = ()
    #: allocation id -> when its move has begun.
    begun: dict[str, int] = {}
    moved: int = 0
    #: reason -> number of moves.
    skipped: dict[str, int] = {}
    create_index: int = 0
    modify_time_ns: int = 0


class AutoRebalance(Wire, frozen=True, kw_only=True):
    """The setting of `-auto`, and how much of its budget is used."""

    #: 0: off.
    moves_per_hour: int = 0
    #: when each automatic move of the last hour has begun.
    recent: tuple[int, ...] = ()
