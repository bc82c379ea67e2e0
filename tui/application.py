"""The page of a job. Its first tab has what a team asks about an application, above its services."""

import re
from collections.abc import Mapping, Sequence

from msgspec.structs import replace
from rich.text import Text
from textual.widgets import Static

from daemon.api.alerts import ALERT_LIST
from daemon.api.allocs import ALLOC_LIST
from daemon.api.batch import BATCH_STATUS
from daemon.api.ingress import ROUTE_LIST
from daemon.api.jobs import JOB_GET
from daemon.api.outcomes import JOB_OUTCOME, Action
from daemon.api.rehearsals import REHEARSAL_LIST
from daemon.api.views import ViewFrame, ViewSpec
from daemon.api.volumes import VOLUME_SUMMARIES
from daemon.cli.terminal.text import clean
from daemon.model.enums import JobType
from daemon.model.errors import EncampError, NotFound, Unavailable
from tui import frame as draw
from tui.actions import by_id
from tui.application_facts import Application, facts, failed_inputs, launches_others, ruled_out, services
from tui.grid import Grid
from tui.host import Host
from tui.object_page import ObjectPage
from tui.output import READ_S, Pane
from tui.own_rows import chosen
from tui.page import Page
from tui.tables import TABLES, Row
from tui.targets import named

#: action -> its word in the footer of the first tab. A narrow screen leaves out the last ones before the menu.
_FOOT = {
    "retry": "retry", "logs": "logs", "job_shell": "shell", "once": "run", "environment": "env", "rollback": "rollback",
    "forward": "forward", "why": "why", "history": "history", "edit": "edit", "menu": "menu", "help": "help",
}  # fmt: skip


async def _actions(app: Host, namespace: str, job_id: str) -> Sequence[Action]:
    """None until all servers are upgraded."""
    try:
        return (await app.runner.ask(JOB_OUTCOME, namespace, id=job_id, skips_routes=True)).actions
    except Unavailable as error:
        if error.details.get("too_old"):
            return ()
        raise


async def _read(app: Host, namespace: str, job_id: str) -> Application:
    """Raises: EncampError."""
    answer = await app.runner.ask(JOB_GET, namespace, id=job_id)
    job = answer.job
    listed = app.runner.permitted_rows
    alerts = [alert for alert in await listed(ALERT_LIST, namespace) if alert.job_id == job_id]
    actions = await _actions(app, namespace, job_id)
    if job.type is JobType.BATCH and (job.has_inputs or job.has_workspace) and not launches_others(job):
        batch = await app.runner.ask(BATCH_STATUS, namespace, id=job_id, failures=True)
        return Application(answer, alerts, actions, batch=batch)
    has_volumes = any(group.has_storage for group in job.task_groups)
    volumes = await listed(VOLUME_SUMMARIES, namespace) if has_volumes else []
    rehearsed = await listed(REHEARSAL_LIST, namespace, job_id=job_id) if has_volumes else []
    return Application(
        answer,
        alerts,
        actions,
        allocs=await listed(ALLOC_LIST, namespace, job=job_id),
        routes=await listed(ROUTE_LIST, namespace, job=job_id) if job.claims else [],
        volumes=[summary for summary in volumes if job_id in summary.jobs and not summary.volume.copy_of],
        rehearsals=rehearsed[0] if rehearsed else None,
    )


