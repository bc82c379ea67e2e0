"""The pages: which panes each has."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar

from rich.text import Text
from textual.app import ComposeResult
from textual.binding import BindingType
from textual.containers import Container
from textual.widgets import Static

from daemon.api.views import ViewFrame
from daemon.cli.text import many
from tui import frame as draw
from tui.actions import bindings_of
from tui.grid import Grid
from tui.output import Output, Pane
from tui.page import Page

#: pages that are one table.
LISTS = {
    "jobs": "Jobs",
    "allocs": "Allocations",
    "nodes": "Nodes",
    "evals": "Evaluations",
    "deployments": "Deployments",
    "services": "Services",
}


def list_page(table: str) -> Page:
    """All jobs, all nodes, and so on."""
    return Page(LISTS[table], [Pane(LISTS[table], table)])


def job_page(target: Mapping[str, str]) -> Page:
    """One job."""
    job, of_job = target["job"], {"job": target["job"]}
    return Page(
        job,
        [
            Pane("Status", command=("job", "status", job)),
            Pane("Why", command=("job", "why", job), is_prose=True),
            Pane("Allocations", "allocs", of_job),
            Pane("Evaluations", "evals", of_job),
            Pane("Deployments", "deployments", of_job),
            Pane("Versions", command=("job", "history", "-p", job)),
            Pane("Definition", command=("job", "inspect", job)),
        ],
        target,
    )


def alloc_page(target: Mapping[str, str]) -> Page:
    """One allocation."""
    alloc = target["alloc"]
    return Page(
        target.get("name", alloc[:8]),
        [
            Pane("Status", command=("alloc", "status", "-stats", alloc), again="always"),
            Pane("Placement", command=("alloc", "status", "-verbose", alloc)),
        ],
        target,
    )


def node_page(target: Mapping[str, str]) -> Page:
    """One node."""
    node = target["node"]
    return Page(
        target.get("node_name", node[:8]),
        [
            Pane("Status", command=("node", "status", "-stats", node), again="always"),
            Pane("Allocations", "allocs", {"node": node}),
            Pane(
                "Drain",
                command=("node", "drain", "-monitor", node),
                again="never",
                is_prose=True,
                follows=True,
            ),
            Pane("Attributes", command=("node", "status", "-verbose", node)),
        ],
        target,
    )


def text_page(title: str, target: Mapping[str, str], *command: str, is_prose: bool = False) -> Page:
    """The output of one command, kept up to date."""
    return Page(title, [Pane(title, command=command, is_prose=is_prose)], target)


def page_of(target: Mapping[str, str]) -> Page | None:
    """The page about the object of a row; None if there is none."""
    match target.get("kind"):
        case "job":
            return job_page(target)
        case "alloc":
            return alloc_page(target)
        case "node":
            return node_page(target)
        case "eval":
            return text_page("evaluation", target, "eval", "status", target["eval"], is_prose=True)
        case "deployment":
            return text_page("deployment", target, "deployment", "status", target["deployment"])
        case "service":
            return text_page(target["service"], target, "service", "info", "-verbose", target["service"])
    return None


class OverviewPage(Page):
    """The counts of everything, their course, and the jobs that need attention."""

    DEFAULT_CSS = """
    OverviewPage #counts { height: 7; }
    OverviewPage #lately { height: 30%; max-height: 9; }
    """

    def __init__(self) -> None:
        super().__init__(
            "Overview", [Pane("Jobs that need attention", "jobs", {"sort": "missing", "reverse": True})]
        )

    def compose(self) -> ComposeResult:
        """The counts above the table."""
        yield Static(id="head")
        yield Static(id="crumbs")
        yield Static(id="counts")
        with Container(classes="body"):
            yield self.body()
        yield Static(id="lately")
        yield Static(id="ways")
        yield self.prompt
        yield Static(id="foot")

    def show_rows(self, grid: Grid, frame: ViewFrame) -> None:
        """Only the jobs that need attention."""
        rows = [dict(zip(frame.columns, row, strict=False)) for row in frame.rows]
        lacking = [row for row in rows if row["missing"] or row["queued"]]
        grid.show_rows(lacking, 0, len(lacking), note="no job needs attention")
        self._note = f"{many(len(lacking), 'job')} to check" if lacking else ""

    def draw(self) -> None:
        """The counts, too."""
        super().draw()
        self.query_one("#ways", Static).update(draw.ways(self.app.own_keys, self.size.width))
        if self.app.frame is not None:
            lines = draw.overview(self.app.frame, self.app.trends, self.size.width)
            self.query_one("#counts", Static).update(Text("\n").join(lines))
            self.query_one("#lately", Static).update(
                Text("\n").join(draw.lately(self.app.frame, self.app.zone))
            )


class LogsPage(Page):
    """What tasks print, as it comes."""

    BINDINGS: ClassVar[list[BindingType]] = bindings_of("logs")
    place = "logs"

    def __init__(self, title: str, command: tuple[str, ...], target: Mapping[str, str]) -> None:
        super().__init__(title, [Pane(title, command=command, again="never", follows=True)], target)
        self._note = "stdout and stderr"

    def action_output(self) -> None:
        """Both outputs, then only one of them."""
        found = self.content
        assert isinstance(found, Output)
        first, second, *rest = found.pane.command
        kind = rest.pop(0) if rest[0] in ("-stdout", "-stderr") else ""
        then = {"": ("-stdout",), "-stdout": ("-stderr",), "-stderr": ()}[kind]
        found.pane = found.pane._replace(command=(first, second, *then, *rest))
        found.restart()
        self._note = then[0].removeprefix("-") if then else "stdout and stderr"
        self.draw()
