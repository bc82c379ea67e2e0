"""Endpoints of alerts, silences and notifiers."""

import asyncio
import json
from collections.abc import Iterable
from fnmatch import fnmatchcase
from typing import Any

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.monitoring.alert import (
    KINDS,
    REDACTED,
    SECRET_FIELDS,
    TEST_ID,
    Alert,
    Message,
    NotifierStatus,
    Silence,
    StoredNotifier,
    check_notifier,
    is_webhook,
)
from daemon.model.security.acl import as_kind
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.alerts.causes import as_listed
from daemon.server.controllers.alerts.cluster_conditions import lost_nodes
from daemon.server.endpoints.resource import ResourceEndpoints
from daemon.server.queries import check_namespace, listed, namespace_of, page
from daemon.state.commands import LostNodesDismiss, NotifierPut, SilencePut

_SILENCE_MAX_NS = 366 * 24 * 3600 * NS_PER_S
_OWN_SILENCES_MAX = 20


class AlertEndpoints(ResourceEndpoints):
    """No response contains a secret of a notifier."""

    resource = api.NOTIFIERS

    @handles(api.ALERT_LIST)
    async def alerts(self, request: api.Query, call: Call) -> api.AlertListResponse:
        """The conditions of the objects that the caller may read."""
        check_namespace(self._context.state, request, call)
        is_listed = listed(request, call)
        has = call.rights.has

        def may_see(alert: Alert) -> bool:
            if not alert.namespace:
                return has("node:read" if alert.kind == "node" else "operator:read")
            if alert.is_about_volume and not has("host-volume-read", alert.namespace):
                return False
            return is_listed(alert.namespace)

        current = {alert.id: alert for alert in await self._leader().alerts.current()}
        shown = {id_ for id_, alert in current.items() if may_see(alert) and id_.startswith(request.prefix)}

        def is_heard(cause: Alert) -> bool:
            return cause.id in shown and not cause.silenced_until_ns

        alerts = sorted(
            (as_listed(current[id_], current, is_heard) for id_ in shown), key=lambda alert: alert.order
        )
        taken, token = page(alerts, lambda alert: alert.order, request)
        taken = [alert.with_namespace_in_commands() for alert in taken]
        silences = (
            each
            for each in self._silences()
            if has("operator:read") or (each.namespace and is_listed(each.namespace))
        )
        return api.AlertListResponse(
            index=self._context.state.index,
            next_token=token,
            alerts=tuple(_readable(each, call) for each in taken),
            silences=tuple(silences),
        )

    def _silences(self) -> tuple[Silence, ...]:
        rows = sorted(self._context.state.table("silences").values(), key=lambda each: each.key)
        return tuple(each for each in rows if each.until_ns > self._context.clock.wall_ns())

    @handles(api.ALERT_DISMISS)
    async def dismiss(self, request: api.DismissRequest, call: Call) -> api.Empty:
        """End the alerts of lost nodes."""
        now_ns = self._context.clock.now_ns()
        wanted = request.node[:512]
        ids = sorted(
            row.id
            for row in lost_nodes(self._context.state, now_ns)
            if wanted == row.name
            or fnmatchcase(row.name, wanted)
            or (len(wanted) >= 8 and row.id.startswith(wanted))
        )
        if not ids:
            raise NotFound(f"no lost node has the name or id {wanted!r}; `encamp alerts` lists them")
        return await self._commit(LostNodesDismiss(time_ns=now_ns, node_ids=tuple(ids)))

    @handles(api.ALERT_SILENCE_OWN)
    async def silence_own(self, request: api.SilenceRequest, call: Call) -> api.Empty:
        """Like `silence`, within one namespace. Each has a limit, so that it cannot use up the cluster's silences."""
        row = self._silence_of(replace(request, in_namespace=True), call)
        others = [
            each for each in self._silences() if each.namespace == row.namespace and each.key != row.key
        ]
        if request.duration_ns and len(others) >= _OWN_SILENCES_MAX:
            raise Conflict(f"the namespace already has {_OWN_SILENCES_MAX} silences; end one first")
        return await self._put_silence(row)

    @handles(api.ALERT_SILENCE)
    async def silence(self, request: api.SilenceRequest, call: Call) -> api.Empty:
        """Begin, change or end a silence."""
        return await self._put_silence(self._silence_of(request, call))

    async def _put_silence(self, row: Silence) -> api.Empty:
        return await self._commit(SilencePut(time_ns=self._context.clock.now_ns(), silence=row))

    def _silence_of(self, request: api.SilenceRequest, call: Call) -> Silence:
        """The checked silence of a request. A duration of 0 ends an existing one. Raises: InvalidInput, NotFound."""
        context = self._context
        pattern = request.pattern.rstrip("/")
        if pattern.partition("/")[0] not in (*KINDS, "*"):
            raise InvalidInput(
                f"a pattern begins with {', '.join(KINDS)} or *, as in job/default/web; `encamp alerts` shows the ids"
            )
        if max(len(pattern), len(request.comment), len(request.job_id), len(request.node)) > 512:
            raise InvalidInput(
                "the pattern, the selectors and the comment may each have at most 512 characters"
            )
        if not 0 <= request.duration_ns <= _SILENCE_MAX_NS:
            raise InvalidInput("the duration of a silence must be between 0s and 366d")
        row = Silence(
            pattern=pattern,
            until_ns=context.clock.wall_ns() + request.duration_ns,
            comment=request.comment,
            author=context.who(call),
            namespace=namespace_of(request.namespace) if request.in_namespace or request.job_id else "",
            job_id=request.job_id,
            node=request.node,
        )
        if row.namespace and row.node:
            raise InvalidInput("the alerts of a node belong to no namespace or job; use two silences")
        if row.namespace and request.duration_ns and context.state.scopes.namespace(row.namespace) is None:
            raise NotFound(f"there is no namespace {row.namespace[:140]!r}")
        if not request.duration_ns and all(each.key != row.key for each in self._silences()):
            raise NotFound(f"no silence has the pattern {row.key!r}; `encamp alerts` lists them")
        return row

    def visible(self, request: Any, call: Call) -> Iterable[StoredNotifier]:
        """All notifiers."""
        return self._table.values()

    def shown(self, row: StoredNotifier) -> NotifierStatus:
        """With the state of its queue."""
        return as_kind(
            NotifierStatus,
            row.spec,
            queued=len(row.queue),
            dropped=row.dropped,
            delivered_ns=row.delivered_ns,
            problem=row.problem,
            create_index=row.create_index,
            modify_index=row.modify_index,
        )

    async def put(self, request: api.NotifierPutRequest, call: Call) -> api.Empty:
        """Check a notifier without sending anything, and store it."""
        context = self._context
        spec = request.notifier
        deliveries = self._leader().deliveries
        check_notifier(spec)
        for name in spec.namespaces:
            if context.state.scopes.namespace(name) is None:
                raise InvalidInput(
                    f"there is no namespace {name[:140]!r}; leave out `namespaces` to select all"
                )
        url = spec.url or deliveries.variable(spec.url_from)["url"]
        if not is_webhook(url):
            # without a message, `send` only checks the URL
            outcome = await deliveries.send(url=url)
            if outcome.problem:
                raise InvalidInput(f"notifier {spec.name!r}: {outcome.problem}")
        secret = None
        if spec.secrets:
            await self._tokens.need_key()
            secret = self._tokens.encrypter.seal_secret("notifiers", spec.name, json.dumps(spec.secrets))
        spec = replace(spec, **dict.fromkeys(spec.secrets, REDACTED))
        command = NotifierPut(time_ns=context.clock.now_ns(), spec=spec, secret=secret)
        return await self._commit(command)

    @handles(api.NOTIFIER_COMPARE)
    async def compare(self, request: api.NotifierCompareRequest, call: Call) -> api.NotifierCompareResponse:
        """Which secret fields of a notifier differ from the stored ones, for the plan of `encamp apply`."""
        row = self.find(request.notifier.name, call)
        new = request.notifier.secrets
        old = self._leader().deliveries.secrets(row) if row.secret else {}
        return api.NotifierCompareResponse(
            changed=tuple(each for each in SECRET_FIELDS if old.get(each) != new.get(each))
        )

    @handles(api.NOTIFIER_TEST)
    async def test(self, request: api.NameWrite, call: Call) -> api.Empty:
        """Send a message past the queue, and a heartbeat."""
        row = self.find(request.name, call)
        deliveries = self._leader().deliveries
        day_ns = self._context.clock.wall_ns()
        alert = Alert(id=TEST_ID, summary=f"a test of notifier {row.name}", status="event", event_ns=day_ns)
        message = Message(id=self._context.ids.new(), time_ns=day_ns, alerts=(alert,), counts={"event": 1})
        delivery, heartbeat = await asyncio.gather(deliveries.deliver(row, message), deliveries.beat(row))
        if problem := delivery.problem or heartbeat.problem:
            raise Conflict(f"the test of notifier {row.name!r} failed: {problem}")
        return api.Empty(index=self._context.state.index)


def _readable(alert: Alert, call: Call) -> Alert:
    """Hide the first detail of an alert about `encamp apply`, if it quotes a variable that the caller may not read."""
    if alert.kind != "deployment" or alert.job_id:
        return alert
    path = alert.id.split("/", 2)[2]
    may_read = call.rights.has_variable("read-variables", alert.namespace, path, ())
    return alert if may_read else replace(alert, details=alert.details[1:])
