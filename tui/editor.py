"""The editor: change a job file, check it, see what it would change, and run it.

Theory: if the servers say that the job differs from its source, running asks first. A run is tied to the job's modify
index (`-check-index`), so that it never overwrites a change that the user has not been told about.
"""

import asyncio
import os
import shlex
import tempfile
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import ClassVar

from rich.text import Text
from textual.binding import Binding, BindingType
from textual.containers import Vertical
from textual.widget import Widget
from textual.widgets import TextArea

from daemon.api.jobs import JOB_COMPARE_SOURCE, JOB_GET, JOB_SOURCE
from daemon.cli.terminal.text import clean
from daemon.cli.views.plan import ADVICE, RUN_COMMAND
from daemon.folders.text import read_text
from daemon.model.errors import EncampError, NotFound
from daemon.model.job import Job, JobSource
from tui.dialogs import Confirm
from tui.lines import Lines
from tui.output import Pane
from tui.page import Page
from tui.page_view import NO_ROWS
from tui.syntax import highlighted
from tui.targets import named

#: replaces the advice and the command at the end of a plan.
_RUN_HINT = "\x1b[1;36mF4\x1b[0m runs the job."


class JobText(TextArea):
    """The text, with syntax colours."""

    def get_line(self, line_index: int) -> Text:
        """One line as it is drawn."""
        return highlighted(super().get_line(line_index))


