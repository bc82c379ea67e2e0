"""The page with the files of an allocation."""

import json
from collections.abc import Mapping

from daemon.model.errors import EncampError
from tui.grid import Grid
from tui.output import Pane
from tui.own_rows import OwnRowsPage
from tui.page import Page

#: lines at the end of a file that are shown.
LINES = 5000


class FilesPage(OwnRowsPage):
    """One directory."""

    def __init__(self, target: Mapping[str, str], path: str = "/") -> None:
        super().__init__(
            path.rpartition("/")[2] or f"files of {target['name']}", [Pane("Files", "files")], target
        )
        self._path = path

    def begin(self) -> None:
        """Read the directory."""
        super().begin()
        self.run_worker(self._list(), group="files", exclusive=True)

    async def _list(self) -> None:
        argv = ("alloc", "fs", "-json", self.subject["alloc"], self._path)
        try:
            found = json.loads(await self.app.runner.read(argv, self.subject.get("namespace", "")))
        except EncampError as error:
            self.have((), "", str(error))
            return
        rows = [
            {
                "name": each["Name"] + ("/" if each["IsDir"] else ""),
                "size": each["Size"],
                "mode": each["FileMode"],
                "modified": each["ModTime"],
                "is_dir": each["IsDir"],
            }
            for each in sorted(found, key=lambda each: (not each["IsDir"], each["Name"]))
        ]
        self.have(rows, f"{len(rows):,}", "this directory is empty")

    def open_row(self, grid: Grid) -> None:
        """Open the directory, or read the file."""
        row = grid.selected
        if row is None:
            return
        path = f"{self._path.rstrip('/')}/{str(row['name']).rstrip('/')}"
        if row["is_dir"]:
            self.app.push_screen(FilesPage(self.subject, path))
        else:
            command = ("alloc", "fs", "-tail", "-n", str(LINES), self.subject["alloc"], path)
            self.app.push_screen(
                Page(row["name"], [Pane(path, command=command, again="never")], self.subject)
            )
