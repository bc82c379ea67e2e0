"""Checks a job against the limits of its namespace: drivers, network modes and node pools. Pure."""

from daemon.jobspec.rules.problem import Problem, Report, step
from daemon.model.job import Job, TaskGroup
from daemon.model.scopes import ALL, Capabilities, Namespace
lazy from daemon.jobspec.rules.restricted import check_restricted


def check_limits(job: Job, space: Namespace, *, is_exempt: bool = False) -> list[Problem]:
    """All that the job uses, and the namespace does not allow.

    `is_exempt`: from the rules that restricted namespaces have had only since version 0.4.
    """
    report = Report()
    is_priority_checked = space.max_priority or not is_exempt
    if is_priority_checked and (why := priority_refusal(space, job.priority)):
        report.error("priority", why)
    if why := pool_refusal(space, job.node_pool):
        report.error("node_pool", why)
    for host in dict.fromkeys(each.route.host for each in job.claims):
        message = f"namespace {space.name!r} may not use the host name {host[:260]}"
        report.need(
            space.may_route(host),
            "route",
            message,
            "an administrator can add it to the namespace's route_hosts",
        )
    if space.capabilities is not None:
        for group in job.task_groups:
            _check_group(group, space.name, space.capabilities, report.below(step("group", group.name)))
    if space.restricted:
        check_restricted(job, space, report, is_exempt=is_exempt)
    return report.problems


def priority_refusal(space: Namespace, priority: int) -> str:
    """Why the namespace may not use a priority; "" when it may."""
    if not 0 < space.priority_limit < priority:
        return ""
    return (
        f"namespace {space.name!r} allows a priority of at most {space.priority_limit}, not {priority}; "
        "an administrator can raise its max_priority"
    )


def pool_refusal(space: Namespace, pool: str) -> str:
    """Why the namespace may not use a node pool; "" when it may."""
    limits = space.node_pool_configuration
    if limits is None or space.may_use(pool):
        return ""
    rule = (
        f"it allows {', '.join(dict.fromkeys((space.default_pool, *limits.allowed)))}"
        if limits.allowed is not None
        else f"it denies {', '.join(limits.denied)}"
    )
    everywhere = ", which has every node" if pool == ALL else ""
    return f"namespace {space.name!r} may not use the node pool {pool!r}{everywhere}; {rule}"


def _check_group(group: TaskGroup, namespace: str, may: Capabilities, report: Report) -> None:
    def need(
        at: Report, key: str, what: str, name: str, lists: tuple[tuple[str, ...], tuple[str, ...]]
    ) -> None:
        enabled, disabled = lists
        if name in disabled or (enabled and name not in enabled):
            others = ", ".join(each for each in enabled if each not in disabled)
            at.error(
                key, f'namespace {namespace!r} does not allow the {what} "{name}"', others and f"use {others}"
            )

    mode_limits = may.enabled_network_modes, may.disabled_network_modes
    for mode in [network.mode for network in group.networks] or ["host"]:
        need(report, "network", "network mode", mode, mode_limits)
    for task in group.tasks:
        inner = report.below(step("task", task.name))
        need(inner, "driver", "driver", task.driver, (may.enabled_task_drivers, may.disabled_task_drivers))
        # a container's own setting overrides the mode of its group
        container_mode = task.config.get("network_mode")
        if container_mode in ("host", "bridge", "none"):
            need(inner.below("config"), "network_mode", "network mode", container_mode, mode_limits)
        elif container_mode and any(mode_limits) and not str(container_mode).startswith("task:"):
            message = f"namespace {namespace!r} limits network modes, so only host, bridge or none can be named here"
            inner.below("config").error("network_mode", message)
