"""Rules for the `postgres` block. Pure."""

from daemon.jobspec.rules.problem import Report
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import START_FIRST
from daemon.model.security.registry_login import CONTAINER_DRIVERS
from daemon.model.storage.postgres import STANDBY_MAX


def check_postgres(job: Job, group: TaskGroup, report: Report) -> None:
    """`report`: that of the group."""
    assert group.postgres is not None
    inner = report.below("postgres")
    inner.need(0 <= group.postgres.standby <= STANDBY_MAX, "standby", f"standby must be 0 to {STANDBY_MAX}")
    is_lasting = job.type is JobType.SERVICE and not (group.once or group.schedule or job.multiregion)
    inner.need(is_lasting, "", "only a service that keeps running in one region can have a standby")
    advice = "add `x-encamp: {spread: true}` at the top level" if job.is_project else 'set mode = "private"'
    is_spread = group.uses_private_network and not job.colocate
    if group.postgres.standby:
        inner.need(is_spread, "", "a standby runs on another node, and needs the private network", advice)
    else:
        has_network = group.uses_private_network or any(each.mode == "bridge" for each in group.networks)
        inner.need(
            has_network, "", "a database needs a network of its own, on a bridge or the private network"
        )
    main = [task for task in group.tasks if task.lifecycle is None]
    is_container = len(main) == 1 and main[0].driver in CONTAINER_DRIVERS
    inner.need(is_container, "", "a database with a standby needs one main task, which is a container")
    # the end of its container is what stops a primary that has lost its lock
    shares_pids = any(task.config.get("pid_mode") for task in main)
    inner.need(
        not shares_pids, "", "a database cannot share its processes with others", "remove its pid mode"
    )
    has_own_count = group.count not in (0, 1, group.postgres.instances) or group.scaling is not None
    report.need(not has_own_count, "count", "the number of instances follows from standby", "remove it")
    _check_volume(job, group, inner)
    for name, rules in (("update", group.update), ("migrate", group.migrate)):
        if rules is not None:
            is_careful = rules.max_parallel == 1 and rules.order != START_FIRST
            message = "the instances of a database are replaced one at a time, each stopping first"
            report.below(name).need(is_careful, "", message, "remove the order, and the parallelism")
    message = "a database with a standby can have no canary"
    report.below("update").need(group.update is None or not group.update.canary, "canary", message)


def _check_volume(job: Job, group: TaskGroup, report: Report) -> None:
    if len(group.volumes) != 1 or group.sticky_node:
        message = "a database with a standby needs one named volume for its data, and can write to no other"
        report.error("", message, "nothing else is copied to the standby")
        return
    [request] = group.volumes.values()
    is_plain = request.type == "host" and not (request.read_only or request.per_alloc or request.sticky)
    report.need(is_plain, "", "its volume must be a writable host volume, without per_alloc and sticky")
    main = (task for task in group.tasks if task.lifecycle is None)
    mounts = [mount for task in main for mount in task.volume_mounts]
    is_whole = len(mounts) == 1 and not (mounts[0].subpath or mounts[0].seed or mounts[0].read_only)
    report.need(is_whole, "", "the server must mount its whole volume, once", "use a named volume")
    for other in job.task_groups:
        names = {each.source or each.name for each in other.volumes.values()}
        if other is not group and group.database_volume in names:
            message = f'"{other.name}" also mounts its volume, but the primary may be on any node'
            report.error("", message, "let it connect to the database instead")
