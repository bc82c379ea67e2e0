"""The part of the application that opens pages and menus about the selected object.

These pages are imported when they are opened, so that the first screen does not wait for them.
"""

import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

from textual.app import App, SuspendNotSupported

from daemon.api.views import ViewFrame
from daemon.cli.terminal.text import clean
from daemon.model.errors import EncampError
from tui.actions import by_id, call_of, possible
from tui.commands import Runner
from tui.dialogs import Menu, keys_of
from tui.page import Page
from tui.pages import node_page, text_page
from tui.tables import Row
from tui.targets import named, qualified
lazy from daemon.api.allocs import ALLOC_GET
lazy from daemon.cli.lookup.alloc_choice import task_names
lazy from tui.editor import EditorPage
lazy from tui.files import FilesPage
lazy from tui.listings import tasks_page
lazy from tui.logs import LogsPage

#: action -> a cell of the selected row, and the values with which the action makes sense.
_NEEDED = {
    "start_job": ("status", ("stopped",)),
    "undrain": ("status", ("draining",)),
    "eligible": ("status", ("ineligible", "quarantined", "down", "disconnected")),
    "launch": ("type", ("batch", "sysbatch")),
    "promote_job": ("type", ("service", "system")),
    "dispatch": ("type", ("batch", "sysbatch")),
    "launch_service": ("type", ("service",)),
}


class ObjectActions(App[None]):
    """The base of `tui.app.Tui`, which sets the attributes."""

    runner: Runner
    frame: ViewFrame | None
    own_keys: dict[str, str]
    read_only: bool

    @property
    def page(self) -> Page | None:
        """The page that is visible, also below a dialog."""
        return next((each for each in reversed(self.screen_stack) if isinstance(each, Page)), None)

    def toast(self, text: str, *, is_error: bool = False) -> None:
        """Show a short message, as plain text."""
        self.notify(
            text, severity="error" if is_error else "information", timeout=8 if is_error else 4, markup=False
        )

    def run_in_terminal(
        self,
        argv: Sequence[str],
        environment: Mapping[str, str] | None = None,
        banner: str = "",
        *,
        waits: bool = False,
    ) -> int:
        """Give the terminal to a program until it ends. Returns its exit code. Raises: OSError.

        `waits`: its output stays until the user presses enter.
        """
        # Ctrl-C is for the program, which would inherit SIG_IGN
        handler = signal.signal(signal.SIGINT, lambda number, frame: None)
        try:
            with self.suspend():
                print(banner, end="", flush=True)
                try:
                    code = subprocess.run(argv, env=environment, check=False).returncode
                    if waits:
                        with suppress(EOFError):
                            input(f"\nIt has exited with code {code}. Enter returns to the UI. ")
                    return code
                except OSError as error:
                    # Textual takes the terminal back only if the block ends without an exception
                    failure = error
        except SuspendNotSupported as error:
            raise OSError("this terminal cannot run other programs") from error
        finally:
            signal.signal(signal.SIGINT, handler)
        raise failure

    def action_menu(self) -> None:
        """All that can be done with the selected object."""
        page = self.page
        if page is None:
            return
        target = page.target
        choices = [
            (action.id, f"{action.label:<42} {keys_of(action, self.own_keys)}")
            for action in possible(target, self.frame, read_only=self.read_only)
            if action.id not in page.ruled_out
            and not _is_pointless(action.id, page.selected[1] if target.get("kind") == action.needs else None)
        ]
        if not choices:
            self.toast("no action is available here" if target else "nothing is selected")
            return

        async def chosen(id_: str | None) -> None:
            if id_:
                await page.run_action(call_of(by_id(id_)))

        self.push_screen(Menu(named(target, "name") if "name" in target else "this", choices), chosen)

    def action_logs(self) -> None:
        """The output of the allocation, or of all tasks of the job."""
        target = self.page.target if self.page is not None else {}

        def of_task(task: str) -> None:
            self.push_screen(LogsPage(f"logs of {task} in {named(target, 'name')}", target, task))

        if target.get("alloc"):
            self.run_worker(self._with_task(target, of_task), group="menu", exclusive=True)
        elif target.get("job"):
            name = "/".join(filter(None, (target["job"], target.get("group"))))
            self.push_screen(LogsPage(f"logs of {qualified(name, target['namespace'])}", target))

    async def _with_task(self, target: Mapping[str, str], work: Callable[[str], None]) -> None:
        """Do something with a task of the allocation. If it has several, ask which."""
        try:
            found = await self.runner.ask(ALLOC_GET, target["namespace"], id=target["alloc"])
        except EncampError as error:
            self.toast(str(error), is_error=True)
            return
        names, states = task_names(found.allocation, found.job), found.allocation.task_states
        if len(names) == 1:
            work(names[0])
            return
        choices = [
            (name, f"{clean(name):<40} {states[name].state if name in states else ''}") for name in names
        ]
        self.push_screen(Menu("Which task?", choices), lambda name: work(name) if name else None)

    def action_why(self) -> None:
        """Why the job does not run."""
        target = self.page.target if self.page is not None else {}
        self.push_screen(text_page("why", target, "job", "why", target["job"], is_prose=True))

    def action_failures(self) -> None:
        """The failure history of the job."""
        target = self.page.target if self.page is not None else {}
        self.push_screen(text_page("failures", target, "job", "failures", "--", target["job"]))

    def action_tasks(self) -> None:
        """The tasks of the allocation."""
        if self.page is not None:
            self.push_screen(tasks_page(self.page.target))

    def action_edit_outside(self) -> None:
        """Edit the job in the user's own editor."""
        self.action_edit(outside=True)

    def action_edit(self, *, outside: bool = False) -> None:
        """Edit the job."""
        if self.page is not None:
            self.push_screen(EditorPage(self.page.target, outside=outside))

    def action_files(self) -> None:
        """The files of the allocation."""
        if self.page is not None:
            self.push_screen(FilesPage(self.page.target))

    def action_node(self) -> None:
        """The node of the allocation."""
        if self.page is not None:
            self.push_screen(
                node_page({key: self.page.target[key] for key in ("node", "node_name")} | {"kind": "node"})
            )

    def action_shell(self) -> None:
        """A shell in the task; the UI comes back when it ends."""
        if self.page is not None:
            self.open_shell(self.page.target)

    def open_shell(self, target: Mapping[str, str]) -> None:
        """In the allocation of the target."""

        def in_task(task: str) -> None:
            command = ("alloc", "exec", "-task", task, target["alloc"], "/bin/sh")
            banner = f"A shell in {clean(task)} of {named(target, 'name')}; `exit` or ~. returns to the UI.\n"
            try:
                argv = self.runner.command(command, target["namespace"])
                code = self.run_in_terminal(argv, self.runner.environment(), banner)
            except OSError as error:
                self.toast(f"cannot open a shell: {error}", is_error=True)
                return
            if code:
                self.toast(f"the shell exited with code {code}", is_error=True)

        self.run_worker(self._with_task(target, in_task), group="menu", exclusive=True)


def _is_pointless(action: str, row: Row | None) -> bool:
    """Whether the selected row rules an action out."""
    cell, needed = _NEEDED.get(action, ("", ()))
    return row is not None and cell in row and row[cell] not in needed
