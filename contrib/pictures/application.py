"""An invented Compose project, and the answers that the page of a job needs."""

from typing import Any

from msgspec.structs import replace

from daemon.api.batch import InputFailure
from daemon.api.env import EnvEntry
from daemon.api.ingress import RouteStatus
from daemon.api.outcomes import Action, Outcome, Verdict
from daemon.api.volumes import VolumeSummary
from daemon.jobspec.diff import diff_jobs
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobType, TaskStateName
from daemon.model.job import Job, Schedule, Task, TaskGroup
from daemon.model.networking.route import Route
from daemon.model.networking.service import Service
from daemon.model.releases.rehearsal import JobRehearsals, Rehearsal, Result, Stage
from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.snapshots import Snapshot
from daemon.model.storage.volume import DynamicVolume
from daemon.model.tasks import TaskState

_HOUR_NS = 3600 * 10**9
_ROUTE = Route(host="billing.example.com")
_FAILURE = InputFailure(
    alloc_id="8a1f", group="inputs", number=7, input="cat.png", node_name="m2", cause="Exit Code: 1"
)


def _service(name: str, image: str = "shop/billing:4", **fields: Any) -> TaskGroup:
    return TaskGroup(name=name, tasks=(Task(name=name, driver="docker", config={"image": image}),), **fields)


PROJECT = Job(
    id="billing",
    version=4,
    commit="3aed39a45a00",
    submit_time_ns=1_799_999_820 * 10**9,
    submitted_by="the token 'alice'",
    task_groups=(
        _service("db", "postgres:17", sticky_node=True),
        _service("migrate", once=True),
        _service("web", count=3, services=(Service(name="web", routes=(_ROUTE,)),)),
        _service("worker", count=2),
        _service("invoices", count=0, schedule=Schedule(cron="0 3 * * *")),
    ),
)
BATCH_RUN = Job(id="billing", type=JobType.BATCH, task_groups=(_service("inputs", inputs=("cat.png",)),))


def _allocs(job: Job) -> tuple[Allocation, ...]:
    return tuple(
        Allocation(
            id=f"{group.name}-{index}",
            name=f"{job.id}.{group.name}[{index}]",
            job_id=job.id,
            task_group=group.name,
            node_id="",
            node_name=f"m{index + 1}",
            client_status=ClientStatus.COMPLETE if group.once else ClientStatus.RUNNING,
            task_states={"server": TaskState(state=TaskStateName.RUNNING)},
        )
        for group in job.task_groups
        for index in range(group.count)
    )


def answers(job: Job, hour_ago_ns: int) -> dict[str, dict[str, Any]]:
    """Operation -> the fields of its answer."""
    earlier = replace(job, version=3, priority=40)
    secret = EnvEntry(name="SECRET_KEY", group=job.task_groups[0].name, is_override=True)
    plan = {
        "job": earlier,
        "submit_time_ns": 0,
        "current_version": job.version,
        "diff": diff_jobs(job, earlier),
    }
    actions: tuple[Action, ...] = (Action.RETRY,) if job is BATCH_RUN else (Action.ROLL_BACK,)
    if job is PROJECT:
        actions += (Action.ROLL_BACK_WITH_DATA,)
    of_any_job = {
        "Alloc.List": {"allocations": _allocs(job)},
        "Job.Outcome": {"outcome": Outcome(verdict=Verdict.HEALTHY, headline=""), "actions": actions},
        "Job.PlanRevert": plan,
        "Job.PlanRollback": plan,
        "Job.PlanDataRevert": {"volume_id": "5d1c", "snapshot": Snapshot(id="0123abcd", time_ns=hour_ago_ns)},
        "Batch.Status": {
            "job_id": job.id,
            "total": 200,
            "succeeded": 71,
            "failed": 1,
            "failures": (_FAILURE,),
        },
        "Env.List": {"entries": (secret,)},
        "Env.Reveal": {"entries": (replace(secret, value="a-long-random-text"),)},
    }
    if job is not PROJECT:
        return of_any_job
    url = f"https://{_ROUTE.host}/"
    route = RouteStatus(
        id=_ROUTE.host, url=url, status="ready", route=_ROUTE, namespace="default", job_id=job.id
    )
    volume = DynamicVolume(id="5d1c", name="billing-data", node_id="", backup=BackupPolicy(target="offsite"))
    summary = VolumeSummary(volume=volume, jobs=(job.id,), last_backup_ns=hour_ago_ns - 4 * _HOUR_NS)
    rehearsal = Rehearsal(
        namespace="default", job_id=job.id, copy_id="", node_id="", stage=Stage.DONE, result=Result.PASSED,
        day_ns=hour_ago_ns - 3 * _HOUR_NS,
    )  # fmt: skip
    return of_any_job | {
        "Route.List": {"routes": (route,)},
        "HostVolume.Summaries": {"summaries": (summary,)},
        "Job.Rehearsals": {
            "jobs": (JobRehearsals(namespace="default", job_id=job.id, rehearsals=(rehearsal,)),)
        },
    }
