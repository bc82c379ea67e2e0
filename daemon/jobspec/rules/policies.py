"""Rules for the restart, reschedule, update, migrate and disconnect blocks. Pure."""

from daemon.jobspec.diagnostics import nearest
from daemon.jobspec.rules.problem import Report
from daemon.model.defaults import default_reschedule
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import (
    SECOND,
    START_FIRST,
    STOP_FIRST,
    DisconnectStrategy,
    MigrateStrategy,
    ReschedulePolicy,
    RestartPolicy,
    UpdateStrategy,
)
lazy from daemon.model.storage.local_data import exclusive_data
lazy from daemon.model.wording import many
lazy from plugins.durations import format_duration

_RECONCILE = ("best_score", "keep_original", "keep_replacement", "longest_running")
_FUNCTIONS = ("constant", "exponential", "fibonacci")


def one_of(report: Report, key: str, value: str, words: tuple[str, ...]) -> None:
    """Report an error unless the value is one of the words."""
    if value not in words:
        advice = nearest(value, words) or f"one of: {', '.join(words)}"
        report.error(key, f'{key} cannot be "{value}"', advice)


def check_restart(policy: RestartPolicy, report: Report, *, of_task: bool = False) -> None:
    """Check a restart policy. For a task, more attempts than fit into the interval are only a warning."""
    one_of(report, "mode", policy.mode, ("fail", "delay"))
    report.need(policy.attempts >= 0, "attempts", "attempts cannot be negative")
    report.need(policy.delay_ns >= 0, "delay", "delay cannot be negative")
    report.need(policy.interval_ns >= 5 * SECOND, "interval", "interval must be at least 5s")
    if policy.mode == "delay" and policy.attempts == 0:
        message = 'mode "delay" cannot be used with 0 attempts'
        report.error("attempts", message, 'use mode "fail", or at least 1 attempt')
    needed = policy.attempts * policy.delay_ns
    if policy.attempts > 0 and policy.interval_ns >= 5 * SECOND and needed > policy.interval_ns:
        message = (
            f"{many(policy.attempts, 'attempt')} with a delay of {format_duration(policy.delay_ns)} would not fit into"
            f" an interval of {format_duration(policy.interval_ns)}"
        )
        say = report.warn if of_task else report.error
        say("attempts", message, f"use an interval of at least {format_duration(needed)}")


def delays(policy: ReschedulePolicy) -> list[int]:
    """The delays of the first attempts."""
    result: list[int] = []
    before, delay = 0, policy.delay_ns
    for _ in range(min(policy.attempts, 10_000)):
        can_grow = policy.delay_function != "constant" and policy.max_delay_ns
        limit = policy.max_delay_ns if can_grow else delay
        result.append(min(delay, limit))
        if policy.delay_function == "exponential":
            delay = min(delay * 2, limit)
        elif policy.delay_function == "fibonacci":
            before, delay = delay, min(before + delay, limit)
    return result


