"""The page of a dynamic host volume: its operation, its snapshots and its status."""

from collections.abc import Iterator, Mapping
from datetime import tzinfo

from rich.text import Text
from textual.app import ComposeResult
from textual.widgets import Static

from daemon.api.backups import REPOSITORY_LIST, RepositoryListResponse
from daemon.api.volumes import VOLUME_GET, VOLUME_SUMMARIES, VolumeResponse
from daemon.cli.terminal.text import age, clean, iso
from daemon.cli.views.volumes import STEPS, amount, lost
from daemon.model.storage.snapshots import by_writer
from daemon.model.storage.volume import DynamicVolume
from tui.host import Host
from tui.listings import ListingPage
from tui.output import Pane
from tui.tables import Row
from tui.targets import command_for, named

_PROGRESS_S = 1.0


class VolumePage(ListingPage):
    """The lines above the tabs show the step in progress or the last result, and any problems."""

    DEFAULT_CSS = "VolumePage > #news { height: auto; max-height: 10; padding: 0 2; }"

    def __init__(self, target: Mapping[str, str]) -> None:
        super().__init__(named(target, "name"), "snapshots", "snapshots", self._snapshots, target)
        self.panes = Pane("Snapshots", "snapshots"), Pane("Status", command=command_for(target))
        self._news = Static(id="news")
        self._is_due = False

    def compose_main(self) -> ComposeResult:
        """The news above the panel."""
        yield self._news
        yield from super().compose_main()

    def on_mount(self) -> None:
        """A step makes progress without a change of the state."""
        self.set_interval(_PROGRESS_S, self._follow)

    def _follow(self) -> None:
        if self._is_due and self.app.page is self and not self.app.is_paused:
            self._read_now()

    async def _snapshots(self, app: Host) -> list[Row]:
        self._is_due = False
        namespace, id_ = self.subject["namespace"], self.subject["volume"]
        found = await app.runner.ask(VOLUME_GET, namespace, id=id_)
        for each in await app.runner.permitted_rows(VOLUME_SUMMARIES, namespace):
            if each.volume.id == id_:
                self.subject["node_name"] = each.node_name or each.volume.node_id[:8]
        state = Text(clean(f"{found.volume.state.capitalize()} on node {self.subject['node_name']}"), "bold")
        self._news.update(Text("\n").join([state, *_operation(found, app.now_ns()), *_problems(found)]))
        pages = await app.runner.pages(REPOSITORY_LIST, namespace)
        rows = [row for page in pages for row in _rows(page, found.volume, app.zone)]
        self._is_due = bool(found.volume.step)
        # the cursor must not start on the snapshot of another replica
        return sorted(rows, key=lambda row: (row["is_own"], row["taken"]), reverse=True)


def _operation(found: VolumeResponse, now_ns: int) -> Iterator[Text]:
    operation, step = found.volume.operation, found.volume.step
    if operation is None:
        return
    what, when = f"The {operation.kind}", age(operation.modify_time_ns, now_ns)
    if step:
        yield Text(f"{what} is in progress: {STEPS[step]} {amount(found)}", "yellow")
    elif operation.error:
        yield Text(f"{what} failed {when}: {clean(operation.error)}", "red")
    else:
        yield Text(f"{what} finished {when}", "green")
    if operation.warning:
        yield Text(f"Warning: {clean(operation.warning)}", "yellow")


def _problems(found: VolumeResponse) -> Iterator[Text]:
    volume, row = found.volume, found.repository
    problems = [volume.state_description, found.backup_problem]
    if row is not None:
        problems += [row.error, row.shrinkage, row.warning, lost(row)]
    shown = (volume.operation.error, volume.operation.warning) if volume.operation else ()
    for problem in problems:
        if problem and problem not in shown:
            yield Text(f"Problem: {clean(problem)}", "red")


def _rows(page: RepositoryListResponse, volume: DynamicVolume, zone: tzinfo | None) -> Iterator[Row]:
    """With the snapshots of other volumes of its name, such as a deleted one."""
    this_cluster = page.writer.id
    for repository in page.repositories:
        if repository.volume_name != volume.name:
            continue
        is_own = repository.volume_id == volume.id
        for cluster, snapshots in by_writer(repository.listed, page.writer).items():
            for each in snapshots:
                yield {
                    "id": each.id,
                    "taken": each.time_ns,
                    "time": iso(each.time_ns, zone),
                    "size": -1 if each.size_bytes is None else each.size_bytes,
                    "files": -1 if each.files is None else each.files,
                    "cluster": "this one" if cluster == this_cluster else cluster,
                    "is_own": is_own,
                    "source": "this volume" if is_own else f"volume {repository.volume_id[:8]}",
                    "target": repository.target,
                }
