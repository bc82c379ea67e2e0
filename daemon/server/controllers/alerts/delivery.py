"""The controller that delivers queued messages, and calls heartbeat URLs.

Theory: each notifier has its own tasks, so a receiver that hangs does not delay the others. A message leaves the queue
only after its delivery or rejection. A leader writes a failure to the log when it begins, and not for each retry.
"""

import asyncio
import json
import logging
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError, InvalidInput
from daemon.model.monitoring.alert import (
    UPTIME_NS,
    Alert,
    Message,
    Reported,
    StoredNotifier,
    check_secrets,
)
from daemon.model.monitoring.fault import CLUSTER
from daemon.model.scopes import DEFAULT
from daemon.notify.outcome import Fate, Outcome
from daemon.server.context import ServerContext
from daemon.server.controllers.alerts.controller import AlertController
from daemon.server.controllers.alerts.messages import payload
from daemon.server.controllers.alerts.sender import Send
from daemon.server.controllers.base import Controller
from daemon.server.controllers.subscriptions import Subscription, on_keys
from daemon.server.variables.encrypter import Encrypter
from daemon.state.commands import NotifierAttempt

log = logging.getLogger("encamp.alerts")

HEARTBEAT_S = 60.0
RETRY_S, RETRY_MAX_S = 5.0, 120.0
_PROCESSES_MAX = 8
#: a leader that was suspended writes again within this time, or learns that it has been replaced.
_CONFIRM_S = 15.0
#: heartbeats stop when a message has been failing for this long.
_STUCK_NS = 600 * NS_PER_S


def _belongs_to_message(record: Reported, row: StoredNotifier, message: Message) -> bool:
    """Whether a reported alert was queued with this message, or may have been in an earlier one that was dropped."""
    if record.time_ns == message.reported_ns:
        return True
    may_be_lost = row.dropped > 0 and record.time_ns < message.reported_ns
    # `reported_ns` is 0 if an older server has queued the message; then any record may belong to it
    if message.reported_ns and not may_be_lost:
        return False
    # repeating a condition is harmless, but an old event would reopen an incident that somebody has closed
    return record.alert.status != "event" or record.alert.event_ns > row.delivered_ns