def check_reschedule(policy: ReschedulePolicy, job_type: JobType, report: Report) -> None:
    one_of(report, "delay_function", policy.delay_function, _FUNCTIONS)
    report.need(policy.attempts >= 0, "attempts", "attempts cannot be negative")
    if policy.attempts <= 0 and not policy.unlimited:
        return
    if policy.attempts > 0 and policy.unlimited:
        report.error("attempts", "attempts cannot be limited and unlimited at once", "add unlimited = false")
        return
    report.need(policy.delay_ns >= 5 * SECOND, "delay", "delay must be at least 5s")
    default = default_reschedule(job_type) or ReschedulePolicy()
    if policy.unlimited and policy.interval_ns not in (0, default.interval_ns):
        message = "interval has no effect: the attempts are unlimited"
        report.warn("interval", message, "set attempts and unlimited = false")
    if policy.delay_function == "constant" and policy.max_delay_ns not in (0, default.max_delay_ns):
        message = "max_delay has no effect: the delay is constant"
        report.warn("max_delay", message, 'remove it, or set delay_function = "exponential"')
    if policy.delay_function != "constant":
        report.need(policy.max_delay_ns >= 5 * SECOND, "max_delay", "max_delay must be at least 5s")
        message = f"max_delay must be at least the delay of {format_duration(policy.delay_ns)}"
        report.need(policy.max_delay_ns >= policy.delay_ns, "max_delay", message)
    if policy.unlimited:
        return
    if policy.interval_ns < 15 * SECOND:
        advice = (
            ""
            if policy.interval_ns
            else f'e.g. interval = "{format_duration(_sufficient_interval_ns(policy))}"'
        )
        report.error("interval", "limited attempts need an interval of at least 15s", advice)
        return
    needed = sum(delays(policy))
    if needed > policy.interval_ns:
        message = (
            f"{many(policy.attempts, 'attempt')} would take {format_duration(needed)}, longer than the interval of"
            f" {format_duration(policy.interval_ns)}"
        )
        report.error(
            "interval",
            message,
            f"use an interval of at least {format_duration(_sufficient_interval_ns(policy))}",
        )


