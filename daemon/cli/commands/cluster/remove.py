"""`encamp cluster remove`: retires a machine. Each step follows from the cluster's state, so it can be repeated."""

import shlex
import time
from collections.abc import Iterator

import click
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.job_list import JobStub
from daemon.api.removal import RemovalPlan
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.following import drain_follow
from daemon.cli.framework import command, option
from daemon.cli.lookup import complete, resolve
from daemon.cli.terminal.confirm import confirm_plan
from daemon.cli.terminal.text import clean, many
from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import JobHealth, JobType
from daemon.model.errors import Conflict, InvalidInput, Unavailable
from daemon.model.job import Job
from daemon.model.node import Node
from daemon.model.policies import Constraint, UpdateStrategy

_CHANGE_S = 60.0
_START_S = 60.0
#: how long a job must stay healthy, since a task without checks counts as healthy until it crashes.
_PROOF_S = 10.0
#: for a node to learn that it must close its ports, before it is locked out.
_INGRESS_S = 3.0
_WELL = (JobHealth.HEALTHY, JobHealth.REVERTED, JobHealth.STOPPED, JobHealth.COMPLETE)
#: the job serves, although not fully, and no task crashes.
_IMPAIRED = (JobHealth.DEGRADED, JobHealth.DEPLOYING)
_MESSAGE = "the machine is being removed"


@command("remove", example="encamp cluster remove m3\nencamp cluster remove -dry-run m3")
@click.argument("machine", shell_complete=complete.nodes)
@option("-yes", is_flag=True, help="Do not ask for confirmation.")
@option("-dry-run", is_flag=True, help="Show the plan, and change nothing.")
@option("-allow-outage", is_flag=True, help="Go on although some jobs have no other place, or stop entirely.")
@option(
    "-leave-data", is_flag=True, help="Go on although static volumes or the mounts of containers stay behind."
)
@with_session
def remove(
    session: Session, machine: str, yes: bool, dry_run: bool, allow_outage: bool, leave_data: bool
) -> None:
    """Retire a machine, running or dead: move its jobs and volumes, and remove its node, its key and its server.

    MACHINE is its name, or the id of its node or server. The command refuses to lose the quorum or the only copy of a
    volume. After an interruption, run it again.
    """
    plan = _first_plan(session, machine)
    id_ = plan.node_id or plan.server_id
    if not id_:
        session.console.line(clean(f"{plan.name} has been removed already."))
        return
    unplaceable = [] if plan.obstacles else list(_unplaceable_jobs(session, plan))
    unplaceable_names = ", ".join(
        f"{namespace}/{job_id}" for namespace, job_id in (*unplaceable, *plan.tied_jobs)
    )
    _require_removable(plan, unplaceable_names, allow_outage=allow_outage, leave_data=leave_data)
    if not plan.is_down and not allow_outage:
        _warn_of_unwell(session, plan)
    if not confirm_plan(
        session.console, f"Removing {plan.name}", _steps(plan, unplaceable_names), yes=yes, dry_run=dry_run
    ):
        return
    if plan.node_id and not plan.is_down:
        if not allow_outage:
            _require_startable(session, plan)
        # read anew, because the confirmation may have taken long
        services_before = _services_on(session, session.call(api.REMOVAL_PLAN, id=id_))
        _drain(session, plan, unplaceable)
        if not allow_outage:
            _require_running(session, plan, services_before)
    plan = session.call(api.REMOVAL_PLAN, id=id_)
    is_removable = not (plan.obstacles or plan.jobs or plan.volumes)
    if is_removable:
        _hand_over(session, plan)
    session.call(api.MACHINE_REMOVE, id=id_, timeout_s=_CHANGE_S)
    session.console.lines(map(clean, _closing_advice(plan)))


def _require_removable(
    plan: RemovalPlan, unplaceable_names: str, *, allow_outage: bool, leave_data: bool
) -> None:
    """Raise a Conflict that lists all obstacles which the options do not override."""
    obstacles = plan.obstacles
    # the jobs of a dead machine have lost their place already
    must_avoid_outage = not plan.is_down and not allow_outage
    if unplaceable_names and must_avoid_outage:
        advice = "add a node, change or scale the jobs, or use -allow-outage"
        obstacles += (f"the other nodes have no place for all of {unplaceable_names}; {advice}",)
    if plan.paused_replicas and must_avoid_outage:
        replicas = ", ".join(plan.paused_replicas)
        advice = "run them as a job of their own, or use -allow-outage"
        obstacles += (f"all replicas of {replicas} would stop while the volumes of their job move; {advice}",)
    if plan.data_left and not leave_data:
        advice = "copy what the jobs need, and add -leave-data"
        obstacles += (f"this data would stay behind: {', '.join(plan.data_left)}; {advice}",)
    if obstacles:
        lines = [f"{plan.name} cannot be removed yet:", *(f"  - {each}" for each in obstacles)]
        raise Conflict("\n".join(map(clean, lines)))


