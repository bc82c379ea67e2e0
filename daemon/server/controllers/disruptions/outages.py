"""Says beforehand where planned work cannot avoid an outage. Pure."""

from collections import Counter
from collections.abc import Callable, Iterator

from daemon.api.nodes import DrainSpec
from daemon.jobspec.updates import is_destructive
from daemon.model.alloc import Allocation
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring.health import migrate_rules
from daemon.model.networking.route_changes import handover_obstacle, successor_groups
from daemon.model.policies import START_FIRST, UpdateStrategy
from daemon.model.releases.start_order import overlap_obstacle, starts_first
from daemon.model.storage.local_data import has_local_data
from daemon.model.wording import some_names
from daemon.server.submission import Submission
from daemon.state.kept_by_data import needs_its_node
from daemon.state.state import State

#: groups that the warning about a drain names.
_NAMED_MAX = 10


def update_outages(state: State, job: Job) -> Iterator[str]:
    """For `job plan`: the running groups that this version stops completely before it starts them again."""
    before = state.job(*job.key)
    if before is None or before.stop or job.type not in (JobType.SERVICE, JobType.SYSTEM):
        return
    summary = state.summary(*job.key).summary
    for old in before.task_groups:
        if old.once or old.name not in summary or not summary[old.name].running:
            continue
        yield from _handover_warnings(before, old, job)
        group = job.running_group(old.name) if job.type is JobType.SERVICE else None
        if group is None or not is_destructive(before, job, group.name):
            continue
        if reason := _update_outage(group, old):
            yield f'group "{group.name}" will be unavailable during the update, because {reason}'


def _handover_warnings(before: Job, old: TaskGroup, job: Job) -> Iterator[str]:
    """Warnings about the routes and services that pass from the group `old` to new groups."""
    if obstacle := handover_obstacle(before, old, job):
        yield (
            f'the routes of group "{old.name}" will be unavailable until its successor has started, '
            f"because {obstacle}"
        )
    successors = successor_groups(before, old.name, job)
    ends_at_once = not successors and job.running_group(old.name) is None
    services = {service.name for service in old.all_services}
    if not successors and not ends_at_once:
        return
    for new in job.task_groups:
        if before.running_group(new.name) is not None:
            continue
        if new in successors and new.update is not None and new.update.canary:
            yield f'group "{new.name}" is new, so it takes over the routes of "{old.name}" without canaries'
        if ends_at_once and (moved := services & {service.name for service in new.all_services}):
            yield (
                f'service "{min(moved)}" will be unavailable until group "{new.name}" has started; '
                f'to avoid that, remove group "{old.name}" in a later version'
            )


def _update_outage(group: TaskGroup, old: TaskGroup) -> str:
    """Why an update stops all instances of the group at once, or ""."""
    rules = group.update or UpdateStrategy()
    if not rules.max_parallel:
        return "max_parallel = 0 replaces all instances at once"
    if starts_first(group, [old]) or rules.canary or rules.max_parallel < group.count:
        return ""
    if group.count > 1:
        return f"max_parallel = {rules.max_parallel} replaces all instances at once"
    if rules.prefer_start_first:
        return (
            f"it has only one instance, which stops first: {overlap_obstacle(group) or overlap_obstacle(old)}"
        )
    if has_local_data(group):
        return "it has only one instance"
    return 'it has only one instance; a second one, or update { order = "start-first" }, avoids that'


def drain_outages(
    state: State, node_id: str, may_see: Callable[[str], bool], drain: DrainSpec
) -> Iterator[str]:
    """The jobs that cannot leave, and the groups that lose all instances at once. `may_see` takes a namespace."""
    is_forced = drain.deadline_ns < 0
    live = [
        alloc for alloc in state.allocs_by_node(node_id) if not alloc.terminal and may_see(alloc.namespace)
    ]
    kept = [] if is_forced or drain.move_volumes else [alloc for alloc in live if _needs_node(state, alloc)]
    if kept:
        fate = "run here until the deadline, and then stop" if drain.deadline_ns else "keep the drain open"
        job_ids = some_names(sorted({alloc.job_id for alloc in kept}))
        yield f"the data of these jobs is on this node, so they {fate}: {job_ids}. Volumes move only with -move-volumes"
    counts = Counter((alloc.namespace, alloc.job_id, alloc.task_group) for alloc in live if alloc not in kept)
    names = []
    for (namespace, job_id, name), count in sorted(counts.items()):
        job = state.job(namespace, job_id)
        group = job.group(name) if job is not None and job.type is JobType.SERVICE else None
        if group is None or group.once or count < group.count:
            continue
        rules = migrate_rules(group)
        if is_forced or (rules.order != START_FIRST and rules.max_parallel >= group.count):
            names.append(f"{job_id}.{name}")
    if names:
        more = f" and {len(names) - _NAMED_MAX} more" if len(names) > _NAMED_MAX else ""
        yield f"no instance of these groups will be available while they move: {', '.join(names[:_NAMED_MAX])}{more}"


def _needs_node(state: State, alloc: Allocation) -> bool:
    job = state.job(alloc.namespace, alloc.job_id)
    return job is not None and job.type is JobType.SERVICE and needs_its_node(state, job, alloc)


def warn_of_outages(submission: Submission) -> Iterator[str]:
    """A step of admission: warn of groups that the update makes unavailable."""
    return update_outages(submission.state, submission.job)