class ApplicationPage(ObjectPage):
    """For batch work, the first tab has the progress and the failed inputs."""

    DEFAULT_CSS = "ApplicationPage #about { height: auto; max-height: 60%; margin-bottom: 1; }"

    def __init__(self, others: Sequence[Pane], target: Mapping[str, str]) -> None:
        """`others`: the tabs after the first, beginning with the allocations."""
        subject = {
            "kind": "job",
            "job": target["job"],
            "namespace": target["namespace"],
            "name": target["job"],
        }
        super().__init__(named(target), [Pane("App", "groups"), *others], subject)
        self._about = Static(id="about")
        self._application: Application | None = None
        self._own_rows: Sequence[Row] = ()
        self._problem = ""
        self._read_at = -1
        self._is_reading = False

    def on_mount(self) -> None:
        """Keep reading."""
        self.query_one("#main").mount(self._about, after="#tabs")
        self.set_interval(READ_S, self._read_if_stale)

    def begin(self) -> None:
        """The rows of the first tab do not come from the stream."""
        self._about.display = not self.active
        if self.active:
            super().begin()
            return
        self._serial = self.app.stream.subscribe(self.text_spec)
        self._read_at = -1
        self._read_if_stale()
        self.subscribe(self.spec)

    def subscribe(self, spec: ViewSpec) -> None:
        """The first tab searches and sorts by itself."""
        if self.active:
            super().subscribe(spec)
        elif (grid := self.grid) is not None:
            grid.columns = TABLES[self.panes[0].table]
            is_sortable = all(spec.sort in row for row in self._own_rows)
            self.spec = spec if is_sortable else ViewSpec(search=spec.search, reverse=spec.reverse)
            rows = chosen(self._own_rows, self.spec)
            empty = "no input has failed" if self._application else "" if self._problem else "loading ..."
            grid.show_rows(rows, 0, len(rows), note="nothing matches" if self._own_rows else empty)
            self.draw()

    def show_rows(self, grid: Grid, frame: ViewFrame) -> None:
        """On the first tab, the stream's rows are for the usage."""
        if self.active:
            super().show_rows(grid, frame)

    def _read_if_stale(self) -> None:
        app = self.app
        # alerts and routes also change while the state does not
        is_unsettled = self._application is not None and self._application.is_unsettled
        is_seen = app.page is self and not (app.is_paused or app.lost)
        is_due = self._read_at != app.index or (is_unsettled and not self.active)
        if is_seen and is_due and not self._is_reading:
            self._read_at, self._is_reading = app.index, True
            self.run_worker(self._read_now, group="application")  # type: ignore[arg-type]

    async def _read_now(self) -> None:
        try:
            self._application = await _read(self.app, self.subject["namespace"], self.subject["job"])
            self._problem = ""
        except NotFound:
            self._application, self._problem = None, "This job no longer exists."
        except EncampError as error:
            self._problem, self._read_at = str(error), -1
        finally:
            self._is_reading = False
        if self.is_open:
            self._show()

    def _show(self) -> None:
        application, now_ns = self._application, self.app.now_ns()
        lines = [Text(clean(self._problem), "yellow")] if self._problem else []
        self._own_rows = ()
        if application is not None:
            lines += facts(application, now_ns, self.main_width - 4)
            self.ruled_out = ruled_out(application)
            batch = application.batch
            self._own_rows = failed_inputs(batch) if batch else services(application, now_ns)
            self.panes = (Pane("Progress", "inputs") if batch else Pane("App", "groups"), *self.panes[1:])
        self._about.update(Text("\n").join(lines))
        if not self.active:
            self.subscribe(self.spec)

    def on_resize(self) -> None:
        """The facts are wrapped for the width."""
        if self.is_open:
            self._show()

    def open_row(self, grid: Grid) -> None:
        """A service leads to its allocations, and a failed input to its own."""
        target = self.target
        if self.active:
            super().open_row(grid)
        elif "group" in target:
            self.call_next(self._show_allocations, target["group"])
        else:
            status = Pane("Status", command=("alloc", "status", target["alloc"]))
            self.app.push_screen(Page(target["name"], [status], target))

    async def _show_allocations(self, group: str) -> None:
        await self.action_next_tab()
        self.subscribe(replace(self.spec, search=re.escape(f".{group}[")))
        self.draw()

    def foot(self) -> Text:
        """The first tab has the keys of a team's day."""
        if self.active:
            return super().foot()
        words = {id_: word for id_, word in _FOOT.items() if self.check_action(id_, ())}
        actions = [by_id(id_)._replace(foot=word, changes=False) for id_, word in words.items()]
        return draw.foot(actions, self.target, self.app.own_keys, self.size.width)
