"""Keeps the order of a job's `depends_on` among its allocations on this node, where no scheduler is involved.

Theory: after a reboot, an allocation resumes when those that it depends on are ready again. When several are stopped
together, each waits for those that depend on it. Both waits have a limit, so a broken one only delays the others.
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress

from daemon.model.base import NS_PER_S
from daemon.model.job import Job, TaskGroup
from daemon.model.releases.stop_order import is_slow_worker, needs
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.runner.health import well_since_ns
from daemon.node.runner.specs import may_end_for_good

#: a database may need long to recover from a power cut.
RESUME_MAX_S = 300.0
_POLL_S = 0.2


def unneeded(runners: Sequence[AllocRunner]) -> list[AllocRunner]:
    """The allocations on which none of the others depends."""
    needed = {
        (each.placed.job.key, name) for each in runners for name in needs(each.placed.job, each.placed.group)
    }
    found = [each for each in runners if (each.placed.job.key, each.placed.group.name) not in needed]
    # two versions of a job may need each other's groups
    return found or list(runners)


def first_to_pause(runners: Sequence[AllocRunner]) -> list[AllocRunner]:
    """Of those that nothing needs, the ones that may take longest to stop. The routed ones serve until the end."""
    free = unneeded(runners)
    unrouted = [each for each in free if not each.placed.group.routed]
    longest_ns = max((each.placed.group.stop_limit_ns for each in unrouted), default=0)
    return [each for each in unrouted if each.placed.group.stop_limit_ns == longest_ns] or free


def first_at_shutdown(runners: Sequence[AllocRunner]) -> list[AllocRunner]:
    """The machine has to wait for its slow workers, so all else serves until they have finished."""
    workers = [each for each in runners if is_slow_worker(each.placed.job, each.placed.group)]
    return workers or unneeded(runners)


def paused_with(
    paused: Sequence[AllocRunner], others: Sequence[AllocRunner], *, is_move: bool
) -> list[AllocRunner]:
    """The colocated allocations that must not run on without the paused ones.

    After a move, these never return to this node, and work that needs them could not be finished. Otherwise it
    concerns only the services that nothing would restart if they exited.
    """
    gone = {(each.placed.job.key, each.placed.group.name) for each in paused}

    def is_at_risk(job: Job, group: TaskGroup) -> bool:
        is_dependent = any((job.key, name) in gone for name in needs(job, group))
        if is_move:
            return is_dependent or is_slow_worker(job, group)
        return is_dependent and may_end_for_good(job, group)

    return [each for each in others if is_at_risk(each.placed.job, each.placed.group)]


def siblings(runner: AllocRunner, runners: Iterable[AllocRunner]) -> list[AllocRunner]:
    """The other allocations of its job that have not ended; none if the job has no order to keep."""
    job = runner.placed.job
    of_job = (each for each in runners if each.placed.job.key == job.key) if job.has_dependencies else ()
    return [each for each in of_job if each is not runner and not each.done.is_set()]


async def await_dependencies(runner: AllocRunner, others: list[AllocRunner], boot_ns: int) -> None:
    """After a reboot, pause or move: wait until each group that it needs has a ready allocation, if it has any here."""
    job = runner.placed.job

    def is_met(name: str, condition: str) -> bool:
        here = [each for each in others if each.placed.group.name == name and not job.ends(each.placed.group)]
        here = [each for each in here if not each.is_leaving]
        return not here or any(is_ready(each, condition, boot_ns) for each in here)

    wanted = needs(job, runner.placed.group).items()

    def is_over() -> bool:
        # those that it needs may be paused with it, until it has confirmed its own pause
        return runner.is_leaving or runner.has_pause_request or all(is_met(*need) for need in wanted)

    await until(is_over, RESUME_MAX_S)


def is_ready(runner: AllocRunner, condition: str, boot_ns: int) -> bool:
    # the record says that the tasks run, until the runner finds out that they are gone
    since_ns = well_since_ns(runner.core.tasks.values())
    if since_ns is None or since_ns < boot_ns:
        return False
    if condition == "started" or not runner.placed.group.has_checks:
        return True
    return bool(runner.checks.statuses) and not runner.checks.why_not()


async def await_dependents(
    runner: AllocRunner, others: list[AllocRunner], is_leaving: Callable[[AllocRunner], bool]
) -> None:
    """Before a stop: wait for the end of the allocations that need this one and are stopped, too."""
    name = runner.placed.group.name
    first = [
        each for each in others if is_leaving(each) and name in needs(each.placed.job, each.placed.group)
    ]
    limit_s = (
        sum({each.placed.group.name: each.placed.group.stop_limit_ns for each in first}.values()) / NS_PER_S
    )
    await until(lambda: all(each.done.is_set() for each in first), limit_s)


async def until(holds: Callable[[], bool], limit_s: float) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(limit_s):
            while not holds():  # noqa: ASYNC110 - rare and short, so runners need no event for each change
                await asyncio.sleep(_POLL_S)
