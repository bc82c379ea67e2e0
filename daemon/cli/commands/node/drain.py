"""`encamp node drain`."""

import click

from daemon.api.node_list import NodeStub
from daemon.api.nodes import NODE_DRAIN, DrainSpec, NodeDrainResponse
from daemon.api.removal import DRAIN_PREFLIGHT
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import duration_option
from daemon.cli.following import drain_follow
from daemon.cli.framework import command, json_option, meta_of, option, verbose_option
from daemon.cli.lookup import complete, resolve
from daemon.cli.terminal.confirm import confirm
from daemon.cli.terminal.text import clean
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, InvalidInput, PermissionDenied

DEADLINE_S = 3600.0
_PREFLIGHT_S = 30.0


@command(
    "drain",
    example="encamp node drain -enable -deadline 30m -m 'new disk' 3c9e\nencamp node drain -disable 3c9e",
)
@click.argument("node", required=False, shell_complete=complete.nodes)
@option("-enable", is_flag=True, help="Start a drain. The node becomes ineligible for new allocations.")
@option("-disable", is_flag=True, help="Cancel the drain. The node becomes eligible again.")
@option("-monitor", is_flag=True, help="Follow a drain that is in progress.")
@duration_option(
    "-deadline", "Time after which all remaining allocations are migrated or stopped. Default: 1h."
)
@option(
    "-force",
    is_flag=True,
    help="Migrate or stop all allocations at once, regardless of the jobs' migrate blocks.",
)
@option(
    "-no-deadline",
    is_flag=True,
    help="Wait without a time limit until all allocations have migrated or terminated.",
)
@option("-ignore-system", is_flag=True, help="Do not stop system jobs.")
@option(
    "-move-volumes", is_flag=True, help="Also move the dynamic host volumes, by default without a deadline."
)
@option("-allow-outage", is_flag=True, help="Drain although another node cannot get a pinned image.")
@option("-keep-ineligible", "keep", is_flag=True, help="With -disable: keep the node ineligible.")
@option("-m", "message", default="", metavar="TEXT", help="Reason for the drain. `node status` shows it.")
@option(
    "-meta",
    multiple=True,
    metavar="KEY=VALUE",
    help="Note about the drain. `node status` shows it. Can be repeated.",
)
@option("-detach", is_flag=True, help="Do not follow the drain.")
@option("-self", "self_", is_flag=True, help="Use the node of the agent that this command connects to.")
@option("-yes", is_flag=True, help="Do not ask for confirmation if NODE is only a prefix of the id.")
@verbose_option
@json_option
@with_session
def drain(
    session: Session,
    node: str | None,
    enable: bool,
    disable: bool,
    monitor: bool,
    deadline_s: float | None,
    force: bool,
    no_deadline: bool,
    ignore_system: bool,
    move_volumes: bool,
    allow_outage: bool,
    keep: bool,
    message: str,
    meta: tuple[str, ...],
    detach: bool,
    self_: bool,
    yes: bool,
    verbose: bool,
    as_json: bool,
) -> int:
    """Migrate all allocations off a node, at the rate that the jobs' migrate blocks allow, and follow the drain to its
    end.

    Services move step by step. Batch jobs may finish until the deadline. System jobs stop last. Afterwards, the node
    stays ineligible until `encamp node eligibility -enable`. Ctrl-C stops only the output, not the drain.
    """
    if enable + disable > 1 or not (enable or disable or monitor):
        raise InvalidInput("specify one of -enable, -disable and -monitor")
    if sum((deadline_s is not None, force, no_deadline)) > 1:
        raise InvalidInput("-deadline, -force and -no-deadline are mutually exclusive")
    if not enable and (deadline_s is not None or force or no_deadline or ignore_system or move_volumes):
        raise InvalidInput(
            "-deadline, -force, -no-deadline, -move-volumes and -ignore-system require -enable"
        )
    if keep and not disable:
        raise InvalidInput("-keep-ineligible requires -disable; after a drain a node is ineligible anyway")
    notes = meta_of(meta) | ({"message": message} if message else {})
    found = _node(session, node, self_, ask=not (yes or monitor))
    if not (enable or disable):
        if not found.drain:
            session.console.line(
                f'Node "{found.id}" is not draining; `encamp node status` shows its last drain'
            )
            return 0
        return drain_follow.follow(session, found, verbose=verbose)
    spec = None
    if enable:
        no_deadline |= move_volumes and deadline_s is None
        length = -1.0 if force else 0.0 if no_deadline else DEADLINE_S if deadline_s is None else deadline_s
        if length == 0 and not no_deadline:
            raise InvalidInput(
                "the deadline must be greater than 0: use -no-deadline, or -force to migrate everything now"
            )
        spec = DrainSpec(
            deadline_ns=int(length * NS_PER_S), ignore_system_jobs=ignore_system, move_volumes=move_volumes
        )
        if not (force or allow_outage):
            _require_images_elsewhere(session, found)
    answer = session.call(
        NODE_DRAIN, node_id=found.id, drain_spec=spec, mark_eligible=disable and not keep, meta=notes
    )
    _say(session, found, answer, as_json, enable=enable, keep=keep)
    if disable or (detach and not monitor):
        return 0
    return drain_follow.follow(session, found, verbose=verbose)


def _require_images_elsewhere(session: Session, node: NodeStub) -> None:
    """The other nodes pull for this, which also shortens the outage. Raises: Conflict."""
    try:
        problems = session.call(DRAIN_PREFLIGHT, id=node.id, timeout_s=_PREFLIGHT_S).problems
    except PermissionDenied:
        return  # a node's own key may drain it, and sees no jobs
    if problems:
        lines = [
            f"{node.name} was not drained, and nothing was stopped:",
            *(f"  - {problem}" for problem in problems),
            "Give that node the image, use `encamp node eligibility -disable` on it, or add -allow-outage",
        ]
        raise Conflict("\n".join(map(clean, lines)))


def _say(
    session: Session, node: NodeStub, answer: NodeDrainResponse, as_json: bool, *, enable: bool, keep: bool
) -> None:
    for warning in answer.warnings:
        session.console.warn(warning)
    left = "stays ineligible" if keep else "is eligible again"
    change = "set" if enable else f"unset; it {left}"
    session.show(answer, f'Node "{node.id}" drain strategy {change}', as_json=as_json)


def _node(session: Session, typed: str | None, self_: bool, *, ask: bool) -> NodeStub:
    if self_:
        typed = session.own_node_id()
    if not typed:
        raise InvalidInput("specify a node: its id, a prefix of it, its name, or -self")
    found = resolve.node(session, typed)
    if ask and typed not in (found.id, found.name):
        refusal = f'"{typed}" is only a prefix of node "{found.id}": specify the full id, its name, or -yes'
        confirm(f'Change the drain of node "{found.id}" ({found.name})?', refusal, to_stderr=False)
    return found