def _first_plan(session: Session, machine: str) -> RemovalPlan:
    try:
        return session.call(api.REMOVAL_PLAN, id=machine)
    except Unavailable as error:
        if not error.details.get("no_leader"):
            raise
        advice = (
            "A removal needs a quorum. If the other servers are lost for good, see `encamp help recovery`"
        )
        raise Unavailable(f"{error.message}\n{advice}") from None


def _steps(plan: RemovalPlan, unplaceable: str) -> Iterator[str]:
    if plan.jobs:
        yield f"move its services to other nodes, and wait for its batch jobs ({many(len(plan.jobs), 'job')})"
    if plan.volumes:
        yield f"move these volumes: {', '.join(plan.volumes)}"
    if plan.jobs_with_data:
        yield f"pause these jobs for that: {', '.join(job_id for _, job_id in plan.jobs_with_data)}"
    if unplaceable:
        yield f"stop its instances of {unplaceable}, which have no other place"
    if plan.replaced_copies:
        yield f"forget these earlier copies of volumes, which stay only on its disk: {', '.join(plan.replaced_copies)}"
    if plan.data_left:
        yield f"leave behind {', '.join(plan.data_left)}"
    if plan.is_ingress:
        yield "end its routes; take its address out of your DNS records or load balancer first"
    if plan.node_id:
        status = "down" if plan.is_down else "up"
        yield f"remove the node {plan.node_id[:8]}, which is {status}, and lock it out for good"
    if plan.is_leader:
        yield "make another server the leader"
    if plan.server_id:
        yield f"remove the server {plan.server_id[:8]}, which leaves {', '.join(plan.servers)}"


def _unplaceable_jobs(session: Session, plan: RemovalPlan) -> Iterator[tuple[str, str]]:
    """The services that fit on no other node, as (namespace, id).

    The servers have checked the jobs that move with their volumes.
    """
    for namespace, job_id in sorted(set(plan.jobs) - set(plan.jobs_with_data)):
        job = session.call(api.JOB_GET, id=job_id, namespace=namespace).job
        if job.type is not JobType.SERVICE or job.stop:
            continue
        try:
            answer = session.call(api.JOB_PLAN, job=_elsewhere(job, plan.node_id), namespace=namespace)
        except (Conflict, InvalidInput) as error:
            session.console.warn(clean(f'cannot check whether the job "{job_id}" can move: {error}'))
            continue
        if answer.failed_tg_allocs.keys() & _groups_on(session, plan.node_id, job):
            yield namespace, job_id


def _groups_on(session: Session, node_id: str, job: Job) -> set[str]:
    """The groups that would have to move. Another one may lack its node already."""
    allocs = session.allocations(job=job.id, namespace=job.namespace)
    return {alloc.task_group for alloc in allocs if alloc.node_id == node_id and not alloc.terminal}


def _elsewhere(job: Job, node_id: str) -> Job:
    """A version of the job for a dry run, which excludes the node and replaces all allocations at once."""
    groups = tuple(
        replace(group, update=UpdateStrategy(max_parallel=0), depends_on=()) for group in job.task_groups
    )
    away = Constraint(l_target="${node.unique.id}", operand="!=", r_target=node_id)
    # with `colocate`, the scheduler would keep the job on the node, which is not draining yet
    return replace(
        job, constraints=(*job.constraints, away), task_groups=groups, multiregion=None, colocate=False
    )


def _services_on(session: Session, plan: RemovalPlan) -> list[JobStub]:
    """The services that run on the machine, with their health now."""
    stubs = (_stub(session, namespace, job_id) for namespace, job_id in plan.jobs)
    return [stub for stub in stubs if stub is not None and stub.type == JobType.SERVICE]


def _stub(session: Session, namespace: str, job_id: str) -> JobStub | None:
    return next(
        (stub for stub in session.jobs(prefix=job_id, namespace=namespace) if stub.id == job_id), None
    )


def _warn_of_unwell(session: Session, plan: RemovalPlan) -> None:
    for stub in _services_on(session, plan):
        if not _is_well(stub):
            session.console.warn(
                clean(
                    f'the job "{stub.id}" is {stub.health} already, so its disruption budget may hold up the drain; '
                    f"see `{_why_command(stub)}`"
                )
            )


def _why_command(stub: JobStub) -> str:
    return shlex.join(["encamp", "job", "why", "-namespace", stub.namespace, stub.id])


def _require_startable(session: Session, plan: RemovalPlan) -> None:
    """Check that other nodes can start the jobs. Raises: Conflict.

    It comes after the confirmation, because those nodes pull images for it.
    """
    if problems := session.call(api.REMOVAL_PREFLIGHT, id=plan.node_id, timeout_s=_CHANGE_S).problems:
        lines = [
            f"{plan.name} was not removed, and nothing was stopped:",
            *(f"  - {problem}" for problem in problems),
            "Give another node what these jobs need, or add -allow-outage",
        ]
        raise Conflict("\n".join(map(clean, lines)))


