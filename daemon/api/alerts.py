"""Messages about alerts, silences and notifiers. Pure."""

from daemon.api.access import Filtered, InCluster, InNamespace
from daemon.api.acl import NameQuery, NameWrite
from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.api.resource import Resource
from daemon.model.monitoring.alert import Alert, Notifier, NotifierStatus, Silence


class AlertListResponse(Answer, frozen=True, kw_only=True):
    """The current alerts and the silences. Those without a namespace are only for callers with `operator:read`."""

    alerts: tuple[Alert, ...] = ()
    silences: tuple[Silence, ...] = ()


class SilenceRequest(Write, frozen=True, kw_only=True):
    """Mute the alerts that match. A duration of 0 ends the silence with this pattern and these selectors."""

    pattern: str
    duration_ns: int = 0
    comment: str = ""
    #: only the alerts of the request's namespace. `job_id` implies it.
    in_namespace: bool = False
    job_id: str = ""
    node: str = ""


class DismissRequest(Write, frozen=True, kw_only=True):
    """`node`: a name, in which `*` matches any text, or at least the first eight characters of an id."""

    node: str


class NotifierPutRequest(Write, frozen=True, kw_only=True):
    """Create or replace a notifier."""

    notifier: Notifier


class NotifierCompareRequest(Query, frozen=True, kw_only=True):
    """Compare the secrets of a notifier with the stored ones, which nobody can read."""

    notifier: Notifier


class NotifierCompareResponse(Answer, frozen=True, kw_only=True):
    """The names of the secrets that differ."""

    changed: tuple[str, ...] = ()


class NotifierResponse(Answer, frozen=True, kw_only=True):
    """One notifier."""

    notifier: NotifierStatus


class NotifierListResponse(Answer, frozen=True, kw_only=True):
    """Notifiers by name."""

    notifiers: tuple[NotifierStatus, ...] = ()


_READ, _MANAGE = InCluster("operator:read"), InCluster("cluster:manage")

# fmt: off
ALERT_LIST = Operation(
    "Alert.List", Query, AlertListResponse, Kind.LEADER_READ, needs=Filtered("read-job"), http="GET /v1/alerts")
ALERT_SILENCE = Operation(
    "Alert.Silence", SilenceRequest, Empty, Kind.WRITE,
    needs=InCluster("operator:write"), http="PUT /v1/alerts/silence")
ALERT_SILENCE_OWN = Operation(
    "Alert.SilenceInNamespace", SilenceRequest, Empty, Kind.WRITE,
    needs=InNamespace("silence-alerts"), http="PUT /v1/alerts/namespace-silence")
ALERT_DISMISS = Operation(
    "Alert.Dismiss", DismissRequest, Empty, Kind.WRITE, needs=InCluster("node:write"), http="PUT /v1/alerts/dismiss")
NOTIFIER_PUT = Operation(
    "Notifier.Upsert", NotifierPutRequest, Empty, Kind.WRITE, needs=_MANAGE, http="PUT /v1/notifier/{notifier.name}")
NOTIFIER_DELETE = Operation(
    "Notifier.Delete", NameWrite, Empty, Kind.WRITE, needs=_MANAGE, http="DELETE /v1/notifier/{name}")
NOTIFIER_LIST = Operation(
    "Notifier.List", Query, NotifierListResponse, Kind.READ, needs=_READ, http="GET /v1/notifiers")
NOTIFIER_GET = Operation(
    "Notifier.Get", NameQuery, NotifierResponse, Kind.READ, needs=_READ, http="GET /v1/notifier/{name}")
NOTIFIER_COMPARE = Operation(
    "Notifier.Compare", NotifierCompareRequest, NotifierCompareResponse, Kind.LEADER_READ, needs=_MANAGE, http=None)
NOTIFIER_TEST = Operation(
    "Notifier.Test", NameWrite, Empty, Kind.AT_MOST_ONCE, needs=_MANAGE, http="PUT /v1/notifier/{name}/test")

NOTIFIERS = Resource(
    noun="notifier", row=Notifier, table="notifiers", topic="alerts", command="notifier", suffix="notifier",
    list=NOTIFIER_LIST, get=NOTIFIER_GET, put=NOTIFIER_PUT, delete=NOTIFIER_DELETE)
