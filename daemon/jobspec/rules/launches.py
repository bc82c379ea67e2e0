"""Rules for launches: by cron, by dispatch, and how many run at once. Pure."""

from daemon.jobspec.rules.problem import Report, step
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import ParameterizedConfig, PeriodicConfig
lazy from daemon.jobspec.cron import spec_doubt, spec_problem, zone_problem

_BATCH = (JobType.BATCH, JobType.SYSBATCH)
PAYLOADS = ("optional", "required", "forbidden")
MISSED = ("skip", "once", "all")


def check_launches(job: Job, report: Report) -> None:
    """Check the periodic and parameterized blocks, and max_running of the job and its groups."""
    is_batch = job.type in _BATCH
    if job.periodic is not None:
        inner = report.below("periodic")
        inner.need(is_batch, "", "only batch jobs can be periodic", 'type = "batch"')
        _check_periodic(job.periodic, inner)
    if job.parameterized_job is not None:
        inner = report.below("parameterized")
        inner.need(is_batch, "", "only batch jobs can be parameterized", 'type = "batch"')
        _check_parameterized(job.parameterized_job, inner)
    _check_payload_file(job, report)
    if job.max_running:
        is_parent_or_launch = (
            job.periodic is not None or job.parameterized_job is not None or bool(job.parent_id)
        )
        report.need(job.max_running > 0, "max_running", "max_running cannot be negative")
        message = (
            "max_running of a job limits its launches, so only periodic and parameterized jobs can set it"
        )
        report.need(
            is_parent_or_launch,
            "max_running",
            message,
            "to limit the allocations of a batch job, set max_running in the group",
        )
    for group in job.task_groups:
        _check_schedule(job, group, report.below(step("group", group.name)))
        if group.max_running:
            inner = report.below(step("group", group.name))
            inner.need(group.max_running > 0, "max_running", "max_running cannot be negative")
            message = "only groups of batch jobs have a max_running"
            inner.need(job.type is JobType.BATCH, "max_running", message)


def _check_schedule(job: Job, group: TaskGroup, report: Report) -> None:
    if group.schedule is None:
        return
    inner = report.below("schedule")
    if job.type is not JobType.SERVICE or job.multiregion is not None:
        message = "only a group of a service job in one region can have a schedule"
        inner.error("", message, "give a batch job a periodic block")
    if problem := spec_problem(group.schedule.cron):
        inner.error("cron", problem, 'e.g. "0 3 * * *"')
    elif doubt := spec_doubt(group.schedule.cron):
        inner.warn("cron", doubt)
    if problem := zone_problem(group.schedule.time_zone):
        inner.error("time_zone", problem)
    inner.need(bool(group.tasks), "", "a group with a schedule needs a task")
    inner.need("/" not in group.name, "", "the name of a group with a schedule cannot contain a slash")
    for key in ("count", "scaling", "once", "may_complete"):
        report.need(not getattr(group, key), key, f"a group with a schedule cannot have {key}", "remove it")
    report.need(not group.routed, "", "a group with a schedule cannot have a route")


def _check_periodic(periodic: PeriodicConfig, report: Report) -> None:
    report.need(
        bool(periodic.specs), "crons", "a periodic job needs at least one cron spec", 'crons = ["@daily"]'
    )
    for spec in periodic.specs:
        problem = spec_problem(spec)
        report.need(not problem, "crons", problem, 'e.g. "*/15 8-18 * * MON-FRI"')
        doubt = "" if problem else spec_doubt(spec)
        if doubt:
            report.warn("crons", doubt)
    zone = zone_problem(periodic.time_zone)
    report.need(not zone, "time_zone", zone)
    known = f"missed must be one of {', '.join(MISSED)}, not {periodic.missed!r}"
    report.need(periodic.missed in MISSED, "missed", known)


def _check_parameterized(config: ParameterizedConfig, report: Report) -> None:
    known = f"payload must be one of {', '.join(PAYLOADS)}, not {config.payload!r}"
    report.need(config.payload in PAYLOADS, "payload", known)
    both = sorted({*config.meta_required} & {*config.meta_optional})
    message = f"meta keys cannot be both required and optional: {', '.join(both)}"
    report.need(not both, "meta_optional", message, "keep each key in one of the two lists")
    for key, names in (("meta_required", config.meta_required), ("meta_optional", config.meta_optional)):
        report.need(all(names), key, "a meta key cannot be empty")


def _check_payload_file(job: Job, report: Report) -> None:
    """Check that the job can get a payload if a task expects one."""
    config = job.parameterized_job
    forbidden = config is not None and config.payload == "forbidden"
    for group in job.task_groups:
        for task in group.tasks:
            if task.dispatch_payload is None:
                continue
            inner = report.below(step("group", group.name), step("task", task.name))
            inner.need(
                not forbidden, "dispatch_payload", "the job forbids payloads, so this file stays empty"
            )
            if config is None and not job.parent_id:
                message = "dispatch_payload has no effect: the job is not parameterized"
                inner.warn("dispatch_payload", message, "add a parameterized block to the job")
