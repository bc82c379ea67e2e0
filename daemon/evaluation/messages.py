"""The messages between the agent and its evaluation workers, over ZeroMQ ipc. Pure."""

from daemon.fleet.deltas import FleetDelta
from daemon.model.base import Wire
from daemon.model.scheduling.plan import Attempt, EvalInput


class Work(Wire, frozen=True, kw_only=True):
    """Evaluations for one worker, with the fleet's changes since the last message to it, all read at one index."""

    delta: FleetDelta | None = None
    inputs: tuple[EvalInput, ...] = ()
    #: a dry run: the worker must not reserve the placements in its fleet.
    dry_run: bool = False
    #: (number, count): the part of the nodes to prefer while conflicts between workers are frequent.
    share: tuple[int, int] = (0, 1)


class Result(Wire, frozen=True, kw_only=True):
    """A worker's answer for one evaluation.

    `resync`: the worker's fleet missed changes. It needs a full delta, and has not processed the evaluation.
    """

    eval_id: str
    attempt: Attempt | None = None
    error: str = ""
    resync: bool = False


class Answer(Wire, frozen=True, kw_only=True):
    """A worker's complete answer to one `Work`. An answer without results says that the worker is ready."""

    results: tuple[Result, ...] = ()
    memory_bytes: int = 0
