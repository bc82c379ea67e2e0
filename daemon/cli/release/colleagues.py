"""Keeps `encamp deploy` from undoing a colleague's release: it compares commits, and waits for its turn."""

import time
from pathlib import Path

from daemon.api.releases import JOB_RELEASES, VersionStatus
from daemon.cli import git
from daemon.cli.connection.session import Session
from daemon.cli.terminal.confirm import confirm
from daemon.cli.terminal.text import clean, span
from daemon.model.errors import Conflict, DeadlineExceeded, NotFound, PermissionDenied
from daemon.model.job import Job
from daemon.model.releases.history import VersionRecord

_POLL_S = 5


def is_overtaken(refusal: Conflict) -> bool:
    return refusal.details.get("reason") == "overtaken"


def _described(record: VersionRecord) -> str:
    commit = f', commit {record.commit[:12]} "{record.subject}"' if record.subject else ""
    return clean(f"release {record.release} by {record.who or 'the servers'}{commit}")


class Colleagues:
    """For all attempts of one command."""

    def __init__(self, *, yes: bool, supersedes: bool, limit_s: float) -> None:
        self._yes = yes
        self._supersedes = supersedes
        self._limit_s = limit_s
        self._until_s = time.monotonic() + limit_s
        #: the commits that the user has agreed to undo.
        self._given_up: set[str] = set()
        #: as in `ReleaseWish`.
        self.seen_version: int | None = None

    def look(self, session: Session, job: Job, folder: Path, tip: str) -> None:
        """Note what runs, and ask if the history of `tip` lacks its commit. Raises: InvalidInput, click.Abort."""
        try:
            running = session.call(JOB_RELEASES, id=job.id, namespace=job.namespace).versions[0].record
        except NotFound:
            self.seen_version = None if self._supersedes else -1
            return
        except PermissionDenied:
            return  # a token may have register-job alone
        self.seen_version = None if self._supersedes else running.version
        commit = running.commit.removesuffix(git.DIRTY)
        if (
            self._yes
            or commit in self._given_up
            or not git.lacks_commit(folder, commit, tip.removesuffix(git.DIRTY), running.commit_time_s)
        ):
            return
        danger = f"{_described(running)} runs, and your release lacks that commit, so this would undo it"
        session.console.warn(danger)
        confirm(refusal="nothing was released; merge that commit first, or add -yes to undo it")
        self._given_up.add(commit)

    def wait(self, session: Session, job: Job) -> bool:
        """Wait until no release is under way. Returns whether no version was made since `look`.

        Raises: DeadlineExceeded.
        """
        answers = session.watch(JOB_RELEASES, _POLL_S, id=job.id, namespace=job.namespace, allow_stale=False)
        said = None
        while True:
            newest = next(answers).versions[0]
            if newest.status is not VersionStatus.DEPLOYING:
                return newest.record.version == self.seen_version
            if newest.record != said:
                said = newest.record
                session.console.progress([f"==> Waiting for {_described(said)}; -now would supersede it"])
            if time.monotonic() > self._until_s:
                raise DeadlineExceeded(
                    f"nothing was released: {_described(said)} is still under way after {span(self._limit_s)}; "
                    "add -now to supersede it"
                )
