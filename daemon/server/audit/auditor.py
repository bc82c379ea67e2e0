"""Auditor: decides which requests are recorded, and what happens when the file cannot be written.

Theory: the dispatcher reports a request only on the server that answers or refuses it, so forwarding adds no line. Two
cases pass several dispatchers that way, and count only once: a request that a server has wrapped in one of its own, and
a request on its way to a node. Anybody can cause failures without end, so only some of them get a line of their own.
"""

import asyncio
import logging
from collections import Counter, deque
from typing import Any

from daemon.api.access import Capable, Role, Servers
from daemon.api.gossip import GOSSIP_KEYRING
from daemon.api.joining import JOIN_REDEEM
from daemon.api.uploads import UPLOAD_WRITE
from daemon.config.settings import AuditSettings
from daemon.model.errors import Conflict, InvalidInput, NotFound, NotLeader, PermissionDenied, Unavailable
from daemon.model.server import ServerRecord
from daemon.rpc.dispatch import Call
from daemon.server.audit import entries
from daemon.server.audit.files import AuditFile
from daemon.server.context import ServerContext

log = logging.getLogger("encamp.audit")

#: failures that get a line within WINDOW_S: of one caller, and of all. The rest is counted in one line.
WINDOW_S = 60.0
OF_ONE_MAX = 60
OF_ALL_MAX = 600
_CALLERS_MAX = 100
#: lines that wait in memory while the file cannot be written.
WAITING_MAX = 10_000
RETRY_S = 1.0
_WITHOUT_EFFECT = (PermissionDenied, InvalidInput, NotFound, Conflict)


