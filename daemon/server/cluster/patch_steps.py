"""Decides the next step of `encamp cluster patch`. Pure.

Theory: level-triggered. A step follows from the record and from how the cluster stands, so one that is lost is given
again. A machine's turn ends only when the cluster has been as healthy as at the beginning for a while.
"""

from collections.abc import Callable, Collection, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from daemon.api.patching import PatchAction, PatchStep
from daemon.model.base import NS_PER_S
from daemon.model.patching import Patching, Stage, Turn
from daemon.model.wording import some_names

#: a task without checks counts as healthy until it crashes.
PROOF_NS = 10 * NS_PER_S
#: for a shutdown to become visible after the command.
SHUTDOWN_NS = 120 * NS_PER_S
#: ssh exits with this if its connection is dropped.
_DROPPED = 255


class Standing(NamedTuple):
    """How one machine stands."""

    id: str
    name: str
    node_id: str = ""
    boot_id: str = ""
    is_up: bool = True
    is_shutting_down: bool = False
    #: it is the leader, and another server could be.
    must_hand_over: bool = False
    takes_work: bool = False
    needs_drain: bool = False


class Sight(NamedTuple):
    """How the cluster stands."""

    now_ns: int
    machines: Sequence[Standing]
    unhealthy_servers: Sequence[str]
    #: the services that are not healthy, with what is wrong.
    unwell: dict[tuple[str, str], str]
    #: by the id of a node: the jobs that have yet to leave it.
    leaving: Callable[[str], Sequence[str]]
    #: by the id of a node: the jobs that cannot leave it.
    staying: Callable[[str], Collection[tuple[str, str]]]


Decision = tuple[Patching | None, PatchStep]


def in_order(machines: Sequence[Standing], pending: Sequence[str]) -> list[Standing]:
    """Those that are still there, the leader last."""
    wanted = set(pending)
    found = (machine for machine in machines if machine.id in wanted)
    return sorted(found, key=lambda machine: (machine.must_hand_over, machine.name, machine.id))


def advance(run: Patching, sight: Sight, exit_code: int | None) -> Decision:
    """The record to store, None if it is over, and what the command does next."""
    if run.failure:
        return run, PatchStep(action=PatchAction.FAILED, text=run.failure)
    machines, turn = in_order(sight.machines, run.pending), run.turn
    machine = next((each for each in machines if turn is not None and each.id == turn.machine_id), None)
    if turn is None or machine is None:
        return _next_turn(run, machines[0], sight) if machines else (None, PatchStep(action=PatchAction.DONE))
    if turn.has_node and not machine.node_id:
        # a server and its node count as one machine only while both are up, or both down
        machine = machine._replace(is_up=False)
    if turn.stage is Stage.RUNNING and (exit_code is not None or _has_gone_down(run, turn, machine)):
        turn = replace(turn, stage=Stage.REBOOTING, exit_code=exit_code or 0, since_ns=sight.now_ns)
    if turn.stage in (Stage.DRAINING, Stage.RUNNING):
        return _prepare(run, turn, machine, sight)
    if turn.stage is Stage.REBOOTING:
        return _await_boot(run, turn, machine, sight)
    return _await_return(run, turn, machine, sight)


def step_for(turn: Turn, machine: Standing, action: PatchAction, text: str = "") -> PatchStep:
    return PatchStep(
        action=action, name=machine.name, node_id=machine.node_id, took_work=turn.took_work, text=text
    )


def _has_gone_down(run: Patching, turn: Turn, machine: Standing) -> bool:
    return run.reboots and (_has_booted(turn, machine) or machine.is_shutting_down or not machine.is_up)


def _has_booted(turn: Turn, machine: Standing) -> bool:
    return machine.boot_id not in ("", turn.boot_id)


def _trouble(run: Patching, sight: Sight) -> str:
    """What must be healthy before a machine may go; "": nothing."""
    if sight.unhealthy_servers:
        return f"the server {some_names(sight.unhealthy_servers)} to be healthy"
    for key in sorted(sight.unwell.keys() - set(run.excused)):
        return f'the job "{key[1]}", which is {sight.unwell[key]}'
    return ""


