"""Alerts, their silences, and the notifiers that report them. Times are times of day, unless noted. Pure."""

import re
import shlex
from fnmatch import fnmatchcase
from typing import Literal
from urllib.parse import unquote, urlsplit

from msgspec.structs import replace

from daemon.model.base import NS_PER_S, Wire
from daemon.model.errors import InvalidInput
from daemon.model.security.acl import Sealed, check_name
from daemon.model.suggestions import in_namespace

#: in the order in which they are listed: likely causes come before their effects.
KINDS = ("cluster", "node", "job", "deployment", "launch", "route")
#: a notifier can also select these, whose ids begin with `cluster`, but which belong to a namespace.
VOLUME_EVENTS = "volume"
LOST_NODES_MAX = 10_000
#: while there are notifiers, the leader writes an entry this often. A gap of more than OUTAGE_NS is reported.
UPTIME_NS, OUTAGE_NS = 20 * NS_PER_S, 60 * NS_PER_S
_REPEAT_MIN_NS = 600 * NS_PER_S
#: the alert that `notifier test` sends.
TEST_ID = "cluster/test"
NOTIFIERS_MAX, SILENCES_MAX, QUEUE_MAX = 50, 200, 100
#: an older event is not reported.
EVENT_NS = 24 * 3600 * NS_PER_S
#: the fields of a notifier that are stored encrypted, and what is shown instead.
SECRET_FIELDS, REDACTED = ("url", "secret", "heartbeat_url"), "<redacted>"

Status = Literal["firing", "event", "resolved"]


class Alert(Wire, frozen=True, kw_only=True):
    """A condition, an event, or both: a failed launch is an event, and a condition until the next success."""

    #: a path that begins with the kind, such as `job/default/web`.
    id: str
    summary: str
    status: Status = "firing"
    critical: bool = False
    namespace: str = ""
    job_id: str = ""
    launch_id: str = ""
    node_id: str = ""
    #: when the condition began; 0: not known.
    since_ns: int = 0
    #: when the latest event happened; 0: it is only a condition.
    event_ns: int = 0
    details: tuple[str, ...] = ()
    #: only in lists.
    silenced_until_ns: int = 0
    #: the id of the alert from which it follows. In lists and messages: the one under which its reader finds it.
    cause: str = ""

    @property
    def kind(self) -> str:
        return self.id.partition("/")[0]

    @property
    def is_about_volume(self) -> bool:
        return self.kind == "cluster" and bool(self.namespace)

    @property
    def is_crash_loop(self) -> bool:
        """Whether it is about an agent that keeps restarting."""
        return self.kind == "node" and self.id.endswith("/restarting")

    @property
    def machine(self) -> str:
        """The name of the node or server that it is about, or ""."""
        if self.kind == "node":
            return self.id.split("/")[1]
        prefixes = ("cluster/server/", "cluster/ports/", "cluster/certificate/", "cluster/snapshot/")
        return self.id.split("/", 2)[2] if self.id.startswith(prefixes) else ""

    @property
    def order(self) -> str:
        """The key by which alerts are sorted. An effect comes right after its cause."""
        ids = filter(None, (self.cause, self.id))
        return " ".join(f"{KINDS.index(id_.partition('/')[0])}{id_}" for id_ in ids)

    def with_namespace_in_commands(self) -> Alert:
        """The alert as it is read among those of other namespaces."""
        details = tuple(in_namespace(line, self.namespace) for line in self.details)
        return replace(self, summary=in_namespace(self.summary, self.namespace), details=details)


class Silence(Wire, frozen=True, kw_only=True):
    """Mutes alerts. It is kept after its end, so that the events which it covered stay muted."""

    pattern: str
    until_ns: int
    comment: str = ""
    author: str = ""
    #: selectors, all of which an alert must match besides the pattern. `node` is the name of a node or server.
    namespace: str = ""
    job_id: str = ""
    node: str = ""

    @property
    def key(self) -> str:
        """What it selects, as people read it. No pattern begins like a selector."""
        selectors = {"namespace": self.namespace, "job": self.job_id, "node": self.node}
        words = [f"{name}={shlex.quote(value)}" for name, value in selectors.items() if value]
        if self.pattern != "*" or not words:
            words.append(self.pattern)
        return " ".join(words)

    def is_for_namespace(self, name: str) -> bool:
        """Whether the silence is limited to this namespace, by its selector or by a pattern such as `job/NAME`."""
        if self.namespace or self.node:
            return self.namespace == name
        kinds = ("*", "job", "deployment", "launch", "cluster/backup", "cluster/volume")
        return any(f"{self.pattern}/".startswith(f"{kind}/{name}/") for kind in kinds)

    def covers(self, alert: Alert) -> bool:
        """The pattern must name the alert, or a path above it. Only `*` is a wildcard."""
        selectors = (self.namespace, alert.namespace), (self.job_id, alert.job_id), (self.node, alert.machine)
        if any(wanted not in ("", actual) for wanted, actual in selectors):
            return False
        return fnmatchcase(f"{alert.id}/", self.pattern.replace("[", "[[]").replace("?", "[?]") + "/*")


class LostNode(Wire, frozen=True, kw_only=True):
    """A lost node whose record was garbage-collected, or whose alert was dismissed while it still has one."""

    id: str
    name: str
    since_ns: int
    is_dismissed: bool = False


class Uptime(Wire, frozen=True, kw_only=True):
    """When a leader has last written, in the cluster's time and by its clock, and the last long gap."""

    alive_ns: int
    alive_day_ns: int
    outage_ns: int = 0
    outage_end_ns: int = 0
    #: by id: when conditions began that are not reported yet, in the cluster's time.
    pending: dict[str, int] = {}
    #: by id: when conditions ended whose end is not reported yet, in the cluster's time.
    ended: dict[str, int] = {}


