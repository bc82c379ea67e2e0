"""Opens a stream to a port of an available instance.

Theory: the instances are looked up for each connection, and tried in turn. What a deployment, a restart or the loss of
a server can cause is tried again until a deadline, so that a connection that arrives during a gap only waits.
"""

import shlex
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from daemon.api.task_access import ALLOC_FORWARD, ForwardAccepted
from daemon.cli.access.destination import Destination
from daemon.cli.access.sessions import Sessions
from daemon.cli.connection.session import Session, StreamPort
from daemon.model.base import decode
from daemon.model.errors import (
    DeadlineExceeded,
    EncampError,
    InvalidInput,
    NotFound,
    PeerFault,
    PermissionDenied,
    Unavailable,
)

GAP_S = 30.0
#: a port that refuses may belong to a program that has just died, which its node has yet to notice.
_REFUSED_S = 1.0
_PAUSE_S = 0.3
_ACCEPT_S = 8.0
_TRIED_MAX = 5


class _Hopeless(Exception):
    """The argument is an error that waiting does not cure."""


class Dialer:
    """For one destination; any thread may use it."""

    def __init__(
        self, sessions: Sessions, destination: Destination, task: str, stop: threading.Event
    ) -> None:
        self._sessions = sessions
        self._destination = destination
        self._task = task
        self._stop = stop
        #: it is tried first, so that a user's connections see the same instance.
        self._last_alloc_id = ""

    @contextmanager
    def open(self, port: str, *, is_probe: bool = False) -> Iterator[tuple[StreamPort, ForwardAccepted]]:
        """Raises: EncampError."""
        began_s = time.monotonic()
        refused_since_s = None
        while True:
            try:
                with ExitStack() as attempt:
                    session = attempt.enter_context(self._sessions.borrow())
                    opened = self._to_any(session, port, is_probe, attempt)
                    held = attempt.pop_all()
                break
            except _Hopeless as hopeless:
                raise hopeless.args[0] from None
            except EncampError as error:
                now_s = time.monotonic()
                refused_since_s = (refused_since_s or now_s) if error.details.get("is_refused") else None
                is_refused = refused_since_s is not None and now_s - refused_since_s > _REFUSED_S
                if _is_lasting(error) or is_refused or now_s - began_s > GAP_S or self._stop.wait(_PAUSE_S):
                    raise
        with held:
            yield opened

    def _to_any(
        self, session: Session, port: str, is_probe: bool, attempt: ExitStack
    ) -> tuple[StreamPort, ForwardAccepted]:
        try:
            running = self._destination.instances(session)
        except NotFound as error:
            raise _Hopeless(error) from None
        alloc_ids = [instance.alloc_id for instance in running if instance.is_available or is_probe]
        if not alloc_ids:
            advice = f"`encamp job why {shlex.quote(self._destination.job_id)}` says why"
            if running:
                advice += f", and the target {running[0].alloc_id[:8]} reaches one all the same"
            raise Unavailable(f"{self._destination} has no available instance; {advice}")
        errors = []
        for alloc_id in sorted(alloc_ids, key=self._last_alloc_id.__ne__)[:_TRIED_MAX]:
            try:
                with ExitStack() as trial:
                    fields = {"port": port, "task": self._task, "is_probe": is_probe}
                    namespace = self._destination.namespace
                    stream = trial.enter_context(
                        session.stream(ALLOC_FORWARD, id=alloc_id, namespace=namespace, **fields)
                    )
                    accepted = _accepted(stream)
                    attempt.push(trial.pop_all())
            except EncampError as error:
                errors.append(error)
            else:
                self._last_alloc_id = alloc_id
                return stream, accepted
        raise min(errors, key=lambda error: (_is_lasting(error), bool(error.details.get("is_refused"))))


def _accepted(stream: StreamPort) -> ForwardAccepted:
    try:
        frame = stream.recv(_ACCEPT_S)
    except TimeoutError:
        raise DeadlineExceeded(f"the node has not responded within {_ACCEPT_S:g} s") from None
    if frame is None:
        raise PeerFault("the node has ended the connection without a response")
    return decode(frame, ForwardAccepted)


def _is_lasting(error: EncampError) -> bool:
    return isinstance(error, InvalidInput | PermissionDenied) or error.details.get("reason") == "no_task"
