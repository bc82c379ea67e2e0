"""`encamp var lock`: runs a command while it holds the lock on a variable."""

import os
import shlex
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from uuid import uuid4

import click

from daemon.api.variables import (
    VARIABLE_ACQUIRE,
    VARIABLE_LIST,
    VARIABLE_PUT,
    VARIABLE_RELEASE,
    VARIABLE_RENEW,
)
from daemon.cli import variable_file
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import duration_option
from daemon.cli.framework import command, option
from daemon.cli.lock_guard import FORWARDED, Guard, Outcome, now_s
from daemon.cli.lookup import complete
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, DeadlineExceeded, EncampError, NotFound, Unavailable
from daemon.model.security.variable import DELAY_NS, TTL_NS, VariableLock
from plugins.signals import signal_text

_POLL_S = 0.1
_RETRY_S = 1.0
#: renewals within each ttl.
_PARTS = 3
#: `si_code` of a signal that the terminal has sent to the whole process group (sigaction(2)).
_SI_KERNEL = 0x80
_WAIT_S = 60.0


@command(
    "lock",
    example="encamp var lock locks/backup ./backup.sh\nencamp var lock -ttl 1m locks/backup 'pg_dump shop > shop.sql'",
    context_settings={"allow_interspersed_args": False},
)
@click.argument("path", shell_complete=complete.variables)
@click.argument("words", nargs=-1, required=True, metavar="[@FILE] COMMAND...")
@duration_option(
    "-ttl", "How long the lock lasts without a renewal. Default: 15s.", default_s=TTL_NS / NS_PER_S
)
@duration_option(
    "-delay",
    "How long others must wait for the lock after it has expired. Default: 15s.",
    default_s=DELAY_NS / NS_PER_S,
)
@option(
    "-max-retry",
    "retries",
    type=click.IntRange(0),
    default=5,
    help="Failed renewals in a row to tolerate. Default: 5.",
)
@option("-shell/-no-shell", "shell", default=True, help="Run the command with $SHELL. Default: yes.")
@with_session
def lock(
    session: Session,
    path: str,
    words: tuple[str, ...],
    ttl_s: float,
    delay_s: float,
    retries: int,
    shell: bool,
) -> int:
    """Wait for the lock on a variable, run a command, and release the lock.

    Only one command at a time holds the lock. All processes of the command end before the lock is released. They are
    stopped if the lock is lost, or if this program is killed. Exits 1 when the command fails.
    """
    items: dict[str, str] = {}
    if words[0].startswith("@") and len(words) > 1:
        items, words = variable_file.read_variable(words[0][1:]).items, words[1:]
    held = VariableLock(id=str(uuid4()), ttl_ns=int(ttl_s * NS_PER_S), lock_delay_ns=int(delay_s * NS_PER_S))
    lease = _Lease(session, path, held, retries)
    lease.acquire()
    try:
        if items:
            session.call(VARIABLE_PUT, path=path, items=items, lock_id=held.id)
        outcome = _run(lease, _line(words, shell))
    finally:
        lease.release()
    if outcome.had_leftovers:
        session.console.note(
            "The command has left processes behind; they were stopped before the lock was released"
        )
    if outcome.problem or outcome.code:
        session.console.error(outcome.problem or f"the command has failed: {_how(outcome.code)}")
        return 1
    return 0


def _line(words: tuple[str, ...], shell: bool) -> list[str]:
    """The command as a list. The user's own shell reads what the user typed."""
    if not shell:
        return list(words)
    return [os.environ.get("SHELL") or "/bin/sh", "-c", words[0] if len(words) == 1 else shlex.join(words)]