class Auditor:
    """Owned by the server, if its audit log is enabled."""

    def __init__(self, context: ServerContext, settings: AuditSettings, me: ServerRecord) -> None:
        """Raises: Unavailable, when delivery is enforced and the file cannot be written."""
        self._context = context
        self._settings = settings
        self._node_meta = {"name": me.name or me.id[:8], "ip": me.rpc_address, "region": context.region}
        self._file = AuditFile(settings)
        #: the ids of the calls whose change has begun.
        self._begun: set[int] = set()
        self._waiting: deque[bytes] = deque()
        self._fault = ""
        self._lost = 0
        self._written: Counter[str] = Counter()
        self._skipped: Counter[str] = Counter()
        self._window: asyncio.TimerHandle | None = None
        self._retry: asyncio.TimerHandle | None = None
        self._flush(check=True)
        if self._fault and settings.delivery_guarantee == "enforced":
            self.close()
            raise Unavailable(
                f"the audit log {settings.path} cannot be written: {self._fault}; check the path of audit's sink"
            )

    def begin(self, request: Any, call: Call) -> None:
        """An authorized request is about to be handled. Raises: Unavailable, if it could not be recorded."""
        if not _is_change(request, call):
            return
        is_stream = call.operation.is_stream
        if self._settings.delivery_guarantee == "enforced":
            self._flush(check=True)
            if is_stream and not self._fault:
                self._record(request, call, None)
            if self._fault:
                raise Unavailable(
                    f"{call.operation.name} was not carried out: server {self._node_meta['name']} cannot write its "
                    f"audit log ({self._fault}); changes are accepted again as soon as it can",
                    audit=True,
                )
        elif is_stream:
            self._record(request, call, None)
        self._begun.add(id(call))

    def end(self, request: Any, call: Call, error: BaseException | None, answer: bytes = b"") -> None:
        """This server has answered or refused a request. `request`: None if it was refused before it was decoded."""
        has_begun = id(call) in self._begun
        if error is None and not has_begun:
            return
        self._begun.discard(id(call))
        operation = call.operation
        if isinstance(error, PermissionDenied):
            is_wrapper = isinstance(operation.needs, Servers) and call.caller.role in (
                Role.SERVER,
                Role.LOCAL,
            )
            if is_wrapper or _is_passed_on(call):
                return
        elif (
            not _is_change(request, call)
            or isinstance(error, NotLeader)
            or (operation.is_stream and has_begun)
        ):
            # after NotLeader, the next leader gets the request
            return
        elif isinstance(error, Unavailable) and error.details.get("audit"):
            return
        is_public = getattr(operation.needs, "capability", "") == "status:read"
        is_limited = error is not None and (not has_begun or is_public or isinstance(error, _WITHOUT_EFFECT))
        self._record(request, call, entries.response_of(call, error, answer), is_limited=is_limited)

    def _record(
        self, request: Any, call: Call, response: dict[str, Any] | None, *, is_limited: bool = False
    ) -> None:
        state, stage = self._context.state, entries.RECEIVED if response is None else entries.COMPLETE
        asked = entries.request_of(state, call, request)
        if entries.is_filtered(self._settings.filters, stage, asked) or (
            is_limited and not self._admit(call)
        ):
            return
        asked |= {"id": self._context.ids.new(), "node_meta": self._node_meta}
        payload = {"stage": stage, "auth": entries.auth_of(state, call, request), "request": asked}
        self._write(payload if response is None else payload | {"response": response})

    # ---- floods ----

    def _admit(self, call: Call) -> bool:
        """Whether a failure gets a line."""
        caller = call.caller
        who = (
            call.bearer.id if call.bearer else ""
        ) or f"{caller.key[:8] or caller.role.value} at {caller.address[:64]}"
        self._window = self._window or asyncio.get_running_loop().call_later(WINDOW_S, self._summarize)
        if self._written[who] < OF_ONE_MAX and self._written.total() < OF_ALL_MAX:
            self._written[who] += 1
            return True
        self._skipped[who if who in self._skipped or len(self._skipped) < _CALLERS_MAX else "others"] += 1
        return False

    def _summarize(self) -> None:
        skipped, self._skipped, self._window = self._skipped, Counter(), None
        self._written.clear()
        if skipped:
            self._write(self._omitted(skipped))

    def _omitted(self, counts: Counter[str]) -> dict[str, Any]:
        return {"stage": "Omitted", "request": {"node_meta": self._node_meta}, "omitted": counts}

    # ---- the file ----

    def _write(self, payload: dict[str, Any]) -> None:
        if len(self._waiting) < WAITING_MAX:
            self._waiting.append(
                entries.line(payload, self._context.ids.new(), self._context.clock.wall_ns())
            )
        else:
            self._lost += 1
        self._flush()

    def _flush(self, *, check: bool = False) -> None:
        now_ns = self._context.clock.wall_ns()
        try:
            while self._waiting:
                self._file.append(self._waiting[0], now_ns)
                self._waiting.popleft()
            if check or self._fault:
                self._file.check(now_ns)
        except OSError as error:
            if not self._fault:
                log.error("the audit log %s cannot be written: %s", self._file.path, error.strerror)
            self._fault = error.strerror or "unknown error"
            self._retry = self._retry or asyncio.get_running_loop().call_later(RETRY_S, self._try_again)
            return
        if self._fault:
            log.info("the audit log %s is written again", self._file.path)
        lost, self._fault, self._lost = self._lost, "", 0
        if lost:
            self._write(self._omitted(Counter({"while the file could not be written": lost})))

    def _try_again(self) -> None:
        self._retry = None
        self._flush()

    def close(self) -> None:
        """Write what is left, if possible."""
        if self._window is not None:
            self._window.cancel()
            self._summarize()
        self._flush()
        if self._retry is not None:
            self._retry.cancel()
        if self._waiting:
            log.error("%d lines of the audit log are lost", len(self._waiting) + self._lost)
        self._file.close()


def _is_change(request: Any, call: Call) -> bool:
    """What only nodes and servers can call is their routine traffic."""
    operation = call.operation
    if operation is JOIN_REDEEM:
        return True
    if operation is UPLOAD_WRITE:
        # an upload has thousands of pieces, and takes effect only with its manifest
        return False
    if not operation.is_write or not isinstance(operation.needs, Capable) or _is_passed_on(call):
        return False
    return operation is not GOSSIP_KEYRING or request is None or request.step != "list"


def _is_passed_on(call: Call) -> bool:
    """Another server has recorded the request, and reaches the node through this one."""
    return call.operation.served_by == "node" and call.caller.is_forwarded
