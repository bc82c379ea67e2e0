"""The order in which the tasks of an allocation stop, for its end and for a restart by a user. Pure.

Theory: the leader stops first, then the other tasks, then the sidecars. Each stage begins when all tasks of the
previous stage have ended. A task that a restart has stopped waits as before its first start, so the rules of lifecycle
hooks start it again.
"""

from __future__ import annotations

from collections.abc import Iterable

from daemon.node.runner import inputs as i
from daemon.node.runner.effects import Effect
from daemon.node.runner.records import After, Phase, Round
from daemon.node.runner.specs import SIDECARS, Role
from daemon.node.runner.task_core import TaskCore


def stages(tasks: Iterable[TaskCore]) -> tuple[list[TaskCore], ...]:
    """The tasks that stop together, in order. The last stage has all tasks; poststop tasks are in none."""
    others = [task for task in tasks if task.spec.role != Role.POSTSTOP]
    return (
        [task for task in others if task.spec.leader],
        [task for task in others if not task.spec.leader and task.spec.role not in SIDECARS],
        others,
    )


def concerned(tasks: Iterable[TaskCore], wanted: i.RestartTasks) -> tuple[str, ...]:
    """Names of the tasks that a restart applies to."""
    if wanted.task:
        return (wanted.task,)

    def is_meant(task: TaskCore) -> bool:
        record = task.record
        is_over = record.phase in (Phase.WAITING, Phase.DEAD) or record.after == After.DEAD
        return task.spec.role != Role.POSTSTOP and (
            wanted.all_tasks or not (is_over or task.spec.role in SIDECARS)
        )

    return tuple(task.spec.name for task in tasks if is_meant(task))


def take_down(tasks: Iterable[TaskCore], round: Round, now_ns: int) -> tuple[list[Effect], bool]:
    """Stop the next tasks of a restart. Returns the effects, and whether all of the tasks have stopped."""
    effects: list[Effect] = []
    for stage in stages(task for task in tasks if task.spec.name in round.tasks):
        for task in stage:
            if task.record.phase != Phase.WAITING and task.record.after != After.AGAIN:
                effects += task.step(i.TakeDown(reason=round.reason), now_ns)
        if any(task.record.phase != Phase.WAITING for task in stage):
            return effects, False
    return effects, True


def fail(tasks: Iterable[TaskCore], failure: i.CheckFailed, now_ns: int) -> list[Effect]:
    """Stop the running tasks that a failing check belongs to, as if they had failed."""
    running = [task for task in tasks if task.record.phase == Phase.RUNNING]
    affected = [task for task in running if failure.task in ("", task.spec.name)]
    return [effect for task in affected for effect in task.step(i.Fail(reason=failure.reason), now_ns)]
