"""Commands about notifiers, their queues, and silences. Pure."""

from daemon.model.monitoring.alert import (
    Message,
    Notifier,
    Reported,
    Silence,
)
from daemon.model.networking.ingress import FailingRoutes
from daemon.model.security.acl import Sealed
from daemon.state.commands.base import Command


class NotifierPut(Command, frozen=True, kw_only=True):
    """Create or replace a notifier."""

    spec: Notifier
    secret: Sealed | None = None


class NotifierDelete(Command, frozen=True, kw_only=True):
    """Delete a notifier."""

    name: str


class AlertsReport(Command, frozen=True, kw_only=True):
    """Queue a message and record what it reports in one entry, so that a failover loses neither."""

    name: str
    message: Message | None = None
    reported: tuple[Reported, ...] = ()
    #: ids of alerts.
    forgotten: tuple[str, ...] = ()


class NotifierAttempt(Command, frozen=True, kw_only=True):
    """The result of sending a message or, without `message_id`, a heartbeat."""

    name: str
    message_id: str = ""
    error: str = ""
    #: the message leaves the queue although nobody has it.
    is_rejected: bool = False


class SilencePut(Command, frozen=True, kw_only=True):
    """Create or replace a silence."""

    silence: Silence


class LostNodesDismiss(Command, frozen=True, kw_only=True):
    """End the alerts of lost nodes."""

    node_ids: tuple[str, ...]


class LeaderAlive(Command, frozen=True, kw_only=True):
    """Shows that there is a leader with a quorum, so that a time without one can be reported afterwards."""

    #: the time of day. It counts only for the first entry of a leader: cluster time stands still without servers.
    day_ns: int = 0
    is_first: bool = False
    #: as in `Uptime`.
    pending: dict[str, int] = {}
    ended: dict[str, int] = {}


class FailingRoutesPut(Command, frozen=True, kw_only=True):
    """Replace the failing routes of some jobs."""

    rows: tuple[FailingRoutes, ...]
