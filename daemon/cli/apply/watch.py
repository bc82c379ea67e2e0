"""Follows a branch, and applies each new commit.

Theory: a commit is applied once. Applying it again at each poll would undo an automatic revert, again and again. What
has failed for another reason than the commit's own content is retried. Later polls look at the health of the
commit's jobs for as long as a removal, or the result of a batch job, waits for it.
"""

import tempfile
import time
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NoReturn

from daemon.cli import git
from daemon.cli.apply import health
from daemon.cli.apply.changes import Prune, Run
from daemon.cli.apply.drift import correct_drift
from daemon.cli.apply.folder import Folder
from daemon.cli.apply.record import SUBMITTED, Entry, Record
from daemon.cli.apply.resources import Key, Resource
from daemon.cli.apply.sets import ApplySet, last_part
from daemon.cli.connection import connect
from daemon.cli.connection.session import Session
from daemon.cli.connection.settings import Settings
from daemon.cli.terminal.console import Console
from daemon.cli.terminal.text import clean
from daemon.model.enums import JobHealth
from daemon.model.errors import EncampError, InvalidInput

#: the most characters of an error that the record keeps.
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
    prune: Prune
    skipped: tuple[str, ...]
    heals: bool = False
    #: the last commit that needs no further attempt, and the last error that was reported.
    _done: str = ""
    _error: str = ""
    #: why that commit was refused, and the error that the record is known to have.
    _refusal: str = ""
    _recorded: str = ""
    #: the folder of that commit, until all that waits for its jobs is done.
    _open: tuple[Folder, list[Resource]] | None = None
    #: the modify indexes that its plan found for the objects to remove.
    _planned: dict[Key, int] = field(default_factory=dict)
    _warning: str = ""
    #: the folder of the newest commit, if that is applied; and what the last poll could not heal.
    _applied: tuple[Folder, list[Resource]] | None = None
    _unhealed: list[str] = field(default_factory=list)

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
            else:
                # the repository may have been unreachable in between
                self._report(self._refusal)
                if self.heals and self._applied is not None:
                    self._heal(*self._applied)
            if self._open is not None:
                with connect.session(self.settings, self.console, is_typed=False) as session:
                    self._finish(session, *self._open)
        # whatever a commit contains, the next one must be applied
        except Exception as error:
            said = error.message if isinstance(error, EncampError) else f"{type(error).__name__}: {error}"
            said = said.replace(f"{checkout}/", "")
            if self._applied is not None and commit:
                # an error in the record would have the commit applied again after a restart
                self._warn_once(f"commit {commit[:12]} is applied, but not finished: {said}")
            elif commit:
                self._refusal = f"commit {commit[:12]} was not applied: {said}"
                self._report(self._refusal)
            else:
                self._report(said)

    def _apply(self, checkout: Path, commit: str) -> None:
        self._open, self._applied, self._planned = None, None, {}
        with connect.session(self.settings, self.console, is_typed=False) as session:
            record, origin = Record(session, self.of.name), self.of.source.removesuffix(f" {self.path}")
            folder = Folder(
                checkout / self.path, self.settings, self.console, {}, record.home,
                root=str(checkout), origin=origin, commit=commit, skipped=self.skipped, session=session,
            )  # fmt: skip
            self._done = commit
            try:
                declared = folder.read()
            except EncampError as error:
                # only errors in the files are final; reading a Compose file also asks the servers
                self._done = commit if isinstance(error, InvalidInput) else ""
                raise
            self._done = ""
            with record.locked():
                self.of.claim(record, prune=self.prune is not Prune.NEVER)
                # after a restart, too, a commit is not applied twice
                if record.notes.get("commit") != commit or record.notes.get("error"):
                    run = Run(session, record, folder, declared, self.prune)
                    changes, self._planned = run.plan(), run.left_over.planned
                    self.console.progress([f"Commit {commit[:12]}:", *run.lines(changes)])
                    run.apply(changes)
                    record.notes |= {"commit": commit, "error": "", "reverted": ""}
                    record.save()
        self._done = commit
        self._error = self._refusal = self._recorded = ""
        self._open = self._applied = folder, declared
        self.console.progress([f"Commit {commit[:12]} is applied."])

    def _heal(self, folder: Folder, declared: list[Resource]) -> None:
        try:
            with connect.session(self.settings, self.console, is_typed=False) as session:
                left = correct_drift(Run(session, Record(session, self.of.name), folder, declared))
        except EncampError as error:
            left = [error.message]
        for each in left:
            if each not in self._unhealed:
                self.console.warn(clean(f"not healed: {each}"))
        self._unhealed = left

    def _finish(self, session: Session, folder: Folder, declared: list[Resource]) -> None:
        record = Record(session, self.of.name)
        run, mark = Run(session, record, folder, declared, self.prune), record.notes.get("pruning", "")
        run.left_over.planned = self._planned
        is_running = any(record.entries.get(each.key, Entry()).outcome == SUBMITTED for each in run.jobs)
        if record.notes.get("commit") != folder.commit or not (mark or is_running):
            self._open = None
            return
        found = health.current(session, run.jobs, record.entries)
        waited = health.unhealthy(found)
        removed: list[Key] = []
        if mark and not waited:
            run.find_left_over()
            # `finish` says why a planned removal does not happen
            removed = [*run.to_remove, *(key for key in run.left_over.kept if key in self._planned)]
        elif mark:
            self._warn_once(
                f"nothing is removed until all jobs are healthy; the {waited[0]} is {found[waited[0]]}"
            )
        run.finish(found, mark, removed)
        # a batch job is healthy while it runs
        if not waited and not any(each.digest and found[each.key] == JobHealth.HEALTHY for each in run.jobs):
            self._open = None

    def _warn_once(self, text: str) -> None:
        if text != self._warning:
            self.console.warn(clean(text))
        self._warning = text

    def _report(self, error: str) -> None:
        """Log a new error, and keep the present one in the record, where the servers find it. "" clears it."""
        if error and error != self._error:
            self.console.error(error)
        self._error = error
        if error == self._recorded:
            return
        # the servers may be what has failed
        with suppress(EncampError), connect.session(self.settings, self.console, is_typed=False) as session:
            record = Record(session, self.of.name)
            with record.locked():
                record.notes["error"] = error[:_ERROR_MAX].encode(errors="replace").decode()
                record.save()
            self._recorded = error