def _drain(session: Session, plan: RemovalPlan, unplaceable: list[tuple[str, str]]) -> None:
    """Drain the node, and force the end only when nothing but `unplaceable` jobs is left. Raises: Conflict.

    The drain has no deadline, because that would stop what cannot move.
    """

    def force_if_stuck(node: Node, allocs: list[Allocation]) -> None:
        if node.lost:
            raise Conflict(
                clean(f"{plan.name} has gone down during its drain; start it, or run this command again")
            )
        left = {
            (alloc.namespace, alloc.job_id)
            for alloc in allocs
            if not alloc.terminal and alloc.job_type != JobType.SYSTEM
        }
        is_stuck = node.drain_strategy is not None and bool(left) and left.issubset(unplaceable)
        if is_stuck and not session.call(api.REMOVAL_PLAN, id=node.id).volumes:
            forced = api.DrainSpec(deadline_ns=-NS_PER_S)
            session.call(api.NODE_DRAIN, node_id=node.id, drain_spec=forced, meta={"message": _MESSAGE})

    spec = api.DrainSpec(deadline_ns=0, move_volumes=bool(plan.volumes))
    answer = session.call(api.NODE_DRAIN, node_id=plan.node_id, drain_spec=spec, meta={"message": _MESSAGE})
    for warning in answer.warnings:
        session.console.warn(warning)
    session.console.progress([f"Draining. To call that off: encamp node drain -disable {plan.node_id}"])
    if drain_follow.follow(session, resolve.node(session, plan.node_id), while_waiting=force_if_stuck):
        raise Conflict(clean(f"{plan.name} was not removed, because its drain has not completed"))


def _require_running(session: Session, plan: RemovalPlan, services_before: list[JobStub]) -> None:
    """Wait until the moved services are as healthy as before; if they are not, make the node eligible again.

    The services may lack room together, or something that only this node has. Raises: Conflict.
    """
    with session.console.patience("its services to be healthy on the other nodes"):
        harmed = _await_health(session, services_before)
    if harmed:
        session.call(api.NODE_DRAIN, node_id=plan.node_id, mark_eligible=True)
        raise Conflict(
            clean(
                f'{plan.name} was not removed, and takes work again: the job "{harmed[0].id}" is not healthy without '
                f"it; see `{_why_command(harmed[0])}`. Run this command again when it is, or add -allow-outage"
            )
        )


def _await_health(session: Session, services_before: list[JobStub]) -> list[JobStub]:
    """Wait until each service has been no worse than before for `_PROOF_S`.

    Returns those that have not recovered in time.
    """
    began_s = time.monotonic()
    unproven = {(stub.namespace, stub.id): stub for stub in services_before}
    well_since_s = dict.fromkeys(unproven, began_s)
    while unproven and time.monotonic() < began_s + _START_S:
        time.sleep(1)
        now_s = time.monotonic()
        for key, before in list(unproven.items()):
            after = _stub(session, *key)
            if after is not None and _is_worse(before, after):
                well_since_s[key] = now_s
            elif now_s - well_since_s[key] >= _PROOF_S:
                del unproven[key]
    return list(unproven.values())


def _is_worse(before: JobStub, after: JobStub) -> bool:
    if _is_well(after):
        return False
    if _is_well(before):
        return True
    if before.health == JobHealth.RESTARTING:
        # a crash loop passes through all other states by itself, except this one
        return after.health == JobHealth.BLOCKED
    if before.health not in _IMPAIRED:
        return False  # it had nothing left to lose
    return after.health not in _IMPAIRED or _running(after) < _running(before)


def _running(stub: JobStub) -> int:
    return sum(group.running for group in stub.job_summary.values())


def _is_well(stub: JobStub) -> bool:
    return stub.health in _WELL or _awaits_promotion(stub)


def _awaits_promotion(stub: JobStub) -> bool:
    """Whether the job is deploying, with all its instances running.

    A deployment in which everything runs may wait for an operator, however long.
    """
    is_all_running = not any(group.queued or group.starting for group in stub.job_summary.values())
    return stub.health == JobHealth.DEPLOYING and is_all_running


def _hand_over(session: Session, plan: RemovalPlan) -> None:
    """End the machine's roles as ingress node and leader."""
    if plan.is_ingress:
        session.call(api.INGRESS_APPROVE, id=plan.node_id, revoke=True)
        if not plan.is_down:
            time.sleep(_INGRESS_S)
    if plan.is_leader:
        session.call(api.RAFT_TRANSFER, id="", timeout_s=_CHANGE_S)


def _closing_advice(plan: RemovalPlan) -> Iterator[str]:
    yield f"Removed {plan.name}."
    if plan.is_down:
        yield "If it ever starts again, it may run its old tasks until you run `encamp uninstall` on it."
    else:
        yield "Run `encamp uninstall` on it; with -purge, that also deletes its keys and old data."
    if plan.server_id:
        yield "The cluster key is still on its disk. Erase that, or rotate the key: `encamp help encryption`."
        yield "Contexts and join tokens that know no other server have stopped working; see `encamp context set`."
        if plan.absent_nodes:
            yield (
                f"These nodes are down: {', '.join(plan.absent_nodes)}. One that knows none of the remaining servers "
                "needs `encamp cluster join` with a new token when it returns; it keeps its data."
            )
        if len(plan.servers) == 2:
            yield "With two servers, the failure of either stops all changes; add one, or remove one more."
