"""What the first tab of a job says, and which actions make sense for the job. Pure."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from rich.text import Text

from daemon.api.batch import BatchStatus
from daemon.api.ingress import RouteStatus
from daemon.api.jobs import JobResponse
from daemon.api.outcomes import Action
from daemon.api.volumes import VolumeSummary
from daemon.cli.terminal.text import age, clean, span
from daemon.cli.views.batch import summary
from daemon.cli.views.releases import images_of
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring.alert import Alert
from daemon.model.releases.rehearsal import JobRehearsals, Result
from daemon.model.suggestions import in_namespace
from tui.formatting import progress, status
from tui.layout import wrapped
from tui.tables import Row

_KEY_WIDTH = 10
#: of URLs and of alerts, and the lines of one fact, so that the services keep their room at 80x24.
_SHOWN_MAX, _LINES_MAX = 2, 2


class Application(NamedTuple):
    """The answers about one job. Batch work has `batch`, and none of the fields after it."""

    answer: JobResponse
    alerts: Sequence[Alert]
    #: those that the servers call possible.
    actions: Sequence[Action] = ()
    batch: BatchStatus | None = None
    allocs: Sequence[Allocation] = ()
    routes: Sequence[RouteStatus] = ()
    volumes: Sequence[VolumeSummary] = ()
    rehearsals: JobRehearsals | None = None

    @property
    def is_unsettled(self) -> bool:
        return bool(self.alerts) or any(route.status != "ready" for route in self.routes)

    @property
    def has_backups(self) -> bool:
        return any(row.volume.backup for row in self.volumes)


def launches_others(job: Job) -> bool:
    return not job.dispatched and (job.periodic is not None or job.parameterized_job is not None)


def ruled_out(application: Application) -> set[str]:
    """The ids of the actions that could only fail."""
    job, actions = application.answer.job, application.actions
    is_batch_work = application.batch is not None
    makes_sense = {
        "retry": Action.RETRY in actions,
        "start_job": job.stop,
        "launch": job.periodic is not None,
        "launch_service": bool(job.schedules),
        "dispatch": job.parameterized_job is not None,
        "promote_job": Action.PROMOTE in actions,
        "requests": bool(application.routes),
        "outdated": bool(images_of(job.tasks)),
        "back_up_job": application.has_backups,
        "rehearse": application.has_backups,
        "rollback": Action.ROLL_BACK in actions,
        "rollback_with_data": Action.ROLL_BACK_WITH_DATA in actions,
        **dict.fromkeys(("once", "forward", "environment", "scale"), not is_batch_work),
        **dict.fromkeys(("edit", "edit_outside"), not job.has_workspace),
    }
    return {id_ for id_, is_possible in makes_sense.items() if not is_possible}


def facts(application: Application, now_ns: int, width: int) -> list[Text]:
    """The lines above the table."""
    lines = []
    for key, value in _facts(application, now_ns):
        room = max(20, width - _KEY_WIDTH)
        parts = wrapped(value, room)
        if len(parts) > _LINES_MAX:
            parts[_LINES_MAX - 1 :] = [Text(" ").join(parts[_LINES_MAX - 1 :])]
            parts[-1].truncate(room, overflow="ellipsis")
        for at, part in enumerate(parts):
            lines.append(Text.assemble((("" if at else key).ljust(_KEY_WIDTH), "dim"), part))
    return lines


def _facts(application: Application, now_ns: int) -> Iterator[tuple[str, Text]]:
    answer, batch = application.answer, application.batch
    job = answer.job
    description = clean(in_namespace(answer.health_description, job.namespace))
    yield "Health", Text.assemble(status(answer.health or job.status), "  ", description)
    if batch is not None:
        bar, style = progress(batch.succeeded + batch.failed, batch.total, 30)
        yield "Progress", Text.assemble((bar, "red" if batch.failed else style))
        yield "", Text(clean(summary(batch)))
        yield from _some("Waiting", [Text(clean(line)) for line in batch.waits])
        yield from _some(
            "No start", [Text(clean(f"{row.node_name}: {row.cause}")) for row in batch.failed_starts]
        )
    yield from _some(
        "URL", [Text.assemble(clean(route.url), "  ", status(route.status)) for route in application.routes]
    )
    yield "Release", _release(job, now_ns)
    if application.volumes:
        yield "Backup", _backup(application, now_ns)
    if application.has_backups:
        yield "Rehearsal", _rehearsal(application.rehearsals, now_ns)
    alerts = sorted(application.alerts, key=lambda alert: (bool(alert.silenced_until_ns), not alert.critical))
    yield from _some("Alerts", [*map(_alert, alerts)] or [Text.assemble(("none", "dim"))])


def _some(key: str, values: Sequence[Text]) -> Iterator[tuple[str, Text]]:
    for at, value in enumerate(values[:_SHOWN_MAX]):
        yield ("" if at else key), value
    if len(values) > _SHOWN_MAX:
        yield "", Text.assemble((f"and {len(values) - _SHOWN_MAX} more", "dim"))


def _release(job: Job, now_ns: int) -> Text:
    parts = [
        f"version {job.version}" + (f" (as {job.reverts_to})" if job.reverts_to >= 0 else ""),
        job.commit and f"commit {job.commit[:12]}",
        age(job.submit_time_ns, now_ns),
        job.submitted_by and f"by {job.submitted_by}",
    ]
    return Text(clean(", ".join(filter(None, parts))))


def _backup(application: Application, now_ns: int) -> Text:
    """The oldest of the volumes' last backups counts, because a restore needs them all."""
    rows = [row for row in application.volumes if row.volume.backup]
    if not rows:
        return Text.assemble(("none: its volumes have no backup block", "yellow"))
    oldest_ns = min(row.last_backup_ns for row in rows)
    text = Text.assemble(age(oldest_ns, now_ns) or ("never", "yellow"))
    for row in rows:
        if row.backup_problem:
            text.append(clean(f"  ✖ {row.volume.name}: {row.backup_problem}"), "red")
    return text


