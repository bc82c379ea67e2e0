"""Derives alerts from the state, and from the rules of `cluster status`. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from daemon.findings import Examined, Facts, problems
from daemon.model.alert import Alert
from daemon.model.authority import HTTPS
from daemon.model.backup import BackupRepository
from daemon.model.base import NS_PER_S
from daemon.model.enums import JobHealth
from daemon.model.job import Job
from daemon.model.launch import Launches
from daemon.model.server import ServerHealth
from daemon.model.wording import size
from daemon.server.disruptions.waits import Waits
from daemon.server.job_health import counts_of, health_of, reverted_deployment
from daemon.server.job_kinds import is_parent
from daemon.server.why.reasons import current_deployment
from daemon.state.state import State

Healths = Mapping[tuple[str, str], JobHealth]

_START_NS = 600 * NS_PER_S
_DOWN = (JobHealth.FAILED, JobHealth.BLOCKED, JobHealth.UNHEALTHY)
_TROUBLED = (*_DOWN, JobHealth.DEGRADED, JobHealth.RESTARTING)
#: the job may recover or fail again, so its alerts neither begin nor end.
UNDECIDED = (JobHealth.PENDING, JobHealth.DEPLOYING)
_EXAMINED = frozenset((*_TROUBLED, *UNDECIDED, JobHealth.REVERTED))


def of_state(state: State, healths: Healths, now_ns: int) -> Iterator[Alert]:
    """The conditions and latest events of jobs, nodes and notifiers."""
    for key, health in healths.items():
        if health in _EXAMINED and (job := state.job(*key)) is not None and not is_parent(job):
            yield from _of_job(state, job, health)
    for row in state.table("launches").values():
        if (job := state.job(row.namespace, row.job_id)) is not None and is_parent(job) and not job.stop:
            yield from _of_launches(state, job, row, now_ns)
    yield from _oom_kills(state)
    for node in state.nodes():
        if node.lost:
            yield Alert(
                id=f"node/{node.name}/down/{node.id[:8]}",
                summary=f"node {node.name} is {node.status}",
                critical=True,
                node_id=node.id,
                since_ns=state.calendar.day_ns(node.status_updated_at_ns),
            )
        elif node.disk_problem:
            summary = f"node {node.name}: {node.disk_problem}"
            yield Alert(id=f"node/{node.name}/disk", summary=summary, critical=True, node_id=node.id)
    for row in state.table("notifiers").values():
        yield from _found(
            f"cluster/notifier/{row.name}", "Notifiers", Facts(0, notifiers={row.name: row.problem})
        )


def _about(key: tuple[str, str], path: str, text: str, **fields: Any) -> Alert:
    """`path` and `text` have `{}` for the job."""
    namespace, id_ = key
    name = f"job {id_}" if namespace == "default" else f"job {namespace}/{id_}"
    return Alert(
        id=path.format(f"{namespace}/{id_}"),
        summary=text.replace("{}", name, 1),
        namespace=namespace,
        job_id=id_,
        **fields,
    )


def _of_job(state: State, job: Job, health: JobHealth) -> Iterator[Alert]:
    if health in _TROUBLED:
        text = "{} has failed" if health == JobHealth.FAILED else f"{{}} is {health}"
        yield _about(job.key, "job/{}", text, critical=health in _DOWN)
    if (failed := current_deployment(state, job)) is not None and not failed.active:
        text = f"the deployment of version {job.version} of {{}} has failed"
        yield _about(job.key, "deployment/{}", text, since_ns=state.calendar.day_ns(failed.modify_time_ns))
    elif job.reverts_to >= 0 and (failed := reverted_deployment(state, job)) is not None:
        text = f"{{}} was reverted to version {job.reverts_to}, because version {failed.job_version} failed"
        at_ns = state.calendar.day_ns(failed.modify_time_ns)
        yield _about(job.key, "deployment/{}", text, since_ns=at_ns, event_ns=at_ns)


def of_waits(state: State, waits: Waits, now_ns: int) -> Iterator[Alert]:
    """Operations that have waited too long for the disruption budget."""
    for wait in waits.current(state, now_ns):
        if wait.is_overdue(now_ns):
            yield _about(
                wait.job.key,
                "job/{}/waiting",
                f"a {wait.disruption} of {{}} is waiting for available instances",
                since_ns=state.calendar.day_ns(wait.since_ns),
                details=(wait.describe(state, now_ns),),
            )


def _of_launches(state: State, job: Job, row: Launches, now_ns: int) -> Iterator[Alert]:
    if failed := [each for each in row.runs if each.outcome == "failed"]:
        last = max(failed, key=lambda each: each.ended_ns)
        # dispatches are independent of each other: a later one does not repair an earlier one
        lasts = job.parameterized_job is None and row.last_failed is not None
        yield _about(
            *(job.key, "launch/{}/failed", "a launch of {} has failed"),
            status="firing" if lasts else "event",
            critical=True,
            launch_id=last.job_id,
            since_ns=last.ended_ns,
            event_ns=last.ended_ns,
        )
    for run in reversed(row.runs):
        child = None if run.outcome else state.job(job.namespace, run.job_id)
        if run.outcome == "skipped" and run is row.runs[0]:
            text = f"a launch of {{}} was skipped: {run.reason}"
        elif child and _is_waiting(state, child, now_ns):
            text = "a launch of {} has not started"
        else:
            continue
        yield _about(job.key, "launch/{}/not-started", text, launch_id=run.job_id, since_ns=run.launch_ns)
        return


def _is_waiting(state: State, launch: Job, now_ns: int) -> bool:
    """It fits on no node, or its tasks take very long to start. Waiting for `max_running` is intended."""
    counts = counts_of(state, launch, state.summary(*launch.key), now_ns)
    health, is_late = health_of(state, launch, counts), now_ns - launch.submit_time_ns > _START_NS
    return health == JobHealth.BLOCKED or (health == JobHealth.PENDING and counts.starting > 0 and is_late)


def _oom_kills(state: State) -> Iterator[Alert]:
    for row in state.table("failures").values():
        if last := next((each for each in row.failures if each.cause == "oom"), None):
            limit = f", with a limit of {size(last.memory_limit_bytes)}" if last.memory_limit_bytes else ""
            times = f" ({last.count} times so far)" if last.count > 1 else ""
            yield _about(
                *((row.namespace, row.job_id), "job/{}/oom", "a task of {} was OOM-killed"),
                status="event",
                event_ns=last.last_ns,
                details=(f"task {last.task} on {last.node_name}{limit}{times}",),
            )


def of_servers(members: Iterable[ServerHealth], removed: Iterable[str]) -> Iterator[Alert]:
    """`removed`: the names of dead servers that the autopilot has removed, which does not repair them."""
    for name in (*(each.name or each.id for each in members if each.status == "failed"), *removed):
        yield Alert(id=f"cluster/server/{name}", summary=f"server {name} is down", critical=True)


def ids_of_agent(name: str) -> dict[str, str]:
    """The alerts that only an examination of the agent can decide, with their checks."""
    return {
        f"node/{name}/disk": "Disks",
        f"cluster/certificate/{name}": "Certificates",
        f"cluster/snapshot/{name}": "Backups",
    }


def of_agent(agent: Examined, node_id: str) -> Iterator[Alert]:
    """Its disk, certificate and snapshots."""
    # without a leader, the rules do not judge the backups of the whole cluster
    facts = Facts(agent.said.wall_ns, has_leader=False, agents=[agent])
    for id_, check in ids_of_agent(agent.name).items():
        yield from _found(id_, check, facts, node_id=node_id)


def of_schedules(state: State, day_ns: int) -> Iterator[Alert]:
    """Backups that have failed or are overdue, and the expiry of the CA."""
    if (authority := state.table("authorities").get(HTTPS)) is not None:
        facts = Facts(day_ns, ca_expires_ns=authority.signing_root.expires_ns)
        yield from _found("cluster/ca", "Certificates", facts)
    rows: dict[tuple[str, str], list[BackupRepository]] = {}
    for row in state.volumes.repositories.values():
        rows.setdefault((row.namespace, row.volume_name), []).append(row)
    for target in state.table("backup_targets").values():
        facts = Facts(day_ns, targets=[target], repositories=rows.get(("", ""), ()))
        yield from _found(f"cluster/state-backup/{target.name}", "Backups", facts)
    for each in state.table("volumes").values():
        if own := rows.get((each.namespace, each.name)):
            id_ = f"cluster/backup/{each.namespace}/{each.name}"
            yield from _found(
                id_, "Backups", Facts(day_ns, volumes=[each], repositories=own), namespace=each.namespace
            )


def _found(id_: str, check: str, facts: Facts, **fields: Any) -> Iterator[Alert]:
    for each in problems(facts, check)[:1]:
        yield Alert(
            id=id_,
            summary=each.text[:500],
            critical=each.level == "critical",
            details=(each.advice,),
            **fields,
        )