class EditorPage(Page):
    """The text above, and what the servers say to it below."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("f2", "order('validate')", "check", priority=True),
        Binding("f3", "order('plan')", "plan", priority=True),
        Binding("f4", "order('run')", "run", priority=True),
        Binding("f6,ctrl+e", "outside", "$EDITOR", priority=True),
        # with priority: else what is pasted right after it comes first
        Binding("f7", "select_all", "select all", priority=True),
        Binding("escape", "leave", "back", priority=True),
    ]
    DEFAULT_CSS = """
    EditorPage Vertical { height: 1fr; }
    EditorPage TextArea, EditorPage TextArea:focus {
        height: 2fr; border: none; padding: 0; background: $background; scrollbar-size: 0 1;
    }
    EditorPage Lines.result { height: 2fr; }
    EditorPage Lines { height: 4; border-top: solid $secondary; border-title-color: $text-muted; }
    """

    def __init__(self, target: Mapping[str, str], *, outside: bool = False) -> None:
        """`outside`: begin in the user's own editor."""
        super().__init__(f"edit {named(target)}", [Pane("Editor")], target)
        self._written = ""
        self._begins_outside = outside
        #: the options with which the job was read.
        self._flags: tuple[str, ...] = ()
        self._variables_text = ""
        #: how the job differs from its text; "": it does not, or the user wants it to become what the text says.
        self._difference = ""
        self._compared = asyncio.Event()
        #: the job that the text is based on; None: it does not exist.
        self._base: Job | None = None
        #: the text that was run last, until the version that it made is the base.
        self._submitted = ""
        self._area = JobText.code_editor("", language=None, theme="css", show_line_numbers=True)
        self._result = Lines()
        self._result.wraps = True
        self._result.border_title = "Result of check, plan or run"

    def body(self) -> Widget:
        """Both parts."""
        return Vertical(self._area, self._result)

    def begin(self) -> None:
        """Read the job's source once."""
        self.subscribe(NO_ROWS)
        self.draw()
        self._area.focus()
        if not self._written:
            # once: what was typed stays
            self.run_worker(self._open(), group="source", exclusive=True)

    def foot(self) -> Text:
        """Here, letters are text."""
        text = Text(" ")
        for key, label in (
            ("F2", "check"),
            ("F3", "plan"),
            ("F4", "run"),
            ("F6", "$EDITOR"),
            ("F7", "select all"),
            ("esc", "back"),
        ):
            text.append(key, "bold cyan").append(f" {label}  ")
        return text

    async def _open(self) -> None:
        try:
            await self._read_source()
        finally:
            self._compared.set()

    async def _read_source(self) -> None:
        job, namespace, said = self.subject["job"], self.subject.get("namespace", ""), self._result
        try:
            # before the text: a change in between must count as a conflict
            self._base = await self._job()
            try:
                kept = await self._source()
            except NotFound:
                text = await self.app.runner.read(("job", "inspect", job), namespace)
                has_source = False
                said.show("The servers have no source for this version of the job, so this is its JSON.")
            else:
                has_source = True
                text, self._variables_text = kept.source, kept.variables_text
                self._flags = ("-hcl1",) if kept.format == "hcl1" else ()
                self._flags += tuple(f"-var={name}={value}" for name, value in kept.variables.items())
        except EncampError as error:
            said.show(str(error))
            return
        self._area.text = self._written = f"{text.rstrip()}\n"
        if self._begins_outside:
            self.action_outside()
        if has_source:
            await self._compare(said)

    def action_outside(self) -> None:
        """Edit the text in the user's own editor, and show the plan if it has changed."""
        area = self._area
        editor = os.environ.get("VISUAL") or os.environ.get("EDITOR") or "vi"
        try:
            with tempfile.TemporaryDirectory(prefix="encamp-") as directory:
                path = Path(directory, "job.json" if area.text.lstrip().startswith("{") else "job.hcl")
                path.write_bytes(area.text.encode())
                code = self.app.run_in_terminal([*shlex.split(editor), str(path)])
                text = read_text(path.read_bytes())
        except (OSError, ValueError) as error:
            self.app.toast(f"cannot edit with {editor!r}: {error}; set $EDITOR", is_error=True)
            return
        if code:
            self.app.toast(f"{editor} exited with code {code}, so the text stays as it was", is_error=True)
        elif text != area.text:
            area.replace(text, (0, 0), area.document.end)
            area.move_cursor((0, 0))
            self.action_order("plan")

    async def _compare(self, said: Lines) -> None:
        namespace, job = self.subject.get("namespace", ""), self.subject["job"]
        try:
            self._difference = (await self.app.runner.ask(JOB_COMPARE_SOURCE, namespace, id=job)).warning
        except EncampError as error:
            self._difference = f"The job may differ from its source: {error}."
        if self._difference and not said.plain:
            said.show(f"\x1b[33m{clean(self._difference)} F3 shows what running it would change.\x1b[0m")

    def action_order(self, command: str) -> None:
        """Check, plan or run what is written at this moment."""
        text = self._area.text
        if text:
            work = self._run_if_sure(text) if command == "run" else self._order(text, command)
            self.run_worker(work, group="order", exclusive=True)

    async def _run_if_sure(self, text: str) -> None:
        await self._compared.wait()
        try:
            current = await self._job()
            conflict = await self._conflict(current)
        except EncampError as error:
            self._result.show(f"The job was not run: {error}")
            return
        if warning := conflict or self._difference:
            question = f"{warning} Run job {named(self.subject)} as it is written here?"
            if not await self.app.push_screen_wait(Confirm(question)):
                return
        self._base, self._submitted, self._difference = current, text, ""
        await self._order(text, "run", f"-check-index={current.job_modify_index if current else 0}")

    async def _conflict(self, current: Job | None) -> str:
        """What somebody else has done to the job since its text was read; "" for nothing."""
        base = self._base
        if current is None:
            return "The job was deleted while you were editing it." if base is not None else ""
        if base is not None and current.job_modify_index == base.job_modify_index:
            return ""
        is_next = current.version == (base.version + 1 if base is not None else 0)
        if self._submitted and is_next and not current.stop:
            with suppress(NotFound):
                kept = await self._source()
                if kept.source == self._submitted and not kept.written_counts:
                    return ""
        return (
            f"The job was {'stopped' if current.stop else 'changed'} while you were editing it, and is now at "
            f"version {current.version}. Running this text undoes that; F3 shows the difference."
        )

    async def _order(self, text: str, command: str, *options: str) -> None:
        said = self._result
        said.add_class("result")
        # a plan is read from its beginning, a deployment is followed
        said.follows = command == "run"
        said.show(f"\x1b[2mencamp job {command} ...\x1b[0m")
        async for lines in self._command(text, command, *options):
            said.add(
                [_RUN_HINT if each.startswith(RUN_COMMAND) else each for each in lines if each != ADVICE]
            )

    async def _command(self, text: str, *args: str) -> AsyncIterator[list[str]]:
        """What `encamp job ...` prints about this text."""
        flags = ("-json",) if text.lstrip().startswith("{") else self._flags
        with (
            tempfile.NamedTemporaryFile(prefix="encamp-", suffix=".hcl", buffering=0) as file,
            tempfile.NamedTemporaryFile(prefix="encamp-", suffix=".hcl", buffering=0) as variables,
        ):
            file.write(text.encode())
            if self._variables_text:
                variables.write(self._variables_text.encode())
                flags += (f"-var-file={variables.name}",)
            command = ("job", *args, *flags, file.name)
            async for lines in self.app.runner.follow(command, self.subject.get("namespace", "")):
                yield [line.replace(file.name, "the text") for line in lines]

    def action_select_all(self) -> None:
        """Select the whole text."""
        self._area.select_all()

    def action_leave(self) -> None:
        """Go back; ask first if something would be lost."""
        self.run_worker(self._leave(), group="leave", exclusive=True)

    async def _leave(self) -> None:
        text = self._area.text
        is_kept = text == self._written
        if not is_kept:
            with suppress(EncampError):
                is_kept = text.strip() == (await self._source()).source.strip()
        if is_kept or await self.app.push_screen_wait(Confirm("Leave and discard your changes?")):
            self.app.go_back()

    async def _job(self) -> Job | None:
        """The job as it is now; None if it does not exist. Raises: EncampError."""
        try:
            found = await self.app.runner.ask(
                JOB_GET, self.subject.get("namespace", ""), id=self.subject["job"]
            )
        except NotFound:
            return None
        return found.job

    async def _source(self) -> JobSource:
        """What the servers keep of the newest version. Raises: EncampError."""
        namespace = self.subject.get("namespace", "")
        return (
            await self.app.runner.ask(JOB_SOURCE, namespace, id=self.subject["job"], version=-1)
        ).submission