def _rehearsal(row: JobRehearsals | None, now_ns: int) -> Text:
    if row is None or not row.rehearsals:
        return Text.assemble(("never", "dim"))
    last = row.rehearsals[0]
    if last.is_active:
        return Text.assemble(("in progress", "yellow"))
    result = ("● passed", "green") if last.result is Result.PASSED else status(last.result)
    return Text.assemble(result, f" {age(last.day_ns, now_ns)}  ", clean(last.reason))


def _alert(alert: Alert) -> Text:
    if alert.silenced_until_ns:
        return Text.assemble((f"silenced: {clean(alert.summary)}", "dim"))
    return Text.assemble(("✖ ", "red") if alert.critical else ("◐ ", "yellow"), clean(alert.summary))


def services(application: Application, now_ns: int) -> list[Row]:
    """One row for each group."""
    return [_service(application, group, now_ns) for group in application.answer.job.task_groups]


def _service(application: Application, group: TaskGroup, now_ns: int) -> Row:
    job = application.answer.job
    allocs = [alloc for alloc in application.allocs if alloc.task_group == group.name]
    live = [alloc for alloc in allocs if not alloc.client_terminal]
    is_system = job.type is JobType.SYSTEM
    # the canaries of a system job replace instances, whereas others run beside them
    running = sum(alloc.all_run and (is_system or not alloc.is_canary) for alloc in live)
    wanted = len(live) if is_system else group.count
    nodes = Counter(alloc.node_name for alloc in live)
    row = {
        "id": group.name,
        "job": job.id,
        "status": _state(job, group, allocs, running, wanted),
        "count": f"{running}/{wanted}" if live or not job.ends(group) else "",
        "machines": ", ".join(
            name if count == 1 else f"{name}×{count}" for name, count in sorted(nodes.items())
        ),
        "image": ", ".join(images_of(group.tasks)),
    }
    for schedule in application.answer.schedules:
        if schedule.group == group.name and not job.stop:
            next_run = f"next in {span(max(0, schedule.next_ns - now_ns) / 1e9)}" if schedule.next_ns else ""
            row |= {
                "status": "failed" if schedule.last_failed else "idle",
                "count": "",
                "machines": next_run,
            }
    return row


def _state(job: Job, group: TaskGroup, allocs: Sequence[Allocation], running: int, wanted: int) -> str:
    """`allocs`: the newest first."""
    if job.stop or not group.count:
        return "stopped"
    if running:
        return "running" if running >= wanted or job.ends(group) else "degraded"
    if not allocs:
        return "idle" if launches_others(job) else "pending"
    newest = allocs[0]
    return "restarting" if newest.client_status == ClientStatus.RUNNING else str(newest.client_status)


def failed_inputs(batch: BatchStatus) -> list[Row]:
    return [
        {
            "id": failure.alloc_id,
            "input": failure.input or failure.group,
            "node": failure.node_name,
            "cause": ": ".join((failure.cause, *failure.last_lines[-1:])),
        }
        for failure in batch.failures
    ]