class Deliveries(Controller):
    """Runs the tasks of each notifier: one for its queue, and one for its heartbeats."""

    work = "notifications"

    def __init__(
        self, context: ServerContext, encrypter: Encrypter, send: Send, ui_url: Callable[[], str]
    ) -> None:
        super().__init__(context)
        self._encrypter = encrypter
        self._send = send
        self._ui_url = ui_url
        self._slots = asyncio.Semaphore(_PROCESSES_MAX)
        self._changed = Signal()
        #: by name and modify index: a notifier that is applied again retries at once.
        self._scopes: dict[tuple[str, int], Scope] = {}

    def subscriptions(self) -> list[Subscription]:
        return [on_keys(self._context.state.table("notifiers"), self._observe_notifiers)]

    def _observe_notifiers(self, names: Sequence[str]) -> None:
        """Wake for notifiers and their queues."""
        if names:
            self.wake()

    async def run(self) -> None:
        """Reconcile until cancelled, and then end the tasks of the notifiers."""
        try:
            await super().run()
        finally:
            for scope in list(self._scopes.values()):
                await scope.close()

    async def reconcile(self) -> None:
        """Start and end the tasks of the notifiers."""
        wanted = {(each.name, each.modify_index) for each in self._context.state.table("notifiers").values()}
        if self._context.state.volumes.writer.is_rehearsal:
            wanted.clear()
        for key in sorted(self._scopes.keys() - wanted):
            await self._scopes.pop(key).close()
        for name, index in sorted(wanted - self._scopes.keys()):
            scope = self._scopes[name, index] = Scope(f"notifier {name}")
            scope.keep("notifications", partial(self._empty_queue, name))
            scope.keep("notifier heartbeats", partial(self._keep_beating, name))
        self._changed.notify()

    async def _empty_queue(self, name: str) -> None:
        while row := self._context.state.table("notifiers").get(name):
            if row.queue:
                await self._deliver_queued(name, row.queue[0])
            else:
                await self._changed.wait_past(self._changed.value)

    async def _deliver_queued(self, name: str, message: Message) -> None:
        """Try to deliver a message, with exponential backoff, until it has left the queue."""
        retry_s = RETRY_S
        # the alerts that a paging service has got so far. They are not stored, because such a service ignores repeats
        paged: dict[str, Outcome] = {}
        recorded_summary = ""
        while True:
            row = self._context.state.table("notifiers").get(name)
            if row is None or not row.queue or row.queue[0] != message:
                return
            unlisted = self._unlisted(row, message)
            related = self._related(row, (*message.alerts, *unlisted))
            outcome = await self._attempt(
                row,
                message,
                unlisted=self._as_json(row, message, unlisted),
                related=self._as_json(row, message, related),
                paged=paged,
            )
            if outcome.fate is Fate.PARTIAL:
                # a partial delivery is stored as a success followed by a failure
                await self._record(name, message.id, Outcome())
            if outcome.is_final:
                await self._record(name, message.id, outcome)
                return
            has_progressed = len(outcome.paged) > len(paged)
            if has_progressed:
                paged = outcome.paged
                retry_s = RETRY_S
                if outcome.is_out_of_time and not outcome.retry_after_s:
                    continue
            if outcome.summary != recorded_summary:
                await self._record(name, message.id, outcome)
                recorded_summary = outcome.summary
            await asyncio.sleep(max(retry_s, outcome.retry_after_s))
            retry_s = min(RETRY_MAX_S, 2 * retry_s)

    def _unlisted(self, row: StoredNotifier, message: Message) -> list[Alert]:
        """For a paging service: the alerts for which this message has no room, and those of lost messages."""
        lists_all_alerts = len(message.alerts) == sum(message.counts.values())
        if lists_all_alerts and not row.dropped:
            return []
        listed = {each.id for each in message.alerts}
        due = (record.alert for record in self._records(row) if _belongs_to_message(record, row, message))
        return [alert for alert in due if alert.id not in listed]

    def _related(self, row: StoredNotifier, changed: Sequence[Alert]) -> list[Alert]:
        """For a paging service: the other open alerts of the incidents to which these alerts belong."""
        changed_ids = {alert.id for alert in changed}
        incident_ids = {alert.cause or alert.id for alert in changed}
        others = (record.alert for record in self._records(row) if record.alert.id not in changed_ids)
        return [
            alert
            for alert in others
            if alert.status == "firing" and (alert.cause or alert.id) in incident_ids
        ]

    def _records(self, row: StoredNotifier) -> list[Reported]:
        records = self._context.state.table("reported").values()
        return [record for record in records if record.notifier == row.name]

    def _as_json(self, row: StoredNotifier, message: Message, alerts: list[Alert]) -> list[dict[str, Any]]:
        return self._payload(row, replace(message, alerts=tuple(alerts)))["alerts"] if alerts else []

    async def _keep_beating(self, name: str) -> None:
        """Call a notifier's heartbeat URL at intervals, but only while alerts can arrive."""
        clock = self._context.clock
        began_ns = clock.now_ns()
        has_warned = False
        recorded_summary = ""
        while row := self._context.state.table("notifiers").get(name):
            next_s = clock.mono_s() + HEARTBEAT_S
            if self._obstacle(began_ns):
                # the leader may only have been suspended, so check again before warning
                await asyncio.sleep(_CONFIRM_S)
            if obstacle := self._obstacle(began_ns):
                if not has_warned:
                    has_warned = await self._warn_directly(row, obstacle)
            elif not self._is_stuck(row):
                has_warned = False
                outcome = await self.beat(row)
                # the stored error may be that of an earlier leader
                has_recovered = outcome.fate is Fate.DELIVERED and bool(row.heartbeat_error)
                if has_recovered or outcome.summary != recorded_summary:
                    await self._record(name, message_id="", outcome=outcome)
                    recorded_summary = outcome.summary
            await asyncio.sleep(next_s - clock.mono_s())

    def _is_stuck(self, row: StoredNotifier) -> bool:
        """Whether the oldest message of a notifier has been failing for too long."""
        if not row.error or not row.queue:
            return False
        return self._context.clock.wall_ns() > row.queue[0].time_ns + _STUCK_NS

    def _obstacle(self, began_ns: int) -> str:
        """Why no message gets into the queues, or ""."""
        for fault in self._context.faults.current():
            if (fault.work, fault.subject) == (AlertController.work, CLUSTER):
                return f"the leader keeps failing with {fault.error}"
        uptime = self._context.state.table("uptime").get("")
        if (
            uptime is not None
            and self._context.clock.now_ns() > max(began_ns, uptime.alive_ns) + 2 * UPTIME_NS
        ):
            return "the leader cannot write to its log; its disk may be full"
        return ""

    async def _warn_directly(self, row: StoredNotifier, obstacle: str) -> bool:
        """Tell the receiver directly that no alerts can be queued. Returns False if that must be tried again."""
        day_ns = self._context.clock.wall_ns()
        alert = Alert(
            id="cluster/alerts",
            summary=f"no alerts can be sent: {obstacle}",
            status="event",
            critical=True,
            event_ns=day_ns,
            details=("See `encamp cluster status` and `encamp alerts`.",),
        )
        message = Message(id=self._context.ids.new(), time_ns=day_ns, alerts=(alert,), counts={"event": 1})
        return not row.spec.wants(alert) or (await self.deliver(row, message)).is_final

    async def _record(self, name: str, message_id: str, outcome: Outcome) -> None:
        """Store the result of a delivery or, without `message_id`, of a heartbeat.

        It retries until the leadership ends: otherwise, a log that refuses writes would repeat a message for ever.
        """
        state = self._context.state
        row = state.table("notifiers").get(name)
        error = outcome.problem
        if row is None or row.spec.url_from:
            # whoever may write that variable must not read the responses of any URL that the server can reach
            error = outcome.summary
        if error:
            log.warning("notifier %s is failing: %s", name, error)
        is_rejected = outcome.fate is Fate.REJECTED
        while True:
            now_ns = self._context.clock.now_ns()
            attempt = NotifierAttempt(
                time_ns=now_ns, name=name, message_id=message_id, error=error, is_rejected=is_rejected
            )
            try:
                await self._context.propose(attempt)
                return
            except EncampError as refusal:
                log.debug("cannot record an attempt of notifier %s: %s", name, refusal)
                await asyncio.sleep(RETRY_S)

    async def deliver(self, row: StoredNotifier, message: Message) -> Outcome:
        """Send one message directly, without queueing it."""
        self._context.state.volumes.writer.require_real("notifies nobody")
        return await self._attempt(row, message)

    async def _attempt(self, row: StoredNotifier, message: Message, **more: object) -> Outcome:
        try:
            secrets = self.secrets(row)
        except EncampError as error:
            return Outcome(Fate.RETRIED, error.message)
        body = self._payload(row, message)
        return await self.send(url=secrets["url"], secret=secrets.get("secret", ""), payload=body, **more)

    def _payload(self, row: StoredNotifier, message: Message) -> dict[str, Any]:
        return payload(message, row, self._context.region, self._ui_url())

    async def beat(self, row: StoredNotifier) -> Outcome:
        """Call the heartbeat URL, if there is one. This also notices a missing variable before a message needs it."""
        try:
            self._context.state.volumes.writer.require_real("notifies nobody")
            url = self.secrets(row).get("heartbeat_url")
        except EncampError as error:
            return Outcome(Fate.RETRIED, error.message)
        if not url:
            return Outcome()
        outcome = await self.send(url=url)
        if outcome.fate is Fate.DELIVERED:
            return outcome
        return Outcome(outcome.fate, f"heartbeat_url: {outcome.reason}", outcome.quote)

    async def send(self, **order: object) -> Outcome:
        """Run a helper process."""
        async with self._slots:
            return await self._send(order)

    def secrets(self, row: StoredNotifier) -> dict[str, str]:
        """The notifier's URLs and signing secret, decrypted. Raises: InvalidInput, Unavailable."""
        if row.secret is None:
            return self.variable(row.spec.url_from)
        return dict(json.loads(self._encrypter.open_secret("notifiers", row.name, row.secret)))

    def variable(self, path: str) -> dict[str, str]:
        """The secrets that `url_from` names. Raises: InvalidInput, Unavailable."""
        if (sealed := self._context.state.variables.get(DEFAULT, path.strip("/"))) is None:
            # not quoted: it may be a URL by mistake
            raise InvalidInput(
                "the variable that url_from names does not exist; create it in the default namespace with "
                "`encamp var put PATH url=...`"
            )
        items = {name: value.strip() for name, value in self._encrypter.open(sealed).items.items()}
        try:
            check_secrets(items, of_variable=True)
        except InvalidInput as error:
            raise InvalidInput(f"the variable {path!r}: {error.message}") from None
        return items