class _Lease:
    """One lock, from waiting for it until its release."""

    def __init__(self, session: Session, path: str, lock: VariableLock, retries: int) -> None:
        self._session = session
        self._path = path
        self._lock = lock
        self._retries = retries
        self._ttl_s = lock.ttl_ns / NS_PER_S
        self._failures = 0
        self._due_s = 0.0
        #: until when the lock is surely held.
        self.deadline_s = 0.0
        #: false: it is lost, or must stay until it expires.
        self.may_release = True

    def acquire(self) -> None:
        """Wait for the lock, also while the servers have no leader or do not answer."""
        is_locked = is_unsure = False
        while True:
            try:
                if self._try(is_unsure=is_unsure):
                    return
                if not is_locked:
                    self._session.console.note(f'The variable "{self._path}" is locked; waiting for it')
                is_locked = True
                self._wait_free()
            except (Unavailable, DeadlineExceeded) as error:
                if isinstance(error, Unavailable) and error.details.get("retry_after_s") is None:
                    raise
                if not is_unsure:
                    self._session.console.note(f"Still waiting for the lock: {error.message}")
                is_unsure = True
                time.sleep(_RETRY_S)

    def _try(self, *, is_unsure: bool) -> bool:
        """Whether the lock is held now. `is_unsure`: an earlier request without an answer may have acquired it."""
        asked_s = now_s()
        try:
            self._session.call(VARIABLE_ACQUIRE, path=self._path, lock=self._lock)
        except Conflict:
            if not is_unsure:
                return False
            try:
                self._session.call(VARIABLE_RENEW, path=self._path, lock_id=self._lock.id)
            except Conflict, NotFound:
                return False
        self._confirmed(asked_s)
        return True

    def _wait_free(self) -> None:
        """Return when the lock may be free."""
        path = self._path.strip("/")
        for answer in self._session.watch(VARIABLE_LIST, _WAIT_S, patience_s=0, prefix=path):
            found = next((each for each in answer.variables if each.path == path), None)
            if found is None or found.lock is None:
                return

    def _confirmed(self, asked_s: float) -> None:
        self.deadline_s, self._due_s = asked_s + self._ttl_s, asked_s + self._ttl_s / _PARTS
        self._failures = 0

    def renew_if_due(self) -> bool:
        """Whether the deadline has moved. Raises: EncampError, when the lock is lost."""
        asked_s = now_s()
        if asked_s < self._due_s:
            return False
        try:
            timeout_s = self._ttl_s / _PARTS
            self._session.call(VARIABLE_RENEW, path=self._path, lock_id=self._lock.id, timeout_s=timeout_s)
        except EncampError as error:
            self._failures, self._due_s = self._failures + 1, now_s() + _RETRY_S
            may_pass = isinstance(error, Unavailable | DeadlineExceeded) and self._failures <= self._retries
            if may_pass and now_s() < self.deadline_s:
                return False
            self.may_release = False
            raise type(error)(f"the lock is lost, and the command was stopped: {error.message}") from None
        self._confirmed(asked_s)
        return True

    def release(self) -> None:
        """Release the lock. A failure is only a warning, so that it hides neither the command's result nor an error."""
        try:
            if self.may_release:
                self._session.call(VARIABLE_RELEASE, path=self._path, lock_id=self._lock.id)
        except NotFound:
            return
        except EncampError as error:
            self._session.console.warn(
                f"the lock was not released, and will expire after its ttl: {error.message}"
            )


def _run(lease: _Lease, line: list[str]) -> Outcome:
    """Run the command, renew the lock meanwhile, and pass signals on."""
    with _blocked(*FORWARDED, signal.SIGCHLD) as signals:
        lease.renew_if_due()
        guard = Guard(line, lease.deadline_s)
        try:
            while guard.is_running:
                if lease.renew_if_due():
                    guard.send(lease.deadline_s)
                got = signal.sigtimedwait(signals, _POLL_S)
                if got is None or got.si_signo == signal.SIGCHLD:
                    continue
                # signals of the keyboard have reached the command already
                if got.si_code != _SI_KERNEL or got.si_signo == signal.SIGHUP:
                    guard.send(lease.deadline_s, got.si_signo)
        finally:
            outcome = guard.close()
            if outcome is None:
                lease.may_release = False
                raise Conflict(
                    "processes of the command could not be stopped; end them before the lock expires"
                )
    return outcome


def _how(code: int) -> str:
    return f"exit code {code}" if code > 0 else signal_text(-code)


@contextmanager
def _blocked(*signals: int) -> Iterator[tuple[int, ...]]:
    """Within this block, these signals wait for `sigtimedwait`, which also says who has sent them."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, signals)
    try:
        yield signals
    finally:
        # a signal that came while the command was ending must not prevent the release
        while signal.sigtimedwait(signals, 0) is not None:
            pass
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
