"""Commands about rebalancing. Pure."""

from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.rebalance import Move
from daemon.state.commands.base import Command


class RebalanceStart(Command, frozen=True, kw_only=True):
    """Store the moves of a plan, unless another rebalance is running."""

    moves: tuple[Move, ...]
    is_automatic: bool = False


class RebalanceStep(Command, frozen=True, kw_only=True):
    """Begin and end moves of the rebalance with this `create_index`."""

    create_index: int
    begin: tuple[Move, ...] = ()
    #: allocation id -> why its move was skipped; "": it has moved.
    ended: dict[str, str] = {}
    #: why the rebalance fails.
    failure: str = ""
    evaluations: tuple[Evaluation, ...] = ()


class RebalanceCancel(Command, frozen=True, kw_only=True):
    """Begin no further move. The controller then withdraws those that have begun."""


class RebalanceAutoSet(Command, frozen=True, kw_only=True):
    """Set the budget of automatic rebalancing."""

    moves_per_hour: int
