"""What a good release says of the old instances, for whose end it has not waited. Pure."""

from collections.abc import Iterator

from msgspec.structs import replace

from daemon.api.outcomes import Outcome
from daemon.health.outcomes.attempt import Attempt
from daemon.model.alloc import AllocOutline
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus
from daemon.model.job import Task
from daemon.model.releases.stop_order import is_worker
from daemon.model.wording import span

_NAMED_MAX = 3


def with_predecessors(attempt: Attempt, good: Outcome) -> Outcome:
    """Names those that are still finishing their work, and the workers that were killed before they had."""
    groups = attempt.job.task_groups
    names = {group.name for group in groups if group.update and group.update.start_while_stopping}
    if not names:
        return good
    stopped = [alloc for alloc in attempt.all_allocs if alloc.task_group in names and alloc.server_terminal]
    finishing = [alloc for alloc in stopped if alloc.client_status is ClientStatus.RUNNING]
    lines = [_still_finishing(attempt, alloc) for alloc in finishing[:_NAMED_MAX]]
    if len(finishing) > _NAMED_MAX:
        lines.append(f"`encamp job status {attempt.quoted_id}` lists the others.")
    replaced_ids = {alloc.id for alloc in attempt.allocs if alloc.create_index >= attempt.first_index}
    replaced = [alloc for alloc in stopped if alloc.client_terminal and alloc.next_allocation in replaced_ids]
    kills = dict.fromkeys(kill for alloc in replaced[:_NAMED_MAX] for kill in _kills(attempt, alloc))
    return replace(
        good,
        details=(*good.details, *lines),
        warnings=(*good.warnings, *kills),
        finishing=tuple(alloc.id for alloc in finishing),
    )


def _tasks_of(attempt: Attempt, alloc: AllocOutline) -> tuple[Task, ...]:
    job = attempt.state.job_version(*attempt.job.key, alloc.job_version) or attempt.job
    group = job.group(alloc.task_group)
    return group.tasks if group is not None else ()


def _still_finishing(attempt: Attempt, alloc: AllocOutline) -> str:
    limit_ns = max((task.kill_timeout_ns for task in _tasks_of(attempt, alloc)), default=0)
    return (
        f'Still finishing its work: "{alloc.task_group}" of version {alloc.job_version}, in allocation {alloc.id[:8]}. '
        f"It is killed {span(limit_ns / NS_PER_S)} after its signal."
    )


def _kills(attempt: Attempt, alloc: AllocOutline) -> Iterator[str]:
    job = attempt.job
    group = job.group(alloc.task_group)
    if group is None or not is_worker(job, group):
        return
    states = attempt.whole(alloc).task_states
    advice = (
        "stop_grace_period, or add `init: true` if it ignores signals" if job.is_project else "kill_timeout"
    )
    for task in _tasks_of(attempt, alloc):
        if task.name in states and states[task.name].ended_by_sigkill and task.kill_signal != "SIGKILL":
            yield (
                f'the old "{task.name}" was killed {span(task.kill_timeout_ns / NS_PER_S)} after its signal, so its '
                f"work may be unfinished; raise its {advice}"
            )
