"""Converts the records that agents before 0.6 have stored into today's forms. Pure."""

from msgspec.structs import replace

from daemon.model.older import texts
from daemon.model.scheduling.stops import StopReason
from daemon.node.runner.records import After, AllocRecord, TaskRecord


def migrated(record: AllocRecord) -> AllocRecord:
    """An equal record, if it has today's form."""
    restart = record.restart
    if restart is not None and restart.stop_reason is None:
        restart = replace(restart, stop_reason=texts.stop_reason_of(restart.reason) or StopReason.RESTART)
    tasks = {name: _task(task) for name, task in record.tasks.items()}
    return replace(record, begun_ns=record.begun_ns or _first_start_ns(record), restart=restart, tasks=tasks)


def _task(task: TaskRecord) -> TaskRecord:
    """A launch at once is a backoff whose delay is over."""
    return replace(task, after=After.BACKOFF, restart_at_ns=0) if task.after is After.LAUNCH else task


def _first_start_ns(record: AllocRecord) -> int:
    """The earliest start of a task, or else the latest event."""
    starts = (task.state.started_at_ns for task in record.tasks.values())
    return min(filter(None, starts), default=record.told_ns)
