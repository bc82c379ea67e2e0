"""Messages about rebalancing. Plans name and move the allocations of all namespaces, so they need management. Pure."""

from daemon.api.access import Filtered, InCluster
from daemon.api.base import Answer, Empty, Query, Request, Write
from daemon.api.operation import Kind, Operation
from daemon.model.scheduling.rebalance import MOVES_MAX, Move, Rebalance, RebalancePlan

#: the time that a client allows for a plan.
REBALANCE_PLAN_S = 120.0


class RebalancePlanRequest(Request, frozen=True, kw_only=True):
    """Plan moves; nothing changes."""

    goals: tuple[str, ...] = ()
    max_moves: int = MOVES_MAX


class RebalancePlanResponse(Answer, frozen=True, kw_only=True):
    """The plan."""

    plan: RebalancePlan


class RebalanceStartRequest(Write, frozen=True, kw_only=True):
    """Carry out these moves, as far as each is still allowed when its turn comes."""

    moves: tuple[Move, ...] = ()


class RebalanceAutoRequest(Write, frozen=True, kw_only=True):
    """Set the budget of automatic rebalancing; 0 turns it off."""

    moves_per_hour: int


class RebalanceResponse(Answer, frozen=True, kw_only=True):
    """The current or last rebalance, without its list of moves, and the automatic setting."""

    rebalance: Rebalance | None = None
    moves_per_hour: int = 0
    #: why automatic rebalancing is paused.
    paused: str = ""


class UnmetSpreadsResponse(Answer, frozen=True, kw_only=True):
    """The groups whose `spread` a rebalance would improve, as JOB.GROUP or NAMESPACE/JOB.GROUP."""

    groups: tuple[str, ...] = ()
    #: the time has not sufficed for all jobs.
    is_partial: bool = False


_MANAGE = InCluster("cluster:manage")
# fmt: off
REBALANCE_PLAN = Operation(
    "Rebalance.Plan", RebalancePlanRequest, RebalancePlanResponse, Kind.LEADER_READ, needs=_MANAGE,
    http="PUT /v1/operator/rebalance/plan")
REBALANCE_START = Operation(
    "Rebalance.Start", RebalanceStartRequest, Empty, Kind.WRITE, needs=_MANAGE, http="PUT /v1/operator/rebalance")
REBALANCE_GET = Operation(
    "Rebalance.Get", Query, RebalanceResponse, Kind.READ, needs=_MANAGE, http="GET /v1/operator/rebalance")
REBALANCE_CANCEL = Operation(
    "Rebalance.Cancel", Write, Empty, Kind.WRITE, needs=_MANAGE, http="DELETE /v1/operator/rebalance")
REBALANCE_SET_AUTO = Operation(
    "Rebalance.SetAuto", RebalanceAutoRequest, Empty, Kind.WRITE, needs=_MANAGE, http="PUT /v1/operator/rebalance/auto")
REBALANCE_UNMET_SPREADS = Operation(
    "Rebalance.UnmetSpreads", Query, UnmetSpreadsResponse, Kind.LEADER_READ, needs=Filtered("read-job"), http=None)