def _next_turn(run: Patching, machine: Standing, sight: Sight) -> Decision:
    if trouble := _trouble(run, sight) if machine.is_up else "the machine, which is down":
        return replace(run, turn=None), PatchStep(action=PatchAction.WAIT, name=machine.name, text=trouble)
    turn = Turn(
        machine_id=machine.id,
        boot_id=machine.boot_id,
        has_node=bool(machine.node_id),
        took_work=machine.takes_work,
    )
    return replace(run, turn=turn), step_for(turn, machine, PatchAction.DRAIN)


def _is_needed(run: Patching, machine: Standing, sight: Sight) -> bool:
    """Whether a job that the run awaits can recover only on this machine, as after a deployment meanwhile."""
    awaited = sight.unwell.keys() - set(run.excused)
    if awaited.isdisjoint(sight.staying(machine.node_id)):
        return False
    return machine.takes_work or not sight.leaving(machine.node_id)


def _prepare(run: Patching, turn: Turn, machine: Standing, sight: Sight) -> Decision:
    if not machine.is_up:
        return run, step_for(turn, machine, PatchAction.WAIT, "the machine, which is down")
    if _is_needed(run, machine, sight):
        if turn.took_work and not machine.takes_work:
            return run, step_for(turn, machine, PatchAction.RELEASE)
        return run, step_for(turn, machine, PatchAction.WAIT, _trouble(run, sight))
    if machine.needs_drain:
        return run, step_for(turn, machine, PatchAction.DRAIN)
    if leaving := sight.leaving(machine.node_id):
        return run, step_for(turn, machine, PatchAction.WAIT, f"{some_names(leaving)} to leave")
    if trouble := _trouble(run, sight):
        return run, step_for(turn, machine, PatchAction.WAIT, trouble)
    if machine.must_hand_over:
        return run, step_for(turn, machine, PatchAction.HAND_OVER)
    # it may have booted for another reason since its turn began
    turn = replace(turn, stage=Stage.RUNNING, boot_id=machine.boot_id)
    return replace(run, turn=turn), step_for(turn, machine, PatchAction.RUN)


def _await_boot(run: Patching, turn: Turn, machine: Standing, sight: Sight) -> Decision:
    may_be_dropped = run.reboots and (turn.exit_code == _DROPPED or turn.exit_code < 0)
    exited = f"the command has exited with {turn.exit_code}"
    if turn.exit_code and not may_be_dropped:
        return _failed(run, turn, machine, exited)
    if not run.reboots or _has_booted(turn, machine):
        return _await_return(run, replace(turn, stage=Stage.RETURNING, since_ns=0), machine, sight)
    if _has_gone_down(run, turn, machine) or sight.now_ns < turn.since_ns + SHUTDOWN_NS:
        return replace(run, turn=turn), step_for(turn, machine, PatchAction.WAIT, "the machine to boot anew")
    advice = "" if turn.exit_code else "; if it should not, add -no-reboot"
    return _failed(run, turn, machine, f"{exited}, and the machine has not rebooted{advice}")


def _failed(run: Patching, turn: Turn, machine: Standing, why: str) -> Decision:
    failure = f"{machine.name}: {why}"
    run = replace(run, turn=replace(turn, stage=Stage.DRAINING), failure=failure)
    return run, step_for(turn, machine, PatchAction.FAILED, failure)


def _await_return(run: Patching, turn: Turn, machine: Standing, sight: Sight) -> Decision:
    unproven = replace(run, turn=replace(turn, since_ns=0))
    if not machine.is_up:
        return unproven, step_for(turn, machine, PatchAction.WAIT, "its agent")
    if turn.took_work and not machine.takes_work:
        return unproven, step_for(turn, machine, PatchAction.RELEASE)
    if trouble := _trouble(run, sight):
        return unproven, step_for(turn, machine, PatchAction.WAIT, trouble)
    turn = replace(turn, since_ns=turn.since_ns or sight.now_ns)
    if sight.now_ns < turn.since_ns + PROOF_NS:
        return replace(run, turn=turn), step_for(
            turn, machine, PatchAction.WAIT, "the cluster to stay healthy"
        )
    pending = tuple(each for each in run.pending if each != machine.id)
    return replace(run, turn=None, pending=pending), step_for(turn, machine, PatchAction.MACHINE_DONE)