def _sufficient_interval_ns(policy: ReschedulePolicy) -> int:
    minute = 60 * SECOND
    return max(minute, -(-sum(delays(policy)) // minute) * minute)


def check_update(update: UpdateStrategy, job_type: JobType, report: Report) -> None:
    if job_type not in (JobType.SERVICE, JobType.SYSTEM):
        report.error("", f'a job of type "{job_type}" cannot have an update block', "remove it")
        return
    one_of(report, "health_check", update.health_check, ("checks", "task_states", "manual"))
    _check_health(update, report)
    _check_deployment(update, job_type, report)


def check_migrate(migrate: MigrateStrategy, job_type: JobType, report: Report) -> None:
    if job_type is not JobType.SERVICE:
        if migrate == MigrateStrategy():
            report.warn(
                "",
                f'the migrate block has no effect: drains do not migrate jobs of type "{job_type}" gradually',
            )
        else:
            report.error("", f'a job of type "{job_type}" cannot have a migrate block', "remove it")
        return
    one_of(report, "health_check", migrate.health_check, ("checks", "task_states"))
    if migrate.max_parallel == 0:
        message = "with max_parallel 0, a drain migrates no allocation before its deadline"
        report.warn("max_parallel", message)
    _check_health(migrate, report, may_be_equal=True)


def check_order(job: Job, group: TaskGroup, rules: UpdateStrategy | MigrateStrategy, report: Report) -> None:
    """With start-first, an allocation and its replacement must be able to run at the same time."""
    one_of(report, "order", rules.order, (STOP_FIRST, START_FIRST))
    if rules.order != START_FIRST:
        return
    advice = f'set order = "{STOP_FIRST}" in group "{group.name}"'
    if job.type is not JobType.SERVICE or group.once:
        report.error("order", "start-first is only for the long-running groups of service jobs", advice)
    may_share_data = isinstance(rules, UpdateStrategy) and rules.share_data
    if (data := exclusive_data(group)) and not may_share_data:
        advice += ", or use only volumes that are read-only or have a multi-writer access_mode"
        report.error("order", f"with start-first, two allocations would use {data} at the same time", advice)
    if isinstance(rules, UpdateStrategy):
        report.need(rules.max_parallel != 0, "order", "start-first needs a max_parallel of at least 1")
        static = [
            port for each in group.networks for port in each.reserved_ports if not port.ignore_collision
        ]
        if static:
            message = (
                f"with start-first, an update needs another node on which port {static[0].value} is free"
            )
            (report.error if job.colocate else report.warn)("order", message, "use a dynamic port")


def check_release(job: Job, update: UpdateStrategy, report: Report) -> None:
    """Check the keys that say how a release is judged and rolled back."""
    report.need(update.probation_ns >= 0, "probation", "probation cannot be negative")
    if update.probation_ns and (job.type is not JobType.SERVICE or job.multiregion is not None):
        report.error("probation", "probation is only for service jobs in one region", "remove it")
    if update.protect_data and not update.probation_ns:
        report.error("protect_data", "protect_data needs a probation", 'probation = "2m"')
    if update.prefer_start_first and job.type is not JobType.SERVICE:
        report.error("prefer_start_first", "start-first is only for service jobs", "remove it")
    for key in ("start_while_stopping", "start_ahead"):
        if getattr(update, key) and job.type is not JobType.SERVICE:
            report.error(key, f"{key} is only for service jobs", "remove it")
    if update.share_data and update.order != START_FIRST:
        report.warn("share_data", "share_data has no effect without start-first", f'order = "{START_FIRST}"')


def check_disconnect(disconnect: DisconnectStrategy, job_type: JobType, report: Report) -> None:
    one_of(report, "reconcile", disconnect.reconcile, _RECONCILE)
    report.need(disconnect.lost_after_ns >= 0, "lost_after", "lost_after cannot be negative")
    for key in ("replace", "reconcile"):
        is_set = getattr(disconnect, key) != getattr(DisconnectStrategy(), key)
        if is_set and not disconnect.lost_after_ns:
            message = (
                f"{key} has no effect without lost_after: the allocations of a node that is down are replaced"
            )
            report.warn(key, message, "set lost_after to the time for which they may be unreachable")
    stop_ns = disconnect.stop_on_client_after_ns
    if stop_ns is None:
        return
    report.need(stop_ns > 0, "stop_on_client_after", "stop_on_client_after must be greater than 0")
    if disconnect.lost_after_ns:
        message = "stop_on_client_after and lost_after are mutually exclusive"
        report.error(
            "stop_on_client_after",
            message,
            "use stop_on_client_after to stop the allocations of a disconnected node, or lost_after to wait for them",
        )
    if job_type not in (JobType.SERVICE, JobType.BATCH):
        message = f'a job of type "{job_type}" cannot set stop_on_client_after'
        report.error("stop_on_client_after", message, "remove it")


def _check_health(
    rules: UpdateStrategy | MigrateStrategy, report: Report, *, may_be_equal: bool = False
) -> None:
    report.need(rules.max_parallel >= 0, "max_parallel", "max_parallel cannot be negative")
    report.need(rules.min_healthy_time_ns >= 0, "min_healthy_time", "min_healthy_time cannot be negative")
    report.need(rules.healthy_deadline_ns > 0, "healthy_deadline", "healthy_deadline must be greater than 0")
    if rules.min_healthy_time_ns >= rules.healthy_deadline_ns + may_be_equal > 1:
        message = (
            f"min_healthy_time ({format_duration(rules.min_healthy_time_ns)}) must be less than"
            f" healthy_deadline ({format_duration(rules.healthy_deadline_ns)})"
        )
        report.error("min_healthy_time", message)


def _check_deployment(update: UpdateStrategy, job_type: JobType, report: Report) -> None:
    """Check the canaries and deadlines of an update block."""
    deadline_ns = update.progress_deadline_ns
    report.need(deadline_ns >= 0, "progress_deadline", "progress_deadline cannot be negative")
    if 0 < deadline_ns <= update.healthy_deadline_ns:
        message = (
            f"healthy_deadline ({format_duration(update.healthy_deadline_ns)}) must be less than"
            f" progress_deadline ({format_duration(deadline_ns)})"
        )
        advice = "progress_deadline = 0 means: the first unhealthy allocation fails the deployment"
        report.error("progress_deadline", message, advice)
    report.need(update.canary >= 0, "canary", "canary cannot be negative")
    if job_type is JobType.SYSTEM:
        report.need(update.canary <= 100, "canary", "canary of a system job is a percentage, at most 100")
    if update.auto_promote and update.canary == 0:
        report.error("auto_promote", "auto_promote needs canaries", "canary = 1, or more")
