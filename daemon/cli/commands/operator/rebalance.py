"""`encamp operator rebalance`."""

import click

from daemon.api import rebalance as api
from daemon.api.operator import SCHEDULER_GET_CONFIG
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.following.follow import Follower
from daemon.cli.framework import command, json_option, option, verbose_option
from daemon.cli.terminal.confirm import confirm
from daemon.cli.views import rebalance as view
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.scheduling.rebalance import COMPLETE, GOALS, MOVES_MAX, RUNNING, Move
from daemon.model.scheduling.scheduler_config import BINPACK

AUTO_MOVES = 10
_EXAMPLE = """\
encamp operator rebalance -repair -even
encamp operator rebalance -auto -max-moves 20"""


@command("rebalance", example=_EXAMPLE)
@option("-repair", is_flag=True, help="Move allocations whose constraints or spreads no longer hold.")
@option("-even", is_flag=True, help="Even out the reserved CPU and memory of the nodes.")
@option("-pack", is_flag=True, help="Empty as many nodes as possible.")
@option(
    "-max-moves",
    type=click.IntRange(1, MOVES_MAX),
    metavar="N",
    help=f"Limit the moves. Default: {MOVES_MAX}; with -auto, {AUTO_MOVES} an hour.",
)
@option("-dry-run", is_flag=True, help="Only show the plan.")
@option("-yes", is_flag=True, help="Do not ask for confirmation.")
@option("-detach", is_flag=True, help="Return as soon as the rebalance has started.")
@option("-monitor", is_flag=True, help="Follow the running rebalance.")
@option("-cancel", is_flag=True, help="Cancel the running rebalance.")
@option("-auto", is_flag=True, help="Let the servers repeat -repair and -even from now on.")
@option("-no-auto", is_flag=True, help="Turn -auto off.")
@verbose_option
@json_option
@with_session
def rebalance(session: Session, /, max_moves: int | None, verbose: bool, as_json: bool, **flags: bool) -> int:
    """Plan moves, ask for confirmation, and move the allocations within the limits of their `migrate` blocks.

    Batch work and allocations with local data never move. Without options, it shows the current or last rebalance.

    Exits 1 when the rebalance fails or is canceled, and 2 when it has skipped moves.
    """
    goals = tuple(each for each in GOALS if flags[each])
    if sum((bool(goals), flags["monitor"], flags["cancel"], flags["auto"], flags["no_auto"])) > 1:
        raise InvalidInput(
            "-monitor, -cancel, -auto and -no-auto cannot be combined with a goal or with each other"
        )
    if not goals and (
        flags["dry_run"] or flags["detach"] or flags["yes"] or (max_moves and not flags["auto"])
    ):
        raise InvalidInput("these options need a goal: -repair, -even or -pack")
    if goals:
        limit = max_moves or MOVES_MAX
        plan = session.call(
            api.REBALANCE_PLAN, timeout_s=api.REBALANCE_PLAN_S, goals=goals, max_moves=limit
        ).plan
        session.show(plan, view.plan(plan, verbose=verbose), as_json=as_json)
        if flags["dry_run"] or not plan.moves:
            return 0
        if not flags["yes"]:
            refusal = "nothing was moved: there is no terminal to ask for confirmation; add -yes, or -dry-run"
            confirm("Move these allocations?", refusal)
        session.call(
            api.REBALANCE_START,
            moves=tuple(Move(alloc_id=each.alloc_id, node_id=each.node_id) for each in plan.moves),
        )
        session.console.progress(
            ["The servers carry out the moves; `encamp operator rebalance -cancel` stops them."]
        )
        return 0 if flags["detach"] else _follow(session, as_json=False)
    if flags["monitor"]:
        return _follow(session, as_json=as_json)
    if flags["cancel"]:
        session.call(api.REBALANCE_CANCEL)
    if flags["auto"] or flags["no_auto"]:
        session.call(api.REBALANCE_SET_AUTO, moves_per_hour=(max_moves or AUTO_MOVES) if flags["auto"] else 0)
    if flags["auto"] and session.call(SCHEDULER_GET_CONFIG).scheduler_config.scheduler_algorithm == BINPACK:
        session.console.warn(
            "the scheduler packs new allocations onto few nodes, and -auto then moves them again; to avoid that, run "
            "`encamp operator scheduler set-config -scheduler-algorithm spread`"
        )
    session.show(session.call(api.REBALANCE_GET), view.current, as_json=as_json)
    return 0


def _follow(session: Session, *, as_json: bool) -> int:
    """Each move has a deadline on the servers, so this ends."""
    follower, said = Follower(session, ""), ""
    while (row := (response := follower.changed(api.REBALANCE_GET)).rebalance) is not None:
        if row.status != RUNNING and row.moved + sum(row.skipped.values()) == row.total:
            if as_json:
                session.console.json(response)
            else:
                session.console.progress(["", *view.current(response)])
            return 1 if row.status != COMPLETE else 2 if row.skipped else 0
        if row.begun and said != (said := view.progress(row)) and not as_json:
            session.console.progress([said])
    raise Conflict("no rebalance has run; start one with -repair, -even or -pack")