class Notifier(Wire, frozen=True, kw_only=True):
    """Where alerts are sent, and which."""

    name: str
    url: str = ""
    #: signs the requests of a plain webhook.
    secret: str = ""
    heartbeat_url: str = ""
    #: the path of a variable in the default namespace, whose items replace those three fields.
    url_from: str = ""
    events: tuple[str, ...] = KINDS
    #: empty: all.
    namespaces: tuple[str, ...] = ()
    after_ns: int = 60 * NS_PER_S
    #: how often a critical condition is sent again; 0: never.
    repeat_ns: int = 0
    #: the base of links; "": the leader's own address.
    ui_url: str = ""
    create_index: int = 0
    modify_index: int = 0

    def __repr__(self) -> str:
        """Without the secrets."""
        return f"Notifier({self.name})"

    @property
    def secrets(self) -> dict[str, str]:
        """Those that are set."""
        return {name: value for name in SECRET_FIELDS if (value := getattr(self, name))}

    def wants(self, alert: Alert) -> bool:
        """Whether it sends this alert. Its own failure is left to the other notifiers."""
        is_in_scope = not self.namespaces or not alert.namespace or alert.namespace in self.namespaces
        is_selected = alert.kind in self.events or (alert.is_about_volume and VOLUME_EVENTS in self.events)
        return is_in_scope and is_selected and alert.id != f"cluster/notifier/{self.name}"


class NotifierStatus(Notifier, frozen=True, kw_only=True):
    """A notifier without its secrets, and how its deliveries go."""

    queued: int = 0
    dropped: int = 0
    delivered_ns: int = 0
    problem: str = ""


class Message(Wire, frozen=True, kw_only=True):
    """One notification. `counts` is by status, and includes the alerts for which it has no room."""

    id: str
    time_ns: int
    alerts: tuple[Alert, ...]
    counts: dict[str, int]
    #: the `Reported.time_ns` of its alerts, by which those without room are found; 0: not known.
    reported_ns: int = 0


class StoredNotifier(Wire, frozen=True, kw_only=True):
    """A notifier with its queue. The secrets of `spec` are redacted, and `secret` has them as JSON."""

    name: str
    spec: Notifier
    secret: Sealed | None = None
    create_time_ns: int = 0
    #: the oldest first.
    queue: tuple[Message, ...] = ()
    #: messages that the full queue has lost since the last delivery.
    dropped: int = 0
    delivered_ns: int = 0
    error: str = ""
    heartbeat_error: str = ""
    create_index: int = 0
    modify_index: int = 0

    @property
    def problem(self) -> str:
        return self.error or self.heartbeat_error


class Reported(Wire, frozen=True, kw_only=True):
    """What a notifier has last said about an alert."""

    notifier: str
    alert: Alert
    #: in the cluster's time.
    time_ns: int
    #: how often the condition has returned soon after its end.
    relapses: int = 0
    #: the receiver has refused the message that said so.
    is_rejected: bool = False
    #: the id of the alert from which it followed then, even if this notifier does not receive that one.
    direct_cause: str = ""


def is_webhook(url: str) -> bool:
    """All other URLs are for Apprise."""
    return url.lower().startswith(("http://", "https://"))


def check_notifier(spec: Notifier) -> None:
    """Raises: InvalidInput, which never quotes a secret."""
    check_name("notifier", spec.name)
    if not spec.events or not set(spec.events) <= {*KINDS, VOLUME_EVENTS}:
        raise InvalidInput(f"events must be one or more of: {', '.join(KINDS)}, {VOLUME_EVENTS}")
    if spec.repeat_ns and spec.repeat_ns < _REPEAT_MIN_NS:
        raise InvalidInput("repeat must be at least 10m")
    if not 0 <= spec.after_ns <= EVENT_NS:
        raise InvalidInput("after must be between 0s and 24h")
    if spec.ui_url:
        _check_http("ui_url", spec.ui_url)
    if not spec.url_from:
        check_secrets(spec.secrets)
    elif spec.secrets:
        raise InvalidInput(f"with url_from, move {' and '.join(spec.secrets)} into that variable")


def check_secrets(items: dict[str, str], *, of_variable: bool = False) -> None:
    """Raises: InvalidInput, which never quotes a secret."""
    url = items.get("url", "")
    for name, value in items.items():
        if name not in SECRET_FIELDS:
            raise InvalidInput(f"{name[:64]!r} is not one of: {', '.join(SECRET_FIELDS)}")
        if value == REDACTED or len(value) > 4096 or not value.isprintable():
            raise InvalidInput(f"{name} must be its real value, on one line of at most 4096 characters")
    if not re.match(r"\w+://", url):
        raise InvalidInput('url must be set to a webhook ("https://...") or an Apprise URL ("mailtos://...")')
    if is_webhook(url):
        _check_http("url", url)
    elif "secret" in items:
        raise InvalidInput("secret signs only plain webhooks (http and https); remove it")
    elif of_variable and re.search(r"(?i)[?&;]\W*(template|pgp\w+|\w*file)\W*=", unquote(url)):
        # a variable can be written without a management token, so it must not expose the server's files
        raise InvalidInput("url must not name a file on the server; set such a URL in the notifier itself")
    if "heartbeat_url" in items:
        _check_http("heartbeat_url", items["heartbeat_url"])


def _check_http(name: str, url: str) -> None:
    try:
        has_address = urlsplit(url).hostname and urlsplit(url).port != 0
    except ValueError:
        has_address = False
    if not (has_address and is_webhook(url) and re.fullmatch("[!-~]{1,4096}", url)):
        raise InvalidInput(f"{name} must be an http or https URL, with special characters percent-encoded")
