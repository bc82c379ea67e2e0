"""Follows a branch, and applies each new commit.

Theory: a commit is applied once. Applying it again at each poll would undo an automatic revert, again and again. What
has failed for another reason than the commit's own content is retried.
"""

from __future__ import annotations

import tempfile
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import NoReturn

from daemon.cli import connect
from daemon.cli.apply import git
from daemon.cli.apply.changes import Run
from daemon.cli.apply.folder import Folder
from daemon.cli.apply.record import Record
from daemon.cli.apply.sets import ApplySet, last_part
from daemon.cli.console import Console
from daemon.cli.settings import Settings
from daemon.model.errors import EncampError

#: of an error in the record.
_ERROR_MAX = 2000


@dataclass
class Watch:
    """One `apply -watch`."""

    settings: Settings
    console: Console
    url: str
    branch: str
    #: the folder in the repository.
    path: str
    of: ApplySet
    prune: bool
    skipped: tuple[str, ...]
    #: the last commit that needs no further attempt, and the last error that was reported.
    _done: str = ""
    _error: str = ""

    def run(self, interval_s: float) -> NoReturn:
        """Until the process is ended."""
        with tempfile.TemporaryDirectory(prefix="encamp-apply-") as scratch:
            while True:
                # a Compose project at the top is named after its folder
                self.poll(Path(scratch, last_part(self.url)))
                time.sleep(interval_s)

    def poll(self, checkout: Path) -> None:
        """Apply the newest commit, if it is new. Reports errors, and does not raise them."""
        commit = ""
        try:
            commit = git.check_out(checkout, self.url, self.branch)
            if commit != self._done:
                self._apply(checkout, commit)
        except EncampError as error:
            said = error.message.replace(f"{checkout}/", "")
            self._report(f"commit {commit[:12]} was not applied: {said}" if commit else said)

    def _apply(self, checkout: Path, commit: str) -> None:
        before, self._done = self._done, commit
        folder = Folder(
            checkout / self.path, self.settings, self.console, {}, str(checkout), commit, self.skipped
        )
        declared = folder.read()
        self._done = before
        with connect.session(self.settings, self.console, is_typed=False) as session:
            record = Record(session, self.of.name)
            with record.locked():
                self.of.claim(record, prune=self.prune)
                # after a restart, too, a commit is not applied twice
                if record.notes.get("commit") != commit or record.notes.get("error"):
                    run = Run(session, record, declared, self.prune, self.skipped)
                    changes = run.plan()
                    self.console.progress([f"Commit {commit[:12]}:", *run.lines(changes)])
                    run.apply(changes)
                    record.notes |= {"commit": commit, "error": ""}
                    record.save()
        self._done, self._error = commit, ""
        self.console.progress([f"Commit {commit[:12]} is applied."])

    def _report(self, error: str) -> None:
        if error == self._error:
            return
        self._error = error
        self.console.error(error)
        # the servers may be what has failed
        with suppress(EncampError), connect.session(self.settings, self.console, is_typed=False) as session:
            record = Record(session, self.of.name)
            with record.locked():
                record.notes["error"] = error[:_ERROR_MAX].encode(errors="replace").decode()
                record.save()
